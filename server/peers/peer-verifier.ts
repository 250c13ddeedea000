// Who may deal with whom. Raft counts on members that remember what they acknowledged; one whose disk was emptied does
// not, and must not count. Knows nothing of sockets: peers/ asks it over them, the simulator over wires of its own.
//
// - Before anything of raft passes between two members, each has written down the other's directory (KnownDirectories).
//   Whoever comes with another one later is refused.
// - A member with a new directory takes part in raft only once a majority of the other voters has written it down. Two
//   such majorities share a member: an id that took part once meets, with its second directory, one that remembers.
// - States that went different ways have different history ids. Nothing passes between their members.
import type { Clock } from "../lib/clock.ts";
import { createDeferred } from "../lib/deferred.ts";
import type { Logger } from "../lib/logger.ts";
import { majoritySize } from "../raft/quorum.ts";
import { ReplicaError } from "../replica/errors.ts";
import type { KnownDirectories } from "./known-directories.ts";

/** What a member says of itself before anything else. */
export interface Greeting {
  readonly memberId: bigint;
  /** 0n when it is a version that has none. */
  readonly directoryId: bigint;
  /** 0n when its state has none yet. */
  readonly historyId: bigint;
}

/**
 * - `emptied`: the member had another data directory before, and what it acknowledged is gone.
 * - `other-history`: its state and this one went different ways.
 * - `superseded`: the same, and this history has removed the member, as `--force-new-cluster` does. The member must stop.
 */
export type Refusal = "emptied" | "other-history" | "superseded";

/** How long a member of another history is reckoned with. It calls about every second while it runs. */
const otherHistoryMs = 10_000;

export interface GatekeeperOptions {
  readonly memberId: bigint;
  readonly directories: KnownDirectories;
  /** The other members that have a vote, as far as this one knows. */
  readonly otherVoters: readonly bigint[];
  /** The directory that a member has told the whole cluster of; 0n when it has not. */
  readonly publishedDirectoryOf: (memberId: bigint) => bigint;
  /** The history that this member's state belongs to; 0n for none yet. */
  readonly historyId: () => bigint;
  /** Whether this member's history has removed that member. */
  readonly wasRemoved: (memberId: bigint) => boolean;
  /** `witness` has left this member's history by `--force-new-cluster`. May be called more than once. */
  readonly onSuperseded: (witness: bigint) => void;
  /** Resolves when the state has caught up with what was known to be committed: only then it knows its history. */
  readonly ready: Promise<void>;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** A member that knows this one refuses it: its data directory is not the one it had. */
export class EmptiedError extends Error {
  override readonly name = "EmptiedError";
  /** Who remembers. */
  readonly witness: bigint;

  constructor(witness: bigint) {
    super(`member ${witness.toString(16)} remembers another data directory`);
    this.witness = witness;
  }
}

export class Gatekeeper {
  readonly #options: GatekeeperOptions;
  readonly #admittedBy = new Set<bigint>();
  readonly #introduced = createDeferred<void>();
  /** When members of other histories were last heard of. */
  readonly #otherHistories = new Map<bigint, number>();
  #otherVoters: readonly bigint[];
  #isReady = false;

  constructor(options: GatekeeperOptions) {
    this.#options = options;
    this.#otherVoters = options.otherVoters;
    void options.ready.then(() => {
      this.#isReady = true;
    });
    // Whoever starts the member waits for it; one that is introduced has nobody who does.
    this.#introduced.promise.catch(() => undefined);
    this.#countIntroductions();
  }

  /** To be waited for before anybody is greeted. */
  get ready(): Promise<void> {
    return this.#options.ready;
  }

  get isReady(): boolean {
    return this.#isReady;
  }

  get greeting(): Greeting {
    const { memberId, directories, historyId } = this.#options;
    return { memberId, directoryId: directories.ownId, historyId: historyId() };
  }

  /** Whether a member with another history of this cluster runs. */
  get meetsOtherHistory(): boolean {
    if (this.#otherHistories.size === 0) return false;
    const oldestMs = this.#options.clock.nowMs() - otherHistoryMs;
    for (const [id, seenMs] of this.#otherHistories) if (seenMs < oldestMs) this.#otherHistories.delete(id);
    return this.#otherHistories.size > 0;
  }

  /**
   * Resolves once this member may take part in raft.
   * @throws EmptiedError ReplicaError `stopped`
   */
  get introduced(): Promise<void> {
    return this.#introduced.promise;
  }

  /** Voters that have not written down this member's directory, as long as it needs them. */
  get missing(): readonly bigint[] {
    if (this.#options.directories.isIntroduced) return [];
    return this.#otherVoters.filter((id) => !this.#admittedBy.has(id));
  }

  /** The voters have changed while this member waits for its introduction; there must be others than itself. */
  setOtherVoters(otherVoters: readonly bigint[]): void {
    this.#otherVoters = otherVoters;
    this.#countIntroductions();
  }

  /** What is to be said to a member; `unknown` when its directory must be written down first. */
  judge({ memberId, directoryId, historyId }: Greeting): "welcome" | "unknown" | Refusal {
    const { directories, publishedDirectoryOf } = this.#options;
    const own = this.#options.historyId();
    if (historyId !== own && historyId !== 0n && own !== 0n) return this.#refusalFor(memberId, directoryId);
    if (directoryId === 0n) return "welcome";
    // What the cluster has agreed on counts more than what this member saw: a directory that was given up before it
    // took part may have been seen here.
    const published = publishedDirectoryOf(memberId);
    const known = published === 0n ? directories.of(memberId) : published;
    if (known === undefined) return "unknown";
    return known === directoryId ? "welcome" : "emptied";
  }

  /** A restored snapshot reuses member IDs with new directories. Such a member is not the one that was removed. */
  #refusalFor(memberId: bigint, directoryId: bigint): Refusal {
    const isSameDirectory = (this.#options.directories.of(memberId) ?? directoryId) === directoryId;
    return isSameDirectory && this.#options.wasRemoved(memberId) ? "superseded" : "other-history";
  }

  /** Lets a member in, once its directory is written down, or says why not. */
  async admit(greeting: Greeting): Promise<Refusal | undefined> {
    if (this.judge(greeting) === "unknown") {
      await this.#options.directories.remember(greeting.memberId, greeting.directoryId);
    }
    // Another directory of the same member may have come first meanwhile.
    const verdict = this.judge(greeting);
    if (verdict === "other-history") this.#noteOtherHistory(greeting.memberId);
    if (verdict === "superseded") {
      const member = greeting.memberId.toString(16);
      this.#options.logger.log("warn", "rejected a member of the history before --force-new-cluster", { member });
    }
    return verdict === "welcome" || verdict === "unknown" ? undefined : verdict;
  }

  /** Another member has let this one in, and so written down its directory. */
  onAdmittedBy(memberId: bigint): void {
    this.#admittedBy.add(memberId);
    this.#countIntroductions();
  }

  /** Another member has refused this one. */
  onRefusedBy(memberId: bigint, refusal: Refusal): void {
    // A removed member has no say. In particular, two members that were both forced never stop each other.
    if (this.#options.wasRemoved(memberId)) return;
    if (refusal === "superseded") this.#options.onSuperseded(memberId);
    if (refusal === "other-history") this.#noteOtherHistory(memberId);
    // One that took part was seen by a majority: who remembers something else has seen a directory that never did.
    if (refusal === "emptied" && !this.#options.directories.isIntroduced) {
      this.#introduced.reject(new EmptiedError(memberId));
    }
  }

  #noteOtherHistory(memberId: bigint): void {
    const { clock, logger } = this.#options;
    if (!this.meetsOtherHistory) {
      logger.log("error", "a member has another history of this cluster, and nothing passes between the two", {
        member: memberId.toString(16),
        advice: "Of the two keep one: stop the members of the other, remove their data directories, and add them anew.",
      });
    }
    this.#otherHistories.set(memberId, clock.nowMs());
  }

  /** Nobody waits any more. Twice is fine. */
  close(): void {
    this.#introduced.reject(new ReplicaError("stopped"));
  }

  #countIntroductions(): void {
    const { directories } = this.#options;
    const otherVoters = this.#otherVoters;
    const needed = otherVoters.length === 0 ? 0 : majoritySize(otherVoters.length);
    if (!directories.isIntroduced && otherVoters.length - this.missing.length < needed) return;
    // Later starts wait for nobody.
    const written = directories.isIntroduced ? Promise.resolve() : directories.setIntroduced();
    written.then(this.#introduced.resolve, this.#introduced.reject);
  }
}
