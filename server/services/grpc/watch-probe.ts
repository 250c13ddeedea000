// Responds to the SDK's probes of a watch stream. A probe is a create request that any etcd server rejects. Our rejection
// also says how far this member may lag, so that a partitioned or stalled member cannot make a watch seem current, and
// which of the stream's watchers are behind the member.

import type { Clock } from "../../../lib/time/clock.ts";
import { waitAtMost } from "../../../lib/time/time-limit.ts";
import { ReplicaError } from "../../core/replica/errors.ts";
import type { WatchCreate, WatchHub } from "../../core/watch/watch-hub.ts";
import type { WatchStream } from "../../core/watch/watch-stream.ts";

/** Probes share a read barrier for this long, so that their cost does not grow with the number of clients. */
const minBarrierIntervalMs = 250;
/** The longest wait for a barrier. Further requests on the stream wait as well. */
const maxWaitMs = 100;
/** The lag of a member that has passed no barrier yet. */
const unknownLagMs = 24 * 60 * 60 * 1000;

/**
 * Matches only the SDK's `probeRequest`, so that any other invalid request gets etcd's cancel reason. A proxy may have put
 * its namespace before both ends of the range.
 */
export const isProbe = ({ startRevision, range }: WatchCreate): boolean =>
  startRevision === -1 && range.kind === "interval" && range.from === range.to && range.to.endsWith("\x01");

/** Limits the size of a response. */
const maxListedWatchers = 64;

/**
 * Returns the end of the cancel reason for a probe. The response must be queued in the same turn: every watcher that it
 * does not list then has all events up to the response's revision queued before it.
 *
 * @param wantsIds False for a proxy, whose watch IDs are not its clients'. It learns only of delays that affect all watchers.
 */
export function describeWatchersBehind(hub: WatchHub, stream: WatchStream, wantsIds: boolean): string {
  const all = "; watches behind: all";
  // A read barrier waits for entries to be applied, but not for their events.
  if (hub.isBehindStore) return all;
  if (!wantsIds) return hub.hasDisplacedWatchers ? all : "";
  const ids: bigint[] = [];
  for (const { id, state } of stream.watchers.values()) {
    if (state !== "synced" && ids.push(id) > maxListedWatchers) return all;
  }
  return `; watches behind: ${ids.length === 0 ? "none" : ids.join(",")}`;
}

export class WatchProbes {
  readonly #readBarrier: () => Promise<void> | undefined;
  readonly #clock: Clock;
  #barrierStartMs = Number.NEGATIVE_INFINITY;
  /** The wait for the latest barrier. */
  #waiting: Promise<unknown> | undefined;
  /** This member has applied every write that was acknowledged before this time. */
  #currentMs = Number.NEGATIVE_INFINITY;

  constructor(readBarrier: () => Promise<void> | undefined, clock: Clock) {
    this.#readBarrier = readBarrier;
    this.#clock = clock;
  }

  /** Returns the cancel reason for a probe that has just arrived. The SDK parses it. */
  async respond(): Promise<string> {
    const arrivalMs = this.#clock.nowMs();
    if (arrivalMs - this.#barrierStartMs >= minBarrierIntervalMs) {
      this.#barrierStartMs = arrivalMs;
      this.#waiting = waitAtMost(this.#clock, this.#passBarrier(arrivalMs), maxWaitMs);
    }
    await this.#waiting;
    const lagMs = Math.min(unknownLagMs, Math.max(0, Math.ceil(arrivalMs - this.#currentMs)));
    return `quorate: member lag is at most ${lagMs} ms`;
  }

  async #passBarrier(startMs: number): Promise<void> {
    try {
      await this.#readBarrier();
      this.#currentMs = Math.max(this.#currentMs, startMs);
    } catch (error) {
      // The growing lag reports the failure.
      if (!(error instanceof ReplicaError)) throw error;
    }
  }
}
