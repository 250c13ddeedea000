// What the pages of services show. Ages are told rather than times: the clocks of the console and of the browser may differ.

/** How many instances say the same of themselves. */
export interface Share {
  readonly name: string;
  readonly count: number;
}

/** A service that has instances. */
export interface ServiceRow {
  readonly name: string;
  /** Processes that share an address are one. */
  readonly instances: number;
  /** The most frequent first; the rarest may be left out. */
  readonly versions: readonly Share[];
  readonly zones: readonly Share[];
  /** Since its last change, as far as the console knows. */
  readonly unchangedMs: number;
  /**
   * How that is known:
   * - `seen`: the console was looking;
   * - `registered`: its youngest instance registered then; who has left since, before the console looked, is not known;
   * - `watched`: the console has been looking for so long, and nothing has happened.
   */
  readonly changeSource: "seen" | "registered" | "watched";
}

/** One line of the live list. */
export interface ServicesNews {
  /** `services` are all that there are; otherwise those that have changed. */
  readonly isWhole: boolean;
  readonly services: readonly ServiceRow[];
  /** Names of those that have no instances any more. */
  readonly gone: readonly string[];
  /** How many more there are than can be shown. */
  readonly leftOut: number;
  /** How old the list is because the cluster does not answer; 0 while it does. */
  readonly staleMs: number;
}

/** One registered process. */
export interface InstanceRow {
  readonly key: string;
  /** Of its registration; absent for what other programs have registered. */
  readonly instanceId?: string;
  readonly address: string;
  /** The name that it gave to its place; the address where it gave none. */
  readonly id: string;
  /**
   * - `alive`: it has renewed its lease in time;
   * - `silent`: it has not renewed it for more than half of its time, and may be gone soon;
   * - `unbound`: it has no lease, so it stays whatever becomes of its process;
   * - `leaving`: it is about to go, or was asked to.
   */
  readonly health: "alive" | "silent" | "unbound" | "leaving";
  /** Since it registered, by the clock of its own machine; absent for what other programs have registered. */
  readonly ageMs?: number;
  /** Time left unless it gives a sign of life. */
  readonly remainingMs?: number;
  /** What a sign of life gives it. */
  readonly ttlMs?: number;
  readonly leaseId?: string;
  readonly weight: number;
  readonly version?: string;
  readonly zone?: string;
  readonly tags: readonly string[];
  /** JSON. */
  readonly metadata: string;
  /** It was too long, and `metadata` is its beginning. */
  readonly isMetadataCut: boolean;
  /** Revision of its last change. */
  readonly revision: string;
}

/** An instance that was taken off the list from this console, and can be put back. */
export interface Drained {
  readonly key: string;
  readonly address: string;
  readonly instanceId: string;
  readonly sinceMs: number;
}

/** Which instance is to leave the list, or to come back. */
export type InstanceOrder = Pick<InstanceRow, "key" | "address" | "instanceId">;

export interface OrderAnswer {
  /**
   * - `done`: its process has done it;
   * - `unconfirmed`: its process did not answer; one that was to leave is passed over until it writes its key again;
   * - `removed`: another language's client had registered it, and its key is deleted;
   * - `notFound`: there is no such instance any more.
   */
  readonly result: "done" | "unconfirmed" | "removed" | "notFound";
}

/** An instance that is gone. */
export interface Departure {
  readonly address: string;
  readonly id: string;
  readonly version?: string;
  readonly zone?: string;
  /** `farewell`: it said that it goes. `vanished`: its lease ran out, or somebody deleted it. */
  readonly how: "farewell" | "vanished";
  /** Since then; absent where only the store's history tells of it, which knows no times. */
  readonly goneMs?: number;
  readonly revision: string;
}

/** One line about one service. */
export interface ServiceNews {
  readonly instances: readonly InstanceRow[];
  readonly versions: readonly Share[];
  /** How many more there are than can be shown. */
  readonly leftOut: number;
  readonly drained: readonly Drained[];
  /** The latest first. */
  readonly departures: readonly Departure[];
  /** The console has followed the service for so long. */
  readonly watchedMs: number;
  readonly staleMs: number;
}
