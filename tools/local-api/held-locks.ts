// The locks and leaderships that the program holds through the API, and what happens when it loses one. See DESIGN.md.
import { randomUUID } from "node:crypto";
import { onAbort } from "../../lib/async/abort.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { waitAtMost } from "../../lib/time/time-limit.ts";
import { killAfterMsOf, type Ownership, runOwning } from "../../recipes/for-tools.ts";
import { ClosedError, QuorateError } from "../../sdk/index.ts";

/** The program that holds the locks. */
export interface LockHolder {
  /** Sends SIGTERM, and SIGKILL after `timeoutMs`. Resolves when all its processes have ended. */
  stop(timeoutMs: number, reason: string): Promise<unknown>;
}

/** The open response to a request for a lock. */
export interface LockResponse {
  readonly closed: AbortSignal;
  start(id: string): void;
  /** `loss` is undefined after a release. */
  end(loss: QuorateError | undefined): void;
}

interface Hold {
  /** The first event that ends the response: a loss, or `undefined` for the release request. */
  readonly ending: PromiseWithResolvers<QuorateError | undefined>;
  readonly releaseRequest: PromiseWithResolvers<void>;
  /** Settles when the lock is released, and rejects if it was not held until then. */
  readonly released: Promise<void>;
}

export class HeldLocks {
  readonly #clock: Clock;
  readonly #holder: LockHolder | undefined;
  readonly #warn: (text: string) => void;
  readonly #holds = new Map<string, Hold>();
  #isClosed = false;

  /** Without a `holder`, the program runs elsewhere and cannot be stopped. */
  constructor(clock: Clock, holder: LockHolder | undefined, warn: (text: string) => void) {
    this.#clock = clock;
    this.#holder = holder;
    this.#warn = warn;
  }

  /** Takes over an acquired lock. Settles like {@link release}, and rejects too if the response could not start. */
  hold(lock: Ownership, response: LockResponse): Promise<void> {
    const id = randomUUID();
    const events = {
      ending: Promise.withResolvers<QuorateError | undefined>(),
      releaseRequest: Promise.withResolvers<void>(),
    };
    const released = runOwning([lock], async () => {
      // The program does not know of the lock yet, so it can be released at once.
      response.closed.throwIfAborted();
      if (this.#isClosed) throw stoppingError(lock.name);
      response.start(id);
      const loss = await untilEnd(lock, response.closed, events.ending);
      response.end(loss);
      if (loss !== undefined) await this.#untilUnused(lock, loss, events.releaseRequest.promise);
    })
      // `runOwning` only warns of a release that the cluster has not confirmed.
      .then(() => lock.release())
      .finally(() => this.#holds.delete(id));
    this.#holds.set(id, { ...events, released });
    return released;
  }

  /** @throws {QuorateError} The lock was not held until now, or that is no longer known. */
  async release(id: string): Promise<void> {
    const hold = this.#holds.get(id);
    if (hold === undefined) {
      const message = "failed to release the lock: it was already released, or lost too long ago";
      throw new QuorateError("NOT_FOUND", message, { outcome: "unknown" });
    }
    hold.ending.resolve(undefined);
    hold.releaseRequest.resolve();
    await hold.released;
  }

  /** Resolves when the program can no longer be working under a lock whose response has ended. */
  async #untilUnused(
    { name, session: { ttlMs } }: Ownership,
    loss: QuorateError,
    releaseRequest: Promise<void>,
  ): Promise<void> {
    const graceMs = this.#holder === undefined ? ttlMs : killAfterMsOf(ttlMs) / 2;
    if ((await waitAtMost(this.#clock, releaseRequest, graceMs)) !== undefined) return;
    const reason = `it did not release ${name} within ${graceMs} ms after this: ${loss.message}`;
    if (this.#holder === undefined)
      this.#warn(`the program may still be using a lock that is now free, because ${reason}`);
    else await this.#holder.stop(graceMs, reason);
  }

  /** Call it after the holder has ended. Without one, it ends the responses and waits for the releases, for up to the TTL. */
  async close(): Promise<void> {
    this.#isClosed = true;
    const holds = [...this.#holds.values()];
    for (const { ending, releaseRequest } of holds) {
      ending.resolve(stoppingError("the lock"));
      if (this.#holder !== undefined) releaseRequest.resolve();
    }
    // The request that took each lock reports its failure.
    await Promise.allSettled(holds.map(({ released }) => released));
  }
}

const stoppingError = (name: string): QuorateError =>
  new ClosedError(`failed to hold ${name}: quorate run is stopping`);

async function untilEnd(
  lock: Ownership,
  closed: AbortSignal,
  ending: Hold["ending"],
): Promise<QuorateError | undefined> {
  const onClosed = (): void => ending.resolve(new ClosedError(`the response for ${lock.name} was closed`));
  const undo = [onAbort(lock.signal, () => ending.resolve(lock.signal.reason)), onAbort(closed, onClosed)];
  const loss = await ending.promise;
  for (const stopListening of undo) stopListening();
  return loss;
}
