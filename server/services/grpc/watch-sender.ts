// Turns the queue of one watch stream into responses, without multiplying an event's memory by the number of clients.
//
// Events are normally copied into the connection's output, which is fastest. Large responses, and all responses while
// slow clients hold much memory, reference the queued events instead. Those stay charged to the watch pool, once for all
// streams, so a watcher neither waits for the response pools nor fills them.

import { sizeBytesOf } from "../../core/state/mvcc/key-value-blocks.ts";
import type { EventsMessage, WatchMessage, WatchStream } from "../../core/watch/watch-stream.ts";
import type { CallContext } from "../../transport/call-context.ts";
import { isTransportContext } from "../../transport/call-context.ts";
import type { EncodedMessage } from "../../transport/grpc/encoded-message.ts";
import { type ClientSendQuota, PacedStream } from "../../transport/send-quota.ts";
import type { Header } from "./header.ts";
import { fragmentsOf, toEventsResponse, toSharedEventsResponse, toWatchResponse } from "./response-encoder.ts";
import type { WatchAuthorizer } from "./watch-authorizer.ts";
import type { WatchSendMetrics } from "./watch-send-metrics.ts";

export interface WatchSenderOptions {
  readonly header: Header;
  readonly sendMetrics: WatchSendMetrics;
  /** Responses above this size are fragmented if the watcher allows it. */
  readonly fragmentBytes: number;
}

/** Larger responses always reference their events. */
const maxCopiedBytes = 512 * 1024;
/** Events that this many responses share wait for their turn. */
const minFanOut = 8;
/** Converting even a small response to JSON is slow, so it always waits for its turn, and counts as at least this size. */
const minJsonBytes = 2048;

export class WatchSender {
  readonly #options: WatchSenderOptions;
  readonly #stream: WatchStream;
  readonly #authorizer: WatchAuthorizer;
  readonly #sendQuota: ClientSendQuota | undefined;
  /** In-process calls, such as those of the JSON gateway, copy every response. */
  readonly #canShare: boolean;
  readonly #paced: PacedStream;
  /** Unsent fragments of the current message. Each is encoded only when it is sent, because encoding copies it. */
  #fragments: { readonly message: EventsMessage; readonly events: Uint8Array[] }[] = [];
  /** The message that is being sent. */
  #sending: WatchMessage | undefined;
  #sendStartMs = 0;
  /** The response that an in-process caller has taken. */
  #taken: EncodedMessage | undefined;

  /** @param wake Called when {@link next} may have a response again. */
  constructor(
    options: WatchSenderOptions,
    stream: WatchStream,
    authorizer: WatchAuthorizer,
    context: CallContext,
    wake: () => void,
  ) {
    this.#options = options;
    this.#stream = stream;
    this.#authorizer = authorizer;
    this.#sendQuota = context.sendQuota;
    this.#canShare = isTransportContext(context);
    context.holdsContendedMemory = () => stream.holdsContendedMemory;
    this.#paced = new PacedStream(wake);
  }

  /** Returns the next response, if any may be sent now. Call it only after the previous one has left the send buffer. */
  next(): EncodedMessage | undefined {
    // The generators between this stream and an in-process caller keep their last value while they wait for the next.
    if (this.#taken !== undefined) this.#taken.chunks = [];
    const response = this.#next();
    if (!this.#canShare) this.#taken = response;
    return response;
  }

  #next(): EncodedMessage | undefined {
    const fragment = this.#fragments[0];
    if (fragment !== undefined) {
      if (this.#mustWait(sizeBytesOf(fragment.events), true)) return undefined;
      this.#fragments.shift();
      return toEventsResponse(this.#options.header, fragment.message, fragment.events, this.#fragments.length > 0);
    }
    this.#stream.releaseRetained();
    // Responses are sent in order, so a confirmation may wait only as long as no other response is queued behind it.
    if (this.#stream.hasOnlyConfirmations && this.#sendQuota?.mustWait(this.#paced, "confirmations")) return undefined;
    if (this.#mustWait(this.#stream.nextBytes, !this.#canShare)) return undefined;
    const message = this.#authorizer.take();
    if (message === undefined) {
      this.#paced.onEmpty();
      return undefined;
    }
    const { header, sendMetrics, fragmentBytes } = this.#options;
    this.#sending = message;
    this.#sendStartMs = sendMetrics.begin();
    if (message.kind !== "events") return toWatchResponse(header, message);
    if (!message.allowsFragments || message.bytes < fragmentBytes) return this.#encode(message);
    this.#stream.retain(message);
    this.#fragments = fragmentsOf(message.events, fragmentBytes).map((events) => ({ message, events }));
    return this.#next();
  }

  onSent(): void {
    if (this.#sending !== undefined) this.#options.sendMetrics.end(this.#sending, this.#sendStartMs);
    this.#sending = undefined;
  }

  #mustWait(bytes: number, isCopied: boolean): boolean {
    if (this.#sendQuota === undefined || bytes === 0) return false;
    const next = this.#canShare
      ? { bytes, isCopied, isFanOut: this.#stream.nextHolders >= minFanOut }
      : { bytes: Math.max(bytes, minJsonBytes), isCopied, isFanOut: true };
    return this.#sendQuota.mustWait(this.#paced, next);
  }

  #encode(message: EventsMessage): EncodedMessage {
    const { header } = this.#options;
    const { bytes } = message;
    if (!this.#canShare || (bytes <= maxCopiedBytes && this.#sendQuota?.hasSpaceFor(bytes) === true)) {
      return toEventsResponse(header, message);
    }
    this.#stream.retain(message);
    return toSharedEventsResponse(header, message, this.#stream.retainedFields());
  }
}
