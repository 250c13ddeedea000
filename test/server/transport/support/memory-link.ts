// An in-memory connection to a GrpcServer, with a manual clock.
import type { Clock, Timer } from "../../../../lib/time/clock.ts";
import type { ByteSocket } from "../../../../server/transport/byte-socket.ts";
import {
  type GrpcServer,
  type GrpcServerOptions,
  GrpcServer as Server,
} from "../../../../server/transport/grpc-server.ts";
import { HpackDecoder } from "../../../../server/transport/hpack/hpack-decoder.ts";
import { frameFlag, frameType } from "../../../../server/transport/http2-constants.ts";
import { type Frame, parseFrames, preface } from "./wire.ts";

export class ManualClock implements Clock {
  #nowMs = 1_000_000;
  #timers: { readonly atMs: number; readonly callback: () => void }[] = [];
  readonly #turns: (() => void)[] = [];

  nowMs(): number {
    return this.#nowMs;
  }

  wallMs(): number {
    return this.#nowMs;
  }

  setTimer(delayMs: number, callback: () => void): Timer {
    const timer = { atMs: this.#nowMs + delayMs, callback };
    this.#timers.push(timer);
    return {
      cancel: () => {
        this.#timers = this.#timers.filter((other) => other !== timer);
      },
    };
  }

  nextTurn(callback: () => void): void {
    this.#turns.push(callback);
  }

  /** Runs pending `nextTurn` callbacks, including those that they schedule. */
  runTurns(): void {
    while (this.#turns.length > 0) for (const callback of this.#turns.splice(0)) callback();
  }

  /** Advances the clock, firing timers in order. */
  advance(ms: number): void {
    const untilMs = this.#nowMs + ms;
    for (;;) {
      this.runTurns();
      const next = this.#timers.reduce<{ atMs: number; callback: () => void } | undefined>(
        (first, timer) => (timer.atMs <= untilMs && (first === undefined || timer.atMs < first.atMs) ? timer : first),
        undefined,
      );
      if (next === undefined) break;
      this.#timers = this.#timers.filter((timer) => timer !== next);
      this.#nowMs = Math.max(this.#nowMs, next.atMs);
      next.callback();
    }
    this.#nowMs = untilMs;
    this.runTurns();
  }

  get timerCount(): number {
    return this.#timers.length;
  }
}

type Listeners = {
  data: (chunk: Buffer) => void;
  drain: () => void;
  end: () => void;
  close: () => void;
  error: (e: Error) => void;
};

/** The server's end of the connection. */
export class MemorySocket implements ByteSocket {
  /** Bytes that the simulated kernel has accepted. */
  readonly taken: Uint8Array[] = [];
  /** If true, writes stay in the socket's buffer. */
  isStuck = false;
  isPaused = false;
  isEnded = false;
  isDestroyed = false;
  writeCount = 0;
  writableLength = 0;
  readonly #stuck: Uint8Array[] = [];
  readonly #listeners: Partial<Listeners> = {};
  #unread: Buffer[] = [];

  on<Event extends keyof Listeners>(event: Event, listener: Listeners[Event]): this {
    (this.#listeners as Record<string, unknown>)[event] = listener;
    return this;
  }

  write(bytes: Uint8Array): boolean {
    if (this.isEnded || this.isDestroyed) return false;
    this.writeCount += 1;
    if (!this.isStuck) {
      // Copy like a kernel, so that the writer can reuse its buffer.
      this.taken.push(Buffer.from(bytes));
      return true;
    }
    this.#stuck.push(bytes);
    this.writableLength += bytes.length;
    return false;
  }

  cork(): void {}

  uncork(): void {}

  end(): void {
    this.isEnded = true;
  }

  destroy(): void {
    if (this.isDestroyed) return;
    this.isDestroyed = true;
    this.#listeners.close?.();
  }

  pause(): void {
    this.isPaused = true;
  }

  resume(): void {
    this.isPaused = false;
    const unread = this.#unread;
    this.#unread = [];
    for (const chunk of unread) this.deliver(chunk);
  }

  /** Delivers bytes from the client. */
  deliver(chunk: Buffer): void {
    if (this.isDestroyed) return;
    if (this.isPaused) this.#unread.push(chunk);
    else this.#listeners.data?.(chunk);
  }

  /** Flushes the blocked writes. */
  unstick(): void {
    this.isStuck = false;
    this.taken.push(...this.#stuck.splice(0));
    this.writableLength = 0;
    this.#listeners.drain?.();
  }

  /** The client closes its side. */
  clientEnds(): void {
    this.#listeners.end?.();
    this.destroy();
  }
}

export interface Head {
  readonly streamId: number;
  readonly headers: { readonly [name: string]: string };
  readonly endsStream: boolean;
}

/** The client side of the connection. Sends bytes and records the server's frames. */
export class MemoryLink {
  readonly clock: ManualClock;
  readonly socket = new MemorySocket();
  readonly server: GrpcServer;
  readonly frames: Frame[] = [];
  /** Header blocks of responses, decoded in order. */
  readonly heads: Head[] = [];
  readonly #decoder = new HpackDecoder(1 << 20);
  #openBlock: { readonly streamId: number; readonly flags: number; block: Buffer } | undefined;
  #rest = Buffer.alloc(0);

  constructor(server: GrpcServer, clock: ManualClock) {
    this.clock = clock;
    this.server = server;
    server.accept(this.socket, { peer: "memory:1", isTls: false, clientCertificate: undefined });
  }

  /** Connects to a new server and sends the client preface. */
  static open(options: GrpcServerOptions, addTo: (server: GrpcServer) => unknown): MemoryLink {
    const clock = new ManualClock();
    const server = new Server({ onError: () => undefined, ...options, clock });
    addTo(server);
    const link = new MemoryLink(server, clock);
    link.send(preface);
    link.frames.length = 0;
    return link;
  }

  /** Delivers the bytes in one read and finishes the event loop iteration. */
  send(...pieces: readonly Uint8Array[]): void {
    this.socket.deliver(Buffer.concat(pieces));
    this.turn();
  }

  /** Finishes the event loop iteration and reads the server's output. */
  turn(): void {
    this.clock.runTurns();
    if (this.socket.taken.length === 0) return;
    const { frames, rest } = parseFrames(Buffer.concat([this.#rest, ...this.socket.taken.splice(0)]));
    this.#rest = Buffer.from(rest);
    for (const frame of frames) this.#take(frame);
  }

  /** Runs several iterations, letting promises settle in between. */
  async settle(): Promise<void> {
    for (let i = 0; i < 5; i++) {
      await new Promise(setImmediate);
      this.turn();
    }
  }

  advance(ms: number): void {
    this.clock.advance(ms);
    this.turn();
  }

  of(type: number, streamId?: number): Frame[] {
    return this.frames.filter(
      (frame) => frame.type === type && (streamId === undefined || frame.streamId === streamId),
    );
  }

  /** The code of the latest GOAWAY; undefined without one. */
  get goawayCode(): number | undefined {
    return this.of(frameType.goaway).at(-1)?.payload.readUInt32BE(4);
  }

  goawayText(): string | undefined {
    return this.of(frameType.goaway).at(-1)?.payload.toString("latin1", 8);
  }

  /** The code of the latest RST_STREAM on a stream; undefined without one. */
  resetCode(streamId: number): number | undefined {
    return this.of(frameType.rstStream, streamId).at(-1)?.payload.readUInt32BE(0);
  }

  /** Returns the concatenated DATA of a stream. */
  body(streamId: number): Buffer {
    return Buffer.concat(this.of(frameType.data, streamId).map(({ payload }) => payload));
  }

  /** Returns a stream's response headers and trailers. */
  headersOf(streamId: number): { readonly [name: string]: string } {
    return Object.assign({}, ...this.heads.filter((head) => head.streamId === streamId).map(({ headers }) => headers));
  }

  /** `grpc-status` of a stream; undefined before it came. */
  statusOf(streamId: number): number | undefined {
    const status = this.headersOf(streamId)["grpc-status"];
    return status === undefined ? undefined : Number(status);
  }

  #take(frame: Frame): void {
    this.frames.push(frame);
    if (frame.type === frameType.headers) {
      this.#openBlock = { streamId: frame.streamId, flags: frame.flags, block: frame.payload };
    } else if (frame.type === frameType.continuation) {
      this.#openBlock!.block = Buffer.concat([this.#openBlock!.block, frame.payload]);
    } else return;
    if ((frame.flags & frameFlag.endHeaders) === 0) return;
    const { streamId, flags, block } = this.#openBlock!;
    const { fields } = this.#decoder.decode(block, 0, block.length);
    this.heads.push({
      streamId,
      headers: Object.fromEntries(fields.map(({ name, value }) => [name, value])),
      endsStream: (flags & frameFlag.endStream) !== 0,
    });
  }
}
