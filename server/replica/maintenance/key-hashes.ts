// Hashes of all keys, for clients that compare members and for members that compare themselves. The walk takes little
// steps, beside which everything goes on; it holds what it needs against compaction.
//
// Each compaction is hashed, too, before anything of it is swept, and the last ten sums are remembered: with them members
// are compared at a revision that each of them passed at its own time, and which is read by nobody any more.
import type { Clock, Timer } from "../../lib/clock.ts";
import { createDeferred, type Deferred } from "../../lib/deferred.ts";
import type { Histogram, Metrics } from "../../lib/metrics.ts";
import { CorruptRecordError, StateError, StateReplacedError } from "../../state/errors.ts";
import { type HashPoint, hashKeys } from "../../state/mvcc/key-hash.ts";
import type { MvccStore } from "../../state/mvcc/mvcc-store.ts";
import { StepSize, type Steps, WorkBudget } from "../../state/work-budget.ts";
import { ReplicaError } from "../errors.ts";

export interface KeyHash {
  readonly hash: number;
  /** What was hashed: all changes up to this revision. */
  readonly revision: number;
  /** The compact revision of that time; -1 for none. Only hashes that agree in both can be compared. */
  readonly compactRevision: number;
}

export interface KeyHashesOptions {
  readonly mvcc: MvccStore;
  readonly clock: Clock;
  readonly metrics: Metrics;
  /** Resolves when no deletion is under way. */
  readonly untilWhole: () => Promise<void> | undefined;
  /** A row is not what was written. */
  readonly onDamaged: (error: CorruptRecordError) => void;
}

/** Sums of compactions that are remembered, and as many that may wait to be made. */
const rememberedMax = 10;
/**
 * Work that the sum of a compaction may take: some million rows. Sweeping waits for it, so a store that takes longer is
 * left alone, and for a while is not tried again. The regular comparison of members still covers it.
 */
const compactionWorkMsMax = 10_000;
const compactionRestMs = 60 * 60 * 1000;
/** Hashes that clients may wait for at a time, those of one revision counting once. */
const askedMax = 16;
/** Hashes made for other members that are kept until these ask again. */
const preparedMax = 4;
const stepRows = { min: 32, max: 512 } as const;
const stepMs = 1;
/** The pause after a step that nobody waits for: a tenth of the time is spent on it at most. */
const pauseMs = 10;

interface Job {
  readonly point: HashPoint;
  readonly generation: number;
  readonly pace: WorkBudget;
  readonly steps: Steps<number>;
  readonly release: () => void;
  readonly result: Deferred<KeyHash>;
  readonly startedMs: number;
  workedMs: number;
  /** Clients that wait for it, or for the compaction that it is part of. */
  waiters: number;
  /** It goes on without them, and its result is kept. */
  isPrepared: boolean;
}

export class KeyHashes {
  readonly #options: KeyHashesOptions;
  readonly #seconds: Histogram;
  readonly #stepSize = new StepSize(stepRows.min, stepRows.max, stepMs);
  /** Oldest first. */
  #remembered: readonly KeyHash[] = [];
  #prepared: readonly KeyHash[] = [];
  #jobs: readonly Job[] = [];
  #compactRevision: number;
  /** Until then no compaction is hashed. */
  #restEndsMs = 0;
  /** What was found by a hash that could not be made. */
  #damage: CorruptRecordError | undefined;
  #timer: Timer | undefined;
  #isTurnDue = false;
  #isClosed = false;

  constructor(options: KeyHashesOptions) {
    this.#options = options;
    this.#compactRevision = options.mvcc.compactRevision;
    this.#seconds = options.metrics.histogram("etcd_mvcc_hash_rev_duration_seconds");
  }

  /** The sums of the last compactions, oldest first. */
  get ofCompactions(): readonly KeyHash[] {
    return this.#remembered;
  }

  /**
   * The hash at a revision; 0 means the newest one. Of what was compacted only the last ten compact revisions have one.
   * @throws StateError `compacted`, `future-revision`; ReplicaError `too-many-requests`, `stopped`; CorruptRecordError
   */
  async at(revision: number, signal?: AbortSignal): Promise<KeyHash> {
    const known = this.#remembered.find((hash) => hash.revision === revision);
    if (known !== undefined) return known;
    for (;;) {
      const job = this.#jobOfCompaction(revision) ?? this.#askedJobFor(revision);
      try {
        return await this.#wait(job, signal);
      } catch (error) {
        // A snapshot came in between: the same question, to the state that is there now.
        if (!(error instanceof StateReplacedError)) throw error;
      }
    }
  }

  /**
   * The hash at a revision, if it was made; else has it made without haste, to be asked for again. For comparisons.
   * @throws StateError `compacted`, `future-revision`; ReplicaError `too-many-requests`, `stopped`; CorruptRecordError
   */
  prepare(revision: number): KeyHash | undefined {
    if (this.#damage !== undefined) throw this.#damage;
    const known = this.#prepared.find((hash) => hash.revision === revision);
    if (known !== undefined) return known;
    const preparing = this.#jobs.filter((job) => job.isPrepared);
    if (preparing.length >= preparedMax && !preparing.some(({ point }) => point.revision === revision)) {
      throw new ReplicaError("too-many-requests");
    }
    this.#askedJobFor(revision).isPrepared = true;
    return undefined;
  }

  /**
   * The sum of the compaction to a revision; undefined while it is being made. It is not the same as the hash of that
   * revision: see {@link HashPoint.isOfCompaction}.
   * @throws StateError `compacted` when it is not known any more, `future-revision`
   */
  ofCompaction(revision: number): KeyHash | undefined {
    if (revision > this.#compactRevision) throw new StateError("future-revision");
    const known = this.#remembered.find((hash) => hash.revision === revision);
    if (known === undefined && this.#jobOfCompaction(revision) === undefined) throw new StateError("compacted");
    return known;
  }

  #jobOfCompaction(revision: number): Job | undefined {
    return this.#jobs.find(({ point }) => point.isOfCompaction && point.revision === revision);
  }

  #askedJobFor(revision: number): Job {
    if (this.#isClosed) throw new ReplicaError("stopped");
    const { mvcc } = this.#options;
    const resolved = mvcc.resolveRevision(revision);
    const point: HashPoint = {
      // There is nothing at a negative one, and etcd says so.
      revision: revision < 0 ? revision : resolved,
      compactRevision: mvcc.compactRevision,
      isOfCompaction: false,
    };
    const asked = this.#jobs.filter((job) => !job.point.isOfCompaction);
    const same = asked.find(
      (job) => job.point.revision === point.revision && job.point.compactRevision === point.compactRevision,
    );
    if (same !== undefined) return same;
    if (asked.length >= askedMax) throw new ReplicaError("too-many-requests");
    return this.#begin(point);
  }

  #begin(point: HashPoint): Job {
    const { mvcc, clock } = this.#options;
    const pace = new WorkBudget();
    const job: Job = {
      point,
      generation: mvcc.generation,
      pace,
      steps: hashKeys(mvcc, point, pace),
      release: mvcc.pin(point.compactRevision),
      result: createDeferred(),
      startedMs: clock.nowMs(),
      workedMs: 0,
      waiters: 0,
      isPrepared: false,
    };
    // Nobody may be waiting when it fails.
    job.result.promise.catch(() => undefined);
    this.#jobs = [...this.#jobs, job];
    this.#schedule();
    return job;
  }

  async #wait(job: Job, signal: AbortSignal | undefined): Promise<KeyHash> {
    signal?.throwIfAborted();
    const gone = createDeferred<never>();
    const onAbort = (): void => gone.reject(signal?.reason);
    signal?.addEventListener("abort", onAbort, { once: true });
    job.waiters++;
    this.#schedule();
    try {
      return await Promise.race([job.result.promise, gone.promise]);
    } finally {
      signal?.removeEventListener("abort", onAbort);
      job.waiters--;
      if (job.waiters === 0 && !job.isPrepared && !job.point.isOfCompaction) this.#end(job);
    }
  }

  /** To be called when a compaction was applied, before anything of it is swept. */
  onCompacted(): void {
    const { compactRevision } = this.#options.mvcc;
    const point = { revision: compactRevision, compactRevision: this.#compactRevision, isOfCompaction: true };
    this.#compactRevision = compactRevision;
    // A compaction to 0 takes nothing away. To etcd, which remembers it, every question for the newest hash is one for this.
    if (compactRevision === 0 || this.#options.clock.nowMs() < this.#restEndsMs) return;
    const waiting = this.#jobs.filter((job) => job.point.isOfCompaction);
    // It would be forgotten as soon as it were known.
    if (waiting.length >= rememberedMax) this.#fail(waiting[0] as Job, new ReplicaError("too-many-requests"));
    this.#begin(point);
  }

  /**
   * Resolves once the compactions up to `revision` are hashed, and does not take its time over it: somebody waits for what
   * they remove.
   */
  async waitForCompaction(revision: number): Promise<void> {
    const jobs = this.#jobs.filter(({ point }) => point.isOfCompaction && point.revision <= revision);
    await Promise.allSettled(jobs.map((job) => this.#wait(job, undefined)));
  }

  /** To be called when a snapshot has taken the place of the state. */
  onStateReplaced(): void {
    this.#compactRevision = this.#options.mvcc.compactRevision;
    this.#prepared = [];
    this.#damage = undefined;
    for (const job of this.#jobs) this.#fail(job, new StateReplacedError());
  }

  #schedule(): void {
    if (this.#isTurnDue || this.#jobs.length === 0 || this.#isClosed) return;
    const { clock } = this.#options;
    if (this.#jobs.some(({ waiters }) => waiters > 0)) {
      this.#timer?.cancel();
      this.#timer = undefined;
      this.#isTurnDue = true;
      clock.nextTurn(() => {
        this.#isTurnDue = false;
        this.#step();
      });
    } else {
      this.#timer ??= clock.setTimer(pauseMs, () => {
        this.#timer = undefined;
        this.#step();
      });
    }
  }

  #step(): void {
    const job = this.#jobs.find(({ waiters }) => waiters > 0) ?? this.#jobs[0];
    if (job === undefined || this.#isClosed) return;
    const { mvcc, untilWhole } = this.#options;
    // What a deletion has still to do belongs to its revision.
    const whole = job.point.revision > mvcc.completeRevision ? untilWhole() : undefined;
    if (whole !== undefined) {
      this.#isTurnDue = true;
      const goOn = (): void => {
        this.#isTurnDue = false;
        this.#schedule();
      };
      whole.then(goOn, goOn);
      return;
    }
    this.#stepJob(job);
    this.#schedule();
  }

  #stepJob(job: Job): void {
    const { clock, mvcc } = this.#options;
    const { point, pace, steps } = job;
    if (job.generation !== mvcc.generation) {
      this.#fail(job, new StateReplacedError());
      return;
    }
    const fromMs = clock.nowMs();
    pace.begin(this.#stepSize.rows);
    try {
      const { done, value } = steps.next();
      const nowMs = clock.nowMs();
      this.#stepSize.note(nowMs - fromMs);
      job.workedMs += nowMs - fromMs;
      if (done !== true) {
        if (point.isOfCompaction && job.workedMs > compactionWorkMsMax) this.#leaveCompactions();
        return;
      }
      this.#seconds.observe((nowMs - job.startedMs) / 1000);
      const { revision, compactRevision } = point;
      const hash = { hash: value, revision, compactRevision };
      if (point.isOfCompaction) this.#remembered = [...this.#remembered, hash].slice(-rememberedMax);
      else if (job.isPrepared) this.#prepared = [...this.#prepared, hash].slice(-preparedMax);
      job.result.resolve(hash);
      this.#end(job);
    } catch (error) {
      this.#fail(job, error);
      if (!(error instanceof CorruptRecordError)) return;
      this.#damage = error;
      this.#options.onDamaged(error);
    }
  }

  #leaveCompactions(): void {
    this.#restEndsMs = this.#options.clock.nowMs() + compactionRestMs;
    for (const job of this.#jobs) {
      if (job.point.isOfCompaction) this.#fail(job, new ReplicaError("too-many-requests"));
    }
  }

  #fail(job: Job, error: unknown): void {
    job.result.reject(error);
    this.#end(job);
  }

  #end(job: Job): void {
    job.release();
    job.steps.return(0);
    this.#jobs = this.#jobs.filter((other) => other !== job);
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    for (const job of this.#jobs) this.#fail(job, new ReplicaError("stopped"));
  }
}
