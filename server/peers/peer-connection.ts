// One established outgoing connection, with the pings that detect its failure.
import type { Clock, Timer } from "../../lib/time/clock.ts";
import type { ByteWriter } from "./byte-buffer.ts";
import type { Dialled } from "./dial.ts";
import { FramedSocket } from "./framed-socket.ts";

export interface PeerConnectionOptions {
  readonly clock: Clock;
  readonly silenceMs: number;
  readonly onResponse?: (payload: Buffer) => void;
  /** @param pingedMs When the ping that this pong answers was sent. */
  readonly onPong?: (payload: Buffer, pingedMs: number) => void;
  /** Called once. */
  readonly onClosed: (reason: Error | undefined, wasSilent: boolean) => void;
}

const pingMs = 1000;
/** A ping also follows this many bytes, so that pongs keep arriving while a slow link works through its backlog. */
const pingBytes = 256 * 1024;
/** The lowest rate at which a link counts as working: 1 Mbit/s. */
const minBytesPerMs = 125;

export class PeerConnection {
  readonly #options: PeerConnectionOptions;
  readonly #socket: FramedSocket;
  /** Unanswered pings, oldest first, with the bytes sent since the previous one. The silence limit bounds their number. */
  readonly #pings: { readonly sentMs: number; readonly bytesAhead: number }[] = [];
  #unpingedBytes = 0;
  #lastReceivedMs: number;
  #isSilent = false;
  #timer: Timer | undefined;

  constructor({ socket, rest }: Dialled, options: PeerConnectionOptions) {
    this.#options = options;
    this.#lastReceivedMs = options.clock.nowMs();
    this.#socket = new FramedSocket(socket, rest, {
      onFrame: (kind, payload) => {
        this.#lastReceivedMs = options.clock.nowMs();
        if (kind === "response") options.onResponse?.(payload);
        const ping = kind === "pong" ? this.#pings.shift() : undefined;
        if (ping !== undefined) options.onPong?.(payload, ping.sentMs);
      },
      onClosed: (reason) => {
        this.#timer?.cancel();
        options.onClosed(reason, this.#isSilent);
      },
    });
    // The first ping is sent at once, so that the peer's clock is known before this member stamps a proposal.
    this.#checkAndPing();
  }

  /** Sends a frame and returns its size, or 0 if the connection is closed or its send buffer is full. */
  send(kind: "messages" | "request", writePayload: (writer: ByteWriter) => void): number {
    const sizeBytes = this.#socket.send(kind, writePayload);
    this.#unpingedBytes += sizeBytes;
    if (this.#unpingedBytes >= pingBytes) this.#ping();
    return sizeBytes;
  }

  #checkAndPing(): void {
    const { clock, silenceMs } = this.#options;
    // A pong arrives only after the bytes queued before its ping, so allow time for them on a slow link.
    const limitMs = silenceMs + Math.floor((this.#pings[0]?.bytesAhead ?? this.#unpingedBytes) / minBytesPerMs);
    if (clock.nowMs() - this.#lastReceivedMs > limitMs) {
      this.#isSilent = true;
      this.close(new Error(`no response to pings for ${limitMs} ms`));
      return;
    }
    this.#ping();
    this.#timer = clock.setTimer(pingMs, () => this.#checkAndPing());
  }

  #ping(): void {
    if (this.#socket.send("ping", () => undefined) === 0) return;
    this.#pings.push({ sentMs: this.#options.clock.nowMs(), bytesAhead: this.#unpingedBytes });
    this.#unpingedBytes = 0;
  }

  /** Idempotent. */
  close(reason?: Error): void {
    this.#socket.close(reason);
  }
}
