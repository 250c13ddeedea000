// Finds members that hold something else than the others, and raises the alarm that stops all writes until somebody has
// looked. Compared are hashes of all keys at one revision, which are equal on sound members whatever each is doing.
//
// - After each compaction the leader asks for the hash that every member has made of it anyway.
// - From time to time the leader, and each member once after its start, has a hash made by all of them.
//
// A member whose answer is missing was not checked, and that is said.
import type { Clock, Timer } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import { StateError } from "../../state/errors.ts";
import type { MvccStore } from "../../state/mvcc/mvcc-store.ts";
import { ReplicaError, type ReplicaErrorCode } from "../errors.ts";
import type { PeerRequest, PeerResponse, Transport } from "../transport.ts";
import type { KeyHash, KeyHashes } from "./key-hashes.ts";
import type { CorruptionCheckTimes } from "./maintenance-intervals.ts";

export interface CorruptionChecksOptions {
  readonly memberId: bigint;
  readonly times: CorruptionCheckTimes;
  readonly mvcc: MvccStore;
  readonly keyHashes: KeyHashes;
  readonly transport: Pick<Transport, "call">;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Ids of the other members. */
  readonly others: () => readonly bigint[];
  readonly isLeader: () => boolean;
  /** Says to all that a member differs; 0n where nobody knows which. Does nothing when that was said already. */
  readonly raiseAlarm: (memberId: bigint) => Promise<unknown>;
}

/** How long a member is given to make its hash, and how often it is asked for it. */
const answerMsMax = 30 * 60 * 1000;
const askAgainMs = 500;
/** Answers that will be others a little later. */
const passingCodes: ReadonlySet<string> = new Set(["future-revision", "too-many-requests"]);

type HashRequest = Extract<PeerRequest, { readonly revision: number }>;

interface MemberHash {
  readonly id: bigint;
  readonly hash: number;
}

/** What a comparison has come to. */
export interface Comparison {
  readonly revision: number;
  /** Members that differ from a majority; 0n alone where there is no majority. Empty when all agree. */
  readonly differing: readonly bigint[];
  /** Members that were not compared, and why. */
  readonly unchecked: readonly { readonly id: bigint; readonly reason: string }[];
}

export class CorruptionChecks {
  readonly #options: CorruptionChecksOptions;
  readonly #timers = new Set<Timer>();
  /** The newest compaction that all members were found to agree on, or not. */
  #checkedCompaction = 0;
  #isClosed = false;

  constructor(options: CorruptionChecksOptions) {
    this.#options = options;
  }

  start(): void {
    const { compareEveryMs, firstAfterMs, compactionsEveryMs } = this.#options.times;
    const { isLeader, others } = this.#options;
    if (compactionsEveryMs > 0) {
      this.#repeat(compactionsEveryMs, compactionsEveryMs, async () => {
        if (isLeader() && others().length > 0) await this.checkCompactions();
      });
    }
    if (compareEveryMs === 0) return;
    let isFirst = true;
    this.#repeat(Math.min(firstAfterMs, compareEveryMs), compareEveryMs, async () => {
      if ((isFirst || isLeader()) && others().length > 0) await this.compare();
      isFirst = false;
    });
  }

  #repeat(firstMs: number, everyMs: number, check: () => Promise<void>): void {
    this.#after(firstMs, () => {
      const goOn = (): void => this.#repeat(everyMs, everyMs, check);
      check().then(goOn, (error: unknown) => {
        if (this.#isClosed) return;
        this.#options.logger.log("warn", "members could not be compared", { error: String(error) });
        goOn();
      });
    });
  }

  #after(delayMs: number, act: () => void): void {
    if (this.#isClosed) return;
    const timer = this.#options.clock.setTimer(delayMs, () => {
      this.#timers.delete(timer);
      act();
    });
    this.#timers.add(timer);
  }

  /** Answers another member that compares. */
  answer({ kind, revision }: HashRequest): PeerResponse {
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
   * Has all members hash what they hold now, and compares that. Nothing follows from it.
   * @throws ReplicaError `stopped`; CorruptRecordError
   */
  async examine(): Promise<Comparison> {
    return (await this.#compareWith(await this.#ownHash(), "key-hash", answerMsMax)).comparison;
  }

  /** The same, and raises the alarm where members differ. */
  async compare(): Promise<void> {
    await this.#judge(await this.#ownHash(), "key-hash", answerMsMax);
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

  #pause(): Promise<void> {
    if (this.#isClosed) throw new ReplicaError("stopped");
    return new Promise((resolve) => this.#after(askAgainMs, resolve));
  }

  /** Compares the sums of compactions since the last time, the newest first, until one was compared by all. */
  async checkCompactions(): Promise<void> {
    const sums = this.#options.keyHashes.ofCompactions.filter(({ revision }) => revision > this.#checkedCompaction);
    for (const sum of sums.toReversed()) {
      // Who has not come to it yet is asked again next time.
      const { differing, unchecked } = await this.#judge(sum, "compaction-hash", 0);
      if (unchecked.length > 0 && differing.length === 0) continue;
      this.#checkedCompaction = sum.revision;
      return;
    }
  }

  async #judge(own: KeyHash, kind: HashRequest["kind"], withinMs: number): Promise<Comparison> {
    const { logger, raiseAlarm } = this.#options;
    const { comparison, hashes } = await this.#compareWith(own, kind, withinMs);
    const { differing, unchecked } = comparison;
    const facts = {
      revision: own.revision,
      "compact-revision": own.compactRevision,
      hashes: hashes.map(({ id, hash }) => `${id.toString(16)}: ${hash}`),
      "not-checked": unchecked.map(({ id, reason }) => `${id.toString(16)}: ${reason}`),
    };
    if (differing.length === 0) {
      const text = kind === "key-hash" ? "finished comparing members" : "finished compaction hash check";
      logger.log(unchecked.length === 0 ? "info" : "warn", text, facts);
      return comparison;
    }
    logger.log("error", "members hold different data: all writes are refused until the alarm is disarmed", {
      ...facts,
      corrupt: differing.map((id) => (id === 0n ? "unknown: there is no majority" : id.toString(16))),
      advice:
        "remove the member that differs, add it again, start it with an empty --data-dir and " +
        "--initial-cluster-state existing, then disarm the alarm",
    });
    for (const id of differing) await raiseAlarm(id);
    return comparison;
  }

  async #compareWith(
    own: KeyHash,
    kind: HashRequest["kind"],
    withinMs: number,
  ): Promise<{ readonly comparison: Comparison; readonly hashes: readonly MemberHash[] }> {
    const { memberId, others } = this.#options;
    const ids = others();
    const hashes: MemberHash[] = [{ id: memberId, hash: own.hash }];
    const unchecked: { id: bigint; reason: string }[] = [];
    await Promise.all(
      ids.map(async (id) => {
        const answer = await this.#ask(id, { kind, revision: own.revision }, withinMs);
        if (answer.kind === "failed") unchecked.push({ id, reason: answer.code });
        else if (answer.kind !== "key-hash") unchecked.push({ id, reason: "it has not come to it yet" });
        else if (answer.compactRevision !== own.compactRevision)
          unchecked.push({ id, reason: "it was compacted differently meanwhile" });
        else hashes.push({ id, hash: answer.hash });
      }),
    );
    const differing = differingOf(hashes, ids.length + 1);
    return { comparison: { revision: own.revision, differing, unchecked }, hashes };
  }

  async #ask(id: bigint, request: HashRequest, withinMs: number): Promise<PeerResponse> {
    const { transport, clock } = this.#options;
    const endMs = clock.nowMs() + withinMs;
    for (;;) {
      const answer = await transport.call(id, request).catch((error: unknown): PeerResponse => {
        if (error instanceof ReplicaError) return { kind: "failed", code: error.code satisfies ReplicaErrorCode };
        throw error;
      });
      const isPassing =
        answer.kind === "key-hash-pending" || (answer.kind === "failed" && passingCodes.has(answer.code));
      if (!isPassing || clock.nowMs() >= endMs) return answer;
      await this.#pause();
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const timer of this.#timers) timer.cancel();
  }
}

/** Who differs from the hash that more than half of all members have; 0n where no hash has that many. */
export function differingOf(hashes: readonly MemberHash[], memberCount: number): readonly bigint[] {
  const byHash = new Map<number, bigint[]>();
  for (const { id, hash } of hashes) byHash.set(hash, [...(byHash.get(hash) ?? []), id]);
  if (byHash.size <= 1) return [];
  const majority = [...byHash.values()].find((ids) => ids.length > memberCount / 2);
  if (majority === undefined) return [0n];
  return hashes.map(({ id }) => id).filter((id) => !majority.includes(id));
}
