// Decides which peers may exchange Raft messages. Raft assumes that members keep what they acknowledged, so a member
// whose disk was wiped must be excluded. Independent of sockets, so that the simulator uses it too.
//
// - Before two members exchange Raft messages, each records the other's data directory ID (`KnownDirectories`). A
//   member that later presents a different ID is rejected.
// - A member with a new directory takes part only after a majority of the other voters has recorded it. Any two such
//   majorities overlap, so a second directory for the same member ID is always detected.
// - Diverged states have different history IDs, and their members exchange no messages.

import type { StructuredLogger } from "../../lib/log/logger.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { majoritySize } from "../core/raft/quorum.ts";
import { ReplicaError } from "../core/replica/errors.ts";
import type { KnownDirectories } from "./known-directories.ts";

/** The IDs that a member presents in the handshake. */
export interface PeerIdentity {
  readonly memberId: bigint;
  readonly directoryId: bigint;
  /** 0n if its state has no history ID yet. */
  readonly historyId: bigint;
}

/**
 * - `emptied`: the member previously had another data directory, so it has lost acknowledged entries.
 * - `other-history`: its history has diverged from this member's.
 * - `superseded`: its history has diverged, and this one removed it, as `--force-new-cluster` does. It must stop.
 */
export type PeerRejection = "emptied" | "other-history" | "superseded";

/** How long a member with a diverged history counts as running. While it runs, it dials about once per second. */
const divergedPeerTtlMs = 10_000;

export interface PeerVerifierOptions {
  readonly memberId: bigint;
  readonly directories: KnownDirectories;
  /** The other voters, as far as this member knows. */
  readonly otherVoters: readonly bigint[];
  /** Returns the directory ID that a member has published through Raft, or 0n. */
  readonly publishedDirectoryOf: (memberId: bigint) => bigint;
  /** Returns the history ID of this member's state, or 0n if it has none yet. */
  readonly historyId: () => bigint;
  /** Whether the given member was removed in this member's history. */
  readonly wasRemoved: (memberId: bigint) => boolean;
  /**
   * Called when `witness` has left this member's history through `--force-new-cluster`. May be called more than once.
   */
  readonly onSuperseded: (witness: bigint) => void;
  /** Resolves when WAL replay has reached the commit index. The history ID is not reliable before that. */
  readonly ready: Promise<void>;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

/** A peer rejected this member because it has recorded a different data directory for it. */
export class DataDirMismatchError extends Error {
  override readonly name = "DataDirMismatchError";

  constructor(witness: bigint) {
    super(`member ${witness.toString(16)} has recorded a different data directory`);
  }
}

export class PeerVerifier {
  readonly #options: PeerVerifierOptions;
  readonly #admittedBy = new Set<bigint>();
  readonly #registered = Promise.withResolvers<void>();
  /** When each member with a diverged history was last seen. */
  readonly #divergedPeers = new Map<bigint, number>();
  #otherVoters: readonly bigint[];
  #isReady = false;

  constructor(options: PeerVerifierOptions) {
    this.#options = options;
    this.#otherVoters = options.otherVoters;
    void options.ready.then(() => {
      this.#isReady = true;
    });
    // Avoid an unhandled rejection if the verifier is closed before the member is started.
    this.#registered.promise.catch(() => undefined);
    this.#checkRegistration();
  }

  /** Must be awaited before any handshake. */
  get ready(): Promise<void> {
    return this.#options.ready;
  }

  get isReady(): boolean {
    return this.#isReady;
  }

  get identity(): PeerIdentity {
    const { memberId, directories, historyId } = this.#options;
    return { memberId, directoryId: directories.ownId, historyId: historyId() };
  }

  /** Whether a member with a diverged history of this cluster was seen recently. */
  get hasDivergedPeer(): boolean {
    if (this.#divergedPeers.size === 0) return false;
    const oldestMs = this.#options.clock.nowMs() - divergedPeerTtlMs;
    for (const [id, seenMs] of this.#divergedPeers) if (seenMs < oldestMs) this.#divergedPeers.delete(id);
    return this.#divergedPeers.size > 0;
  }

  /**
   * Resolves once this member may take part in Raft.
   *
   * @throws DataDirMismatchError, or ReplicaError `stopped`
   */
  get registered(): Promise<void> {
    return this.#registered.promise;
  }

  /** Voters that have not yet recorded this member's directory. Empty once it is registered. */
  get missing(): readonly bigint[] {
    if (this.#options.directories.isRegistered) return [];
    return this.#otherVoters.filter((id) => !this.#admittedBy.has(id));
  }

  /** Updates the voters while this member waits for registration. The list must not be empty. */
  setOtherVoters(otherVoters: readonly bigint[]): void {
    this.#otherVoters = otherVoters;
    this.#checkRegistration();
  }

  /** Whether a data directory is known for the member, so that it cannot start with a new one. */
  knowsDirectoryOf(memberId: bigint): boolean {
    const { directories, publishedDirectoryOf } = this.#options;
    return publishedDirectoryOf(memberId) !== 0n || directories.of(memberId) !== undefined;
  }

  /** Verifies a peer's IDs. Returns `unknown` if its directory ID has to be recorded first. */
  verify({ memberId, directoryId, historyId }: PeerIdentity): "welcome" | "unknown" | PeerRejection {
    const { directories, publishedDirectoryOf } = this.#options;
    const own = this.#options.historyId();
    if (historyId !== own && historyId !== 0n && own !== 0n) return this.#rejectionFor(memberId, directoryId);
    // The published ID takes precedence: the locally recorded one may belong to a directory that was discarded before
    // it ever took part.
    const published = publishedDirectoryOf(memberId);
    const known = published === 0n ? directories.of(memberId) : published;
    if (known === undefined) return "unknown";
    return known === directoryId ? "welcome" : "emptied";
  }

  /** Only the removed member itself is superseded. A restored snapshot reuses its member ID with another directory. */
  #rejectionFor(memberId: bigint, directoryId: bigint): PeerRejection {
    const isSameDirectory = (this.#options.directories.of(memberId) ?? directoryId) === directoryId;
    return isSameDirectory && this.#options.wasRemoved(memberId) ? "superseded" : "other-history";
  }

  /** Accepts a peer after durably recording its directory ID, or returns the reason for rejecting it. */
  async admit(identity: PeerIdentity): Promise<PeerRejection | undefined> {
    if (this.verify(identity) === "unknown") {
      await this.#options.directories.remember(identity.memberId, identity.directoryId);
    }
    // Check again: another directory ID may have been recorded for this member in the meantime.
    const verdict = this.verify(identity);
    if (verdict === "other-history") this.#recordDivergedPeer(identity.memberId);
    if (verdict === "superseded") {
      const member = identity.memberId.toString(16);
      this.#options.logger.log("warn", "rejected a member of the cluster that --force-new-cluster replaced", {
        member,
      });
    }
    return verdict === "welcome" || verdict === "unknown" ? undefined : verdict;
  }

  /** Called when a peer has accepted this member, and has therefore recorded its directory ID. */
  onAdmittedBy(memberId: bigint): void {
    this.#admittedBy.add(memberId);
    this.#checkRegistration();
  }

  /** Called when a peer has rejected this member. */
  onRejectedBy(memberId: bigint, rejection: PeerRejection): void {
    // Ignore removed members. In particular, two members that were both forced never stop each other.
    if (this.#options.wasRemoved(memberId)) return;
    if (rejection === "superseded") this.#options.onSuperseded(memberId);
    if (rejection === "other-history") this.#recordDivergedPeer(memberId);
    // Fatal only before registration. Afterwards a majority knows this directory, so the peer's record is of one that
    // never took part.
    if (rejection === "emptied" && !this.#options.directories.isRegistered) {
      this.#registered.reject(new DataDirMismatchError(memberId));
    }
  }

  #recordDivergedPeer(memberId: bigint): void {
    const { clock, logger } = this.#options;
    if (!this.hasDivergedPeer) {
      logger.log("error", "rejected a peer whose history has diverged from this member's", {
        member: memberId.toString(16),
        advice:
          "Keep one of the two histories. Stop the members of the other, move their data aside and start them with --join. Writes that only they have are lost.",
      });
    }
    this.#divergedPeers.set(memberId, clock.nowMs());
  }

  /** Rejects a pending wait for registration. Idempotent. */
  close(): void {
    this.#registered.reject(new ReplicaError("stopped"));
  }

  #checkRegistration(): void {
    const { directories } = this.#options;
    const otherVoters = this.#otherVoters;
    const needed = otherVoters.length === 0 ? 0 : majoritySize(otherVoters.length);
    if (!directories.isRegistered && otherVoters.length - this.missing.length < needed) return;
    // Persist the registration, so that later starts do not wait.
    const written = directories.isRegistered ? Promise.resolve() : directories.setRegistered();
    written.then(this.#registered.resolve, this.#registered.reject);
  }
}
