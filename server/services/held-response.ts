// A response that a handler keeps in memory while it sends it in chunks, at the client's pace. The transport sees only
// the current chunk, so the whole is charged to the client's send quota here, under the transport's rules.
import { ServerError, Status } from "nice-grpc-common";
import type { Clock, Timer } from "../../lib/time/clock.ts";
import { DrainRate } from "../transport/drain-rate.ts";
import type { ClientSendQuota, SendCharge } from "../transport/send-quota.ts";

export interface HeldResponseOptions {
  /** Default: the response is not charged. */
  readonly sendQuota?: ClientSendQuota | undefined;
  /** Releases the response when it aborts. */
  readonly signal: AbortSignal;
  /** Called when the response is dropped. A sender that waits for its client may still refer to the content. */
  readonly abortResponse?: (() => void) | undefined;
  readonly clock: Clock;
}

const sampleMs = 1000;

/**
 * Yields the text of a stream's event, and charges it and its bytes in the transport until the next is taken. JSON escapes
 * can make it six times as long as the watch response that is charged for it.
 */
export function* chargeText(text: string, sendQuota: ClientSendQuota | undefined): Generator<string, void> {
  const charge = sendQuota?.charge(2 * text.length);
  try {
    yield text;
  } finally {
    charge?.release();
  }
}

export class HeldResponse<Content> {
  readonly #sizeBytes: number;
  readonly #clock: Clock;
  readonly #signal: AbortSignal;
  readonly #abortResponse: (() => void) | undefined;
  readonly #rate = new DrainRate();
  #content: Content | undefined;
  #charge: SendCharge | undefined;
  #sentBytes = 0;
  #timer: Timer | undefined;

  /** The caller must call {@link release}. Without `abortResponse`, it must keep no other reference to `content`. */
  constructor(content: Content, sizeBytes: number, { sendQuota, signal, abortResponse, clock }: HeldResponseOptions) {
    this.#content = content;
    this.#sizeBytes = sizeBytes;
    this.#clock = clock;
    this.#signal = signal;
    this.#abortResponse = abortResponse;
    if (sendQuota === undefined || signal.aborted) return;
    this.#charge = sendQuota.charge(sizeBytes);
    signal.addEventListener("abort", this.release);
    this.#sample();
  }

  /** @throws ServerError `RESOURCE_EXHAUSTED` if the response was dropped because its client was too slow. */
  get content(): Content {
    if (this.#content !== undefined) return this.#content;
    this.#signal.throwIfAborted();
    throw new ServerError(
      Status.RESOURCE_EXHAUSTED,
      "quorate: failed to send the response: the client reads too slowly, and others need the memory; read in pages",
    );
  }

  /** Records that about `bytes` of the response were sent. */
  advance(bytes: number): void {
    this.#sentBytes += bytes;
  }

  /** Idempotent. */
  readonly release = (): void => {
    this.#content = undefined;
    this.#timer?.cancel();
    this.#signal.removeEventListener("abort", this.release);
    this.#charge?.release();
    this.#charge = undefined;
  };

  #sample(): void {
    this.#rate.sample(this.#sentBytes, Math.max(1, this.#sizeBytes - this.#sentBytes));
    if (this.#rate.isTooSlow && this.#charge?.isContended() === true) {
      this.release();
      this.#abortResponse?.();
    } else this.#timer = this.#clock.setTimer(sampleMs, () => this.#sample());
  }
}
