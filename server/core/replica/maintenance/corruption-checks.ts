// Detects members whose data differs from the others', and raises the CORRUPT alarm, which blocks writes until an
// operator disarms it. It compares hashes of all keys at one revision, which are equal on healthy members.
//
// - After each compaction, the leader collects the hash that every member computed for it.
// - The leader periodically, and each member once after starting, requests a fresh hash from all members.
//
// Members that do not respond are logged as not checked.
import type { Clock } from "../../../lib/clock.ts";
import type { Logger } from "../../../lib/logger.ts";
import { sleep } from "../../../lib/sleep.ts";
import { StateError } from "../../state/errors.ts";
import type { MvccStore } from "../../state/mvcc/mvcc-store.ts";
import { ReplicaError, type ReplicaErrorCode } from "../errors.ts";
import type { PeerRequest, PeerResponse, Transport } from "../transport.ts";
import type { KeyHash, KeyHashes } from "./key-hashes.ts";
import type { CorruptionCheckIntervals } from "./maintenance-intervals.ts";

export interface CorruptionChecksOptions {
  readonly memberId: bigint;
  readonly times: CorruptionCheckIntervals;
  readonly mvcc: MvccStore;
  readonly keyHashes: KeyHashes;
  readonly transport: Pick<Transport, "call">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Returns the IDs of the other members. */
  readonly others: () => readonly bigint[];
  readonly isLeader: () => boolean;
  /** Raises the CORRUPT alarm for a member, or for 0n if the corrupt member is unknown. Idempotent. */
  readonly raiseAlarm: (memberId: bigint) => Promise<unknown>;
}

/** Time limit for a member to compute its hash, and the interval for polling it. */
const hashTimeoutMs = 30 * 60 * 1000;
const pollMs = 500;
/** Transient errors, which are retried. */
const transientCodes: ReadonlySet<string> = new Set(["future-revision", "too-many-requests"]);

type HashRequest = Extract<PeerRequest, { readonly revision: number }>;

interface MemberHash {
  readonly id: bigint;
  readonly hash: number;
}

/** The result of a hash comparison. */
export interface Comparison {
  readonly revision: number;
  readonly hashes: readonly MemberHash[];
  /** Members that differ from the majority, or `[0n]` if there is no majority. Empty if all hashes match. */
  readonly differing: readonly bigint[];
  /** Members that could not be compared, with the reason. */
  readonly unchecked: readonly { readonly id: bigint; readonly reason: string }[];
}

export class CorruptionChecks {
  readonly #options: CorruptionChecksOptions;
  readonly #closed = new AbortController();
  /** The latest compact revision whose check was conclusive. */
  #checkedCompaction = 0;

  constructor(options: CorruptionChecksOptions) {
    this.#options = options;
  }

  start(): void {
    const { corruptCheckIntervalMs, corruptCheckDelayMs, compactHashCheckIntervalMs } = this.#options.times;
    const { isLeader, others } = this.#options;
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
    for (await sleep(clock, firstMs, signal); !signal.aborted; await sleep(clock, intervalMs, signal)) {
      await check().catch((error: unknown) => {
        if (!signal.aborted) logger.log("warn", "failed to run the corruption check", { error: String(error) });
      });
    }
  }

  /** Responds to a hash request from another member. */
  handle({ kind, revision }: HashRequest): PeerResponse {
    const { keyHashes } = this.#options;
    try {
      const hash = kind === "key-hash" ? keyHashes.prepare(revision) : keyHashes.ofCompaction(revision);
      return hash === undefined ? { kind: "key-hash-pending" } : { kind: "key-hash", ...hash };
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
  async examine(): Promise<Comparison> {
    return await this.#compareWith(await this.#ownHash(), "key-hash", hashTimeoutMs);
  }

  /** Like {@link CorruptionChecks.examine}, but raises the alarm on a mismatch. */
  async compare(): Promise<void> {
    await this.#compareAndReport(await this.#ownHash(), "key-hash", hashTimeoutMs);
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
    await sleep(this.#options.clock, pollMs, this.#closed.signal);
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
    const comparison = await this.#compareWith(own, kind, withinMs);
    const { hashes, differing, unchecked } = comparison;
    const facts = {
      revision: own.revision,
      "compact-revision": own.compactRevision,
      hashes: hashes.map(({ id, hash }) => `${id.toString(16)}: ${hash}`),
      "not-checked": unchecked.map(({ id, reason }) => `${id.toString(16)}: ${reason}`),
    };
    if (differing.length === 0) {
      const text = kind === "key-hash" ? "finished peer corruption check" : "finished compaction hash check";
      logger.log(unchecked.length === 0 ? "info" : "warn", text, facts);
      return comparison;
    }
    logger.log(
      "error",
      "data corruption detected: member hashes differ; writes are rejected until the CORRUPT alarm is disarmed",
      {
        ...facts,
        corrupt: differing.map((id) => (id === 0n ? "unknown: there is no majority" : id.toString(16))),
        advice:
          "stop the corrupt member, empty its --data-dir and --wal-dir, and start it with --join (and with --token, " +
          "if the cluster uses auth or TLS); then disarm the alarm",
      },
    );
    for (const id of differing) await raiseAlarm(id);
    return comparison;
  }

  async #compareWith(own: KeyHash, kind: HashRequest["kind"], withinMs: number): Promise<Comparison> {
    const { memberId, others } = this.#options;
    const ids = others();
    const hashes: MemberHash[] = [{ id: memberId, hash: own.hash }];
    const unchecked: { id: bigint; reason: string }[] = [];
    await Promise.all(
      ids.map(async (id) => {
        const response = await this.#fetchHash(id, { kind, revision: own.revision }, withinMs);
        if (response.kind === "failed") unchecked.push({ id, reason: response.code });
        else if (response.kind !== "key-hash") unchecked.push({ id, reason: "hash not computed yet" });
        else if (response.compactRevision !== own.compactRevision)
          unchecked.push({ id, reason: "compact revision differs" });
        else hashes.push({ id, hash: response.hash });
      }),
    );
    const differing = differingOf(hashes, ids.length + 1);
    return { revision: own.revision, hashes, differing, unchecked };
  }

  async #fetchHash(id: bigint, request: HashRequest, withinMs: number): Promise<PeerResponse> {
    const { transport, clock } = this.#options;
    const endMs = clock.nowMs() + withinMs;
    for (;;) {
      const response = await transport.call(id, request).catch((error: unknown): PeerResponse => {
        if (error instanceof ReplicaError) return { kind: "failed", code: error.code satisfies ReplicaErrorCode };
        throw error;
      });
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
 * Returns the members whose hash differs from the one shared by a majority of all members, or `[0n]` if there is none.
 */
export function differingOf(hashes: readonly MemberHash[], memberCount: number): readonly bigint[] {
  const byHash = new Map<number, bigint[]>();
  for (const { id, hash } of hashes) byHash.set(hash, [...(byHash.get(hash) ?? []), id]);
  if (byHash.size <= 1) return [];
  const majority = [...byHash.values()].find((ids) => ids.length > memberCount / 2);
  if (majority === undefined) return [0n];
  return hashes.map(({ id }) => id).filter((id) => !majority.includes(id));
}
