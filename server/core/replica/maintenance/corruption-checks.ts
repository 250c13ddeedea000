// Detects members whose data differs from the others'. It compares hashes that are equal on healthy members:
//
// - Twice per second, each member compares what its latest entries did.
// - After each compaction, the leader collects the hash of all keys that every member computed for it.
// - The leader periodically, and each member once after starting, requests a fresh hash of all keys from all members.
//
// A member that a majority of the same build outvotes stops. Any other mismatch raises the CORRUPT alarm, which blocks
// writes until it is disarmed (corrupt-alarm.ts). Members that do not respond are logged as not checked.

import type { LogFields, StructuredLogger } from "../../../../lib/log/logger.ts";
import type { Clock } from "../../../../lib/time/clock.ts";
import { sleepUnref } from "../../../../lib/time/sleep.ts";
import { StateError } from "../../state/errors.ts";
import type { MvccStore } from "../../state/mvcc/mvcc-store.ts";
import type { OutcomeHashes } from "../../state/outcome-hashes.ts";
import { ReplicaError, type ReplicaErrorCode } from "../errors.ts";
import type { CheckRequest, PeerRequest, PeerResponse, Transport } from "../transport.ts";
import type { KeyHash, KeyHashes } from "./key-hashes.ts";
import type { CorruptionCheckIntervals } from "./maintenance-intervals.ts";

export interface CorruptionChecksOptions {
  readonly memberId: bigint;
  readonly times: CorruptionCheckIntervals;
  readonly mvcc: MvccStore;
  readonly keyHashes: KeyHashes;
  readonly outcomes: OutcomeHashes;
  readonly transport: Pick<Transport, "call" | "buildOf">;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  /** Returns the IDs of the other members. */
  readonly others: () => readonly bigint[];
  /** Returns the IDs of the learners. */
  readonly learners: () => readonly bigint[];
  readonly isLeader: () => boolean;
  /** Raises the CORRUPT alarm for a member, or for 0n if the corrupt member is unknown. Idempotent. */
  readonly raiseAlarm: (memberId: bigint) => Promise<unknown>;
  /** Stops this member. Returns false if the others need it for a quorum. */
  readonly onOutvoted: () => boolean;
  /** Scrubs the store at full speed, and resolves with whether it is intact. */
  readonly scrub: () => Promise<boolean>;
  /** Returns how often this member has found corruption in its store. */
  readonly corruptionCount: () => number;
}

/** Time limit for a member to compute its hash, and the interval for polling it. */
const hashTimeoutMs = 30 * 60 * 1000;
const pollMs = 500;
/** A member that lags further compares the same entries itself when it has applied them. */
const outcomeTimeoutMs = 2000;
/** The rounds of a repair, of the CORRUPT alarm and of a former leader may overlap. */
const maxScrubs = 4;
/** Transient errors, which are retried. */
const transientCodes: ReadonlySet<string> = new Set(["future-revision", "too-many-requests"]);

type HashRequest = Extract<PeerRequest, { readonly revision: number }>;

const pending: PeerResponse = { kind: "key-hash-pending" };

interface MemberHash {
  readonly id: bigint;
  readonly hash: number;
}

/** The result of a hash comparison. */
export interface Comparison {
  readonly hashes: readonly MemberHash[];
  /** Members that differ from the majority, or `[0n]` if there is no majority. Empty if all hashes match. */
  readonly differing: readonly bigint[];
  /** Members that could not be compared, with the reason. */
  readonly unchecked: readonly { readonly id: bigint; readonly reason: string }[];
  /** Whether all hashes are from this build. Otherwise a mismatch may be a change of behavior, not corruption. */
  readonly isOneBuild: boolean;
}

function describe({ hashes, differing, unchecked }: Comparison): LogFields {
  const corrupt = differing.map((id) => (id === 0n ? "unknown: there is no majority" : id.toString(16)));
  return {
    hashes: hashes.map(({ id, hash }) => `${id.toString(16)}: ${hash}`),
    "not-checked": unchecked.map(({ id, reason }) => `${id.toString(16)}: ${reason}`),
    ...(corrupt.length > 0 && { corrupt }),
  };
}

export class CorruptionChecks {
  readonly #options: CorruptionChecksOptions;
  readonly #closed = new AbortController();
  /** The latest compact revision whose check was conclusive. */
  #checkedCompaction = 0;
  /** The latest scrubs that leaders have requested. `isIntact` is undefined while one runs. */
  #scrubs: readonly { readonly id: bigint; readonly corruptionCount: number; isIntact?: boolean }[] = [];

  constructor(options: CorruptionChecksOptions) {
    this.#options = options;
  }

  start(): void {
    const { corruptCheckIntervalMs, corruptCheckDelayMs, compactHashCheckIntervalMs } = this.#options.times;
    const { isLeader, others } = this.#options;
    const { outcomes } = this.#options;
    let [first, last] = [1, 0];
    void this.#repeat(pollMs, pollMs, async () => {
      // These entries were applied one interval ago, so the other members have usually applied them too.
      const range = { first: Math.max(first, outcomes.firstIndex), last };
      [first, last] = [last + 1, outcomes.lastIndex];
      if (range.first <= range.last) await this.#compareOutcomes(range.first, range.last);
    });
    if (compactHashCheckIntervalMs > 0) {
      void this.#repeat(compactHashCheckIntervalMs, compactHashCheckIntervalMs, async () => {
        if (isLeader() && others().length > 0) await this.checkCompactions();
      });
    }
    if (corruptCheckIntervalMs === 0) return;
    let isFirst = true;
    void this.#repeat(Math.min(corruptCheckDelayMs, corruptCheckIntervalMs), corruptCheckIntervalMs, async () => {
      if ((isFirst || isLeader()) && others().length > 0) await this.compare();
      isFirst = false;
    });
  }

  async #repeat(firstMs: number, intervalMs: number, check: () => Promise<void>): Promise<void> {
    const { clock, logger } = this.#options;
    const { signal } = this.#closed;
    for (await sleepUnref(clock, firstMs, signal); !signal.aborted; await sleepUnref(clock, intervalMs, signal)) {
      await check().catch((error: unknown) => {
        if (!signal.aborted) logger.log("warn", "failed to run the corruption check", { error: String(error) });
      });
    }
  }

  /** Responds to a request from another member. */
  handle(request: HashRequest | CheckRequest): PeerResponse {
    const { outcomes, onOutvoted } = this.#options;
    if ("revision" in request) return this.#handleKeyHash(request);
    if (request.kind === "scrub") return this.#handleScrub(request.id);
    if (request.kind === "outvoted") return onOutvoted() ? { kind: "done" } : { kind: "failed", code: "unhealthy" };
    if (request.last > outcomes.lastIndex) return pending;
    const hash = outcomes.hashOf(request.first, request.last);
    return hash === undefined ? { kind: "failed", code: "compacted" } : { kind: "outcome-hash", hash };
  }

  #handleScrub(id: bigint): PeerResponse {
    const { keyHashes, scrub, corruptionCount } = this.#options;
    const known = this.#scrubs.find((each) => each.id === id);
    if (known?.isIntact !== undefined) {
      const isIntact = known.isIntact && known.corruptionCount === corruptionCount();
      return isIntact ? { kind: "done" } : { kind: "failed", code: "corrupt" };
    }
    if (this.#scrubs.some(({ isIntact }) => isIntact === undefined)) return pending;
    const started = { id, corruptionCount: corruptionCount() };
    this.#scrubs = [...this.#scrubs, started].slice(-maxScrubs);
    void scrub().then((isIntact) => {
      // The revision does not change during an alarm, so the hash that follows would otherwise be an old one.
      if (isIntact) keyHashes.forgetPrepared();
      Object.assign(started, { isIntact });
    });
    return pending;
  }

  #handleKeyHash({ kind, revision }: HashRequest): PeerResponse {
    const { keyHashes } = this.#options;
    try {
      const hash = kind === "key-hash" ? keyHashes.prepare(revision) : keyHashes.ofCompaction(revision);
      return hash === undefined ? pending : { kind: "key-hash", ...hash };
    } catch (error) {
      if (error instanceof StateError || error instanceof ReplicaError) return { kind: "failed", code: error.code };
      return { kind: "failed", code: "corrupt" };
    }
  }

  /**
   * Compares the hashes of all members at the current revision, without raising an alarm.
   *
   * @throws ReplicaError `stopped`; CorruptRecordError
   */
  async examine(): Promise<Comparison & { readonly revision: number }> {
    const own = await this.#ownHash();
    const { revision } = own;
    return { ...(await this.#compareWith(own, { kind: "key-hash", revision }, hashTimeoutMs)), revision };
  }

  /** Like {@link CorruptionChecks.examine}, but acts on a mismatch. */
  async compare(): Promise<Comparison> {
    return await this.#compareAndReport(await this.#ownHash(), "key-hash", hashTimeoutMs);
  }

  /**
   * Makes all members scrub their stores, and then compares their hashes.
   *
   * @param id Identifies this round of scrubs.
   * @returns The problem of each member, or "" if it is intact and agrees with this one. If this one is not intact, no
   *   hashes are compared.
   * @throws ReplicaError `stopped`; CorruptRecordError
   */
  async findProblems(id: bigint): Promise<Map<bigint, string>> {
    const { memberId, others } = this.#options;
    const problems = new Map<bigint, string>();
    const scrub = async (member: bigint): Promise<void> => {
      const response = await this.#poll(member, { kind: "scrub", id }, hashTimeoutMs);
      const cause = response.kind === "failed" ? response.code : "timed out";
      problems.set(member, response.kind === "done" ? "" : `scrub failed: ${cause}`);
    };
    await Promise.all([memberId, ...others()].map(scrub));
    // Hashing would fail on the same row, and hide which members are intact.
    if (problems.get(memberId) !== "") return problems;
    const { hashes, unchecked } = await this.compare();
    // This repeats no scrub, but a member fails if it has found corruption since.
    await Promise.all([...problems.keys()].filter((member) => problems.get(member) === "").map(scrub));
    for (const [member, problem] of problems) {
      if (problem !== "" || hashes.some((other) => other.id === member && other.hash === hashes[0]?.hash)) continue;
      problems.set(member, unchecked.find((other) => other.id === member)?.reason ?? "its hash differs");
    }
    return problems;
  }

  async #compareOutcomes(first: number, last: number): Promise<void> {
    const { outcomes, logger } = this.#options;
    const own = { hash: outcomes.hashOf(first, last) as number };
    const comparison = await this.#compareWith(own, { kind: "outcome-hash", first, last }, outcomeTimeoutMs);
    if (comparison.differing.length === 0) return;
    logger.log("error", "members applied the same entries with different outcomes", {
      "first-index": first,
      "last-index": last,
      ...describe(comparison),
    });
    // A member that has restarted lacks these hashes, but can still decide a comparison of the keys.
    if ((await this.#stopOutvoted(comparison)).length > 0) await this.compare();
  }

  /** Stops the members that a majority of the same build has outvoted. Returns those that differ and keep running. */
  async #stopOutvoted({ differing, isOneBuild }: Comparison): Promise<readonly bigint[]> {
    if (differing.includes(0n) || !isOneBuild) return differing;
    const running: bigint[] = [];
    for (const id of differing) {
      const response = await this.#poll(id, { kind: "outvoted", id }, 0);
      // A member that does not respond has stopped, or compares its keys when it is back.
      if (response.kind === "failed" && response.code === "unhealthy") running.push(id);
    }
    return running;
  }

  async #ownHash(): Promise<KeyHash> {
    const { keyHashes, mvcc } = this.#options;
    const revision = mvcc.currentRevision;
    for (;;) {
      const hash = keyHashes.prepare(revision);
      if (hash !== undefined) return hash;
      await this.#pause();
    }
  }

  async #pause(): Promise<void> {
    await sleepUnref(this.#options.clock, pollMs, this.#closed.signal);
    if (this.#closed.signal.aborted) throw new ReplicaError("stopped");
  }

  /** Compares the hashes of the compactions since the last check, newest first, until one check is conclusive. */
  async checkCompactions(): Promise<void> {
    const hashes = this.#options.keyHashes.ofCompactions.filter(({ revision }) => revision > this.#checkedCompaction);
    for (const hash of hashes.toReversed()) {
      // Members that have not reached this compaction yet are checked next time.
      const { differing, unchecked } = await this.#compareAndReport(hash, "compaction-hash", 0);
      if (unchecked.length > 0 && differing.length === 0) continue;
      this.#checkedCompaction = hash.revision;
      return;
    }
  }

  async #compareAndReport(own: KeyHash, kind: HashRequest["kind"], withinMs: number): Promise<Comparison> {
    const { logger, raiseAlarm } = this.#options;
    const comparison = await this.#compareWith(own, { kind, revision: own.revision }, withinMs);
    const { differing, unchecked } = comparison;
    const facts = { revision: own.revision, "compact-revision": own.compactRevision, ...describe(comparison) };
    if (differing.length === 0) {
      const text = kind === "key-hash" ? "finished peer corruption check" : "finished compaction hash check";
      logger.log(unchecked.length === 0 ? "info" : "warn", text, facts);
      return comparison;
    }
    const running = await this.#stopOutvoted(comparison);
    if (running.length === 0) {
      logger.log("error", "data corruption detected: member hashes differ; the outvoted members stop", facts);
      return comparison;
    }
    logger.log(
      "error",
      "data corruption detected: member hashes differ; writes are rejected until the CORRUPT alarm is disarmed",
      {
        ...facts,
        advice: "Run `quorate doctor` before you stop a member: the others may need it for a quorum.",
      },
    );
    for (const id of running) await raiseAlarm(id);
    return comparison;
  }

  /** The first hash of the result is this member's. */
  async #compareWith(
    own: { readonly hash: number; readonly compactRevision?: number },
    request: HashRequest | CheckRequest,
    withinMs: number,
  ): Promise<Comparison> {
    const { memberId, others, transport } = this.#options;
    const ids = others();
    const hashes: MemberHash[] = [{ id: memberId, hash: own.hash }];
    const unchecked: { id: bigint; reason: string }[] = [];
    let isOneBuild = true;
    await Promise.all(
      ids.map(async (id) => {
        const response = await this.#poll(id, request, withinMs);
        if (response.kind === "failed") unchecked.push({ id, reason: response.code });
        else if (!("hash" in response)) unchecked.push({ id, reason: "hash not computed yet" });
        else if (response.kind === "key-hash" && response.compactRevision !== own.compactRevision)
          unchecked.push({ id, reason: "compact revision differs" });
        else {
          hashes.push({ id, hash: response.hash });
          isOneBuild &&= transport.buildOf?.(id) === "same";
        }
      }),
    );
    const learners = this.#options.learners();
    const voterCount = [memberId, ...ids].filter((id) => !learners.includes(id)).length;
    // A single voter is no witness of its own data, so its learners count.
    const differing = voterCount > 1 ? differingOf(hashes, voterCount, learners) : differingOf(hashes, ids.length + 1);
    return { hashes, differing, unchecked, isOneBuild };
  }

  /** Sends a request to any member, including this one, if its build understands it. */
  async #call(id: bigint, request: HashRequest | CheckRequest): Promise<PeerResponse> {
    const { memberId, transport } = this.#options;
    if (id === memberId) return this.handle(request);
    const build = transport.buildOf?.(id);
    // Builds may hash outcomes differently.
    const isUnderstood =
      request.kind === "outcome-hash" ? build === "same" : "revision" in request || build !== undefined;
    if (!isUnderstood) return { kind: "failed", code: "unreachable, or of another release" };
    return transport.call(id, request).catch((error: unknown): PeerResponse => {
      if (error instanceof ReplicaError) return { kind: "failed", code: error.code satisfies ReplicaErrorCode };
      throw error;
    });
  }

  /** Repeats a request while its response is pending. */
  async #poll(id: bigint, request: HashRequest | CheckRequest, withinMs: number): Promise<PeerResponse> {
    const { clock } = this.#options;
    const endMs = clock.nowMs() + withinMs;
    for (;;) {
      const response = await this.#call(id, request);
      const isTransient =
        response.kind === "key-hash-pending" || (response.kind === "failed" && transientCodes.has(response.code));
      if (!isTransient || clock.nowMs() >= endMs) return response;
      await this.#pause();
    }
  }

  close(): void {
    this.#closed.abort();
  }
}

/**
 * Returns the members whose hash differs from the one shared by a majority of `memberCount`, or `[0n]` if there is none.
 *
 * @param uncounted Members that are compared, but are no part of a majority.
 */
export function differingOf(
  hashes: readonly MemberHash[],
  memberCount: number,
  uncounted: readonly bigint[] = [],
): readonly bigint[] {
  const byHash = new Map<number, bigint[]>();
  for (const { id, hash } of hashes) byHash.getOrInsert(hash, []).push(id);
  if (byHash.size <= 1) return [];
  const votesOf = (ids: readonly bigint[]): number => ids.filter((id) => !uncounted.includes(id)).length;
  const majority = byHash.values().find((ids) => votesOf(ids) > memberCount / 2);
  if (majority === undefined) return [0n];
  return hashes.map(({ id }) => id).filter((id) => !majority.includes(id));
}
