// Limits the calls that a connection has in flight. Further calls wait here, where they cost little and are provably
// unsent. The limits also keep the queues below short (streams, flow control and the socket), so that keepalives, health
// checks and urgent calls do not wait behind the client's own load.

/**
 * The queue in which a call waits. `urgent` is for calls on which a session or other processes depend, such as a lock
 * release. `large` keeps large requests from delaying small ones, and `waiting` does the same for reads that wait in the member.
 */
export type Lane = "urgent" | "small" | "large" | "waiting";

/** A larger request would delay the calls behind it. */
export const maxSmallRequestBytes = 16 * 1024;

/** Returns the lane of a request that is not urgent. */
export const laneOf = (message: Uint8Array): Lane => (message.length > maxSmallRequestBytes ? "large" : "small");

interface QueuedCall {
  readonly sizeBytes: number;
  /** Sends the call. Returns false if it has ended meanwhile, or must not be sent. */
  start(): boolean;
}

interface LaneLimits {
  readonly calls: number;
  /** The largest part of the server's streams per connection. The rest is left to watches, keepalives and bindings. */
  readonly streamShare: number;
  /** No further call starts once the requests in flight have this size. */
  readonly bytes: number;
}

const mebibyte = 1024 * 1024;
const laneLimits: { readonly [L in Lane]: LaneLimits } = {
  urgent: { calls: 128, streamShare: 1 / 8, bytes: mebibyte },
  // As many as a member's pipeline has slots.
  small: { calls: 1024, streamShare: 1 / 2, bytes: mebibyte },
  large: { calls: 128, streamShare: 1 / 8, bytes: 4 * mebibyte },
  waiting: { calls: 128, streamShare: 1 / 16, bytes: mebibyte / 8 },
};

/** The calls of one lane, first in, first out. */
export class CallQueue {
  readonly #limits: LaneLimits;
  readonly #maxStreams: () => number;
  /** New calls, oldest first. */
  #incoming: QueuedCall[] = [];
  /** Calls that are older than those in `#incoming`, oldest last. */
  #outgoing: QueuedCall[] = [];
  #inFlightCalls = 0;
  #inFlightBytes = 0;
  #isScheduled = false;

  constructor(lane: Lane, maxStreams: () => number) {
    this.#limits = laneLimits[lane];
    this.#maxStreams = maxStreams;
  }

  get inFlightCalls(): number {
    return this.#inFlightCalls;
  }

  get inFlightBytes(): number {
    return this.#inFlightBytes;
  }

  /** Whether a new call would start at once. */
  get isReady(): boolean {
    return this.#isEmpty && this.#hasCapacity;
  }

  /** Starts `call` now or later. Once a call that was started has ended, pass it to {@link finish}. */
  add(call: QueuedCall): void {
    if (this.isReady) this.#start(call);
    else this.#incoming.push(call);
  }

  finish(call: QueuedCall): void {
    this.#inFlightCalls--;
    this.#inFlightBytes -= call.sizeBytes;
    this.resume();
  }

  /** Starts the waiting calls for which there is capacity. */
  resume(): void {
    if (this.#isEmpty || this.#isScheduled) return;
    this.#isScheduled = true;
    // Deferred, because whatever ended a call, such as a shared signal, may be about to end the waiting ones.
    queueMicrotask(() => {
      this.#isScheduled = false;
      this.#startWaiting();
    });
  }

  #startWaiting(): void {
    while (!this.#isEmpty && this.#hasCapacity) {
      if (this.#outgoing.length === 0) {
        this.#outgoing = this.#incoming.reverse();
        this.#incoming = [];
      }
      this.#start(this.#outgoing.pop() as QueuedCall);
    }
  }

  #start(call: QueuedCall): void {
    if (!call.start()) return;
    this.#inFlightCalls++;
    this.#inFlightBytes += call.sizeBytes;
  }

  get #isEmpty(): boolean {
    return this.#incoming.length === 0 && this.#outgoing.length === 0;
  }

  get #hasCapacity(): boolean {
    const { calls, streamShare, bytes } = this.#limits;
    const maxCalls = Math.max(1, Math.min(calls, this.#maxStreams() * streamShare));
    return this.#inFlightCalls < maxCalls && this.#inFlightBytes < bytes;
  }
}
