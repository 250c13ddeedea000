// Paces fan-out. One watch event can wake thousands of connections, and each costs a socket write and an output buffer.
// They therefore take turns, user by user and only a few per event loop iteration. Requests, lease renewals and Raft
// messages are served in between. Events stay in the watch queues meanwhile, where they are shared, and where later events
// join them: the busier the member is, the more events each write carries. An idle member adds no delay.
//
// The wait never depends on a client: output leaves the buffers whether or not the socket's peer reads.
import type { Clock } from "../lib/clock.ts";
import { type Tenant, TenantQueue } from "../lib/collections/tenant-queue.ts";

/** Limits the unwritten output. The slab pool retains the same amount. */
const maxOutputBytes = 4 * 1024 * 1024;
/** Bytes that a connection may send per turn (one slab), or one message if that is larger. */
export const turnBytes = 32 * 1024;
/**
 * The turns in one iteration. A turn takes about 0.1 ms, so `perMs` of the previous iteration's duration leaves fan-out a
 * share of a saturated event loop.
 */
const turns = { min: 8, perMs: 2 } as const;

export class SendPacer {
  /** Counts the iterations in which waiting streams were admitted. A turn is valid only in its own round. */
  round = 0;
  readonly #clock: Clock;
  readonly #unwrittenBytes: () => number;
  readonly #waiting = new TenantQueue<{ readonly bytes: number; readonly onTurn: () => void }>();
  /** Reset only after a wait, not in every iteration. An unnecessary wait is cheap. */
  #admittedBytes = 0;
  #scheduledMs = 0;

  /** @param unwrittenBytes Returns the memory of all output buffers. Default: output is written immediately. */
  constructor(clock: Clock, unwrittenBytes: () => number = () => 0) {
    this.#clock = clock;
    this.#unwrittenBytes = unwrittenBytes;
  }

  /** Whether the output buffers can take more. */
  get hasSpace(): boolean {
    return this.#unwrittenBytes() < maxOutputBytes;
  }

  /** Returns whether the caller gets a turn now. If not, it must {@link wait}. */
  tryAdmit(bytes: number): boolean {
    if (!this.#waiting.isEmpty || this.#admittedBytes >= turns.min * turnBytes || !this.hasSpace) return false;
    this.#admittedBytes += Math.max(bytes, turnBytes);
    return true;
  }

  /** Calls `onTurn` once, in a later iteration, when the message may be sent. */
  wait(bytes: number, onTurn: () => void, tenant?: Tenant): void {
    if (this.#waiting.isEmpty) this.#schedule();
    this.#waiting.push(tenant, { bytes, onTurn });
  }

  #schedule(): void {
    this.#scheduledMs = this.#clock.nowMs();
    this.#clock.nextTurn(this.#admit);
  }

  readonly #admit = (): void => {
    const turnCount = Math.max(turns.min, (this.#clock.nowMs() - this.#scheduledMs) * turns.perMs);
    const freeBytes = Math.min(turnCount * turnBytes, maxOutputBytes - this.#unwrittenBytes());
    const admitted: (() => void)[] = [];
    this.round++;
    this.#admittedBytes = 0;
    while (this.#admittedBytes < freeBytes && !this.#waiting.isEmpty) {
      const { bytes, onTurn } = this.#waiting.shift()!;
      this.#admittedBytes += Math.max(bytes, turnBytes);
      admitted.push(onTurn);
    }
    if (!this.#waiting.isEmpty) this.#schedule();
    for (const onTurn of admitted) onTurn();
  };
}
