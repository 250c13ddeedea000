// Computes hashes of the key-value store for `HashKV` and for corruption checks. Hashing is incremental, runs alongside
// requests, and pins the revisions that it needs against compaction.
//
// Each compaction is also hashed before its rows are removed, and the last ten of these hashes are kept. They let
// members be compared at a revision that each of them reached at a different time and that is no longer readable.

import { raceAbort } from "../../../../lib/async/abort.ts";
import type { Histogram, Metrics } from "../../../../lib/metrics.ts";
import type { Clock, Timer } from "../../../../lib/time/clock.ts";
import { CorruptRecordError, StateError, StateReplacedError } from "../../state/errors.ts";
import { type HashPoint, hashKeys } from "../../state/mvcc/key-hash.ts";
import type { MvccStore } from "../../state/mvcc/mvcc-store.ts";
import { StepSize, type Steps, WorkBudget } from "../../state/work-budget.ts";
import { ReplicaError } from "../errors.ts";

export interface KeyHash {
  readonly hash: number;
  /** The hash covers all changes up to this revision. */
  readonly revision: number;
  /** The compact revision at the time, or -1. Hashes are comparable only if both revisions are equal. */
  readonly compactRevision: number;
}

export interface KeyHashesOptions {
  readonly mvcc: MvccStore;
  readonly clock: Clock;
  readonly metrics: Metrics;
  /** Resolves when no incremental delete is running. */
  readonly waitForCommandBoundary: () => Promise<void> | undefined;
  /** Called when a corrupt row is found. */
  readonly onCorruption: (error: CorruptRecordError) => void;
}

/** Number of compaction hashes that are kept, and that may be pending. */
const maxRemembered = 10;
/**
 * CPU time limit for a compaction hash, enough for a few million rows. Physical compaction waits for the hash, so if
 * the limit is exceeded, compaction hashes are suspended for a while. The periodic corruption check still covers the
 * store.
 */
const maxCompactionWorkMs = 10_000;
const suspensionMs = 60 * 60 * 1000;
/** Maximum number of concurrent hash requests. Requests for the same revision count as one. */
const maxRequested = 16;
/** Number of hashes computed for peers that are kept until they poll again. */
const maxPrepared = 4;
const stepRows = { min: 32, max: 2048 } as const;
const stepMs = 1;
/** Delay between steps of a background job, which limits it to about 10% of the time. */
const pauseMs = 10;

interface Job {
  readonly point: HashPoint;
  readonly generation: number;
  readonly budget: WorkBudget;
  readonly steps: Steps<number>;
  readonly release: () => void;
  readonly result: PromiseWithResolvers<KeyHash>;
  readonly startedMs: number;
  workedMs: number;
  /** Number of clients waiting for this hash or for its compaction. */
  waiters: number;
  /** Whether the job continues without waiters and its result is kept. */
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
  /** Compaction hashes are suspended until this time. */
  #suspendedUntilMs = 0;
  /** The corruption that made a hash fail. */
  #corruption: CorruptRecordError | undefined;
  #timer: Timer | undefined;
  #isTurnDue = false;
  #isClosed = false;

  constructor(options: KeyHashesOptions) {
    this.#options = options;
    this.#compactRevision = options.mvcc.compactRevision;
    this.#seconds = options.metrics.histogram("etcd_mvcc_hash_rev_duration_seconds");
  }

  /** Hashes of the most recent compactions, oldest first. */
  get ofCompactions(): readonly KeyHash[] {
    return this.#remembered;
  }

  /**
   * Returns the hash at a revision; 0 means the current one. Among compacted revisions, only the last ten compact
   * revisions are available.
   *
   * @throws StateError `compacted`, `future-revision`; ReplicaError `too-many-requests`, `stopped`; CorruptRecordError
   */
  async at(revision: number, signal?: AbortSignal): Promise<KeyHash> {
    const known = this.#remembered.find((hash) => hash.revision === revision);
    if (known !== undefined) return known;
    for (;;) {
      const job = this.#jobOfCompaction(revision) ?? this.#jobFor(revision);
      try {
        return await this.#wait(job, signal);
      } catch (error) {
        // A snapshot replaced the state, or compaction could not wait for the hash. Retry on the new state.
        if (!(error instanceof StateReplacedError)) throw error;
      }
    }
  }

  /**
   * Returns the hash at a revision if it is ready. Otherwise starts computing it in the background and returns
   * undefined; the caller polls. Used by corruption checks.
   *
   * @throws StateError `compacted`, `future-revision`; ReplicaError `too-many-requests`, `stopped`; CorruptRecordError
   */
  prepare(revision: number): KeyHash | undefined {
    if (this.#corruption !== undefined) throw this.#corruption;
    const known = this.#prepared.find((hash) => hash.revision === revision);
    if (known !== undefined) return known;
    const preparing = this.#jobs.filter((job) => job.isPrepared);
    if (preparing.length >= maxPrepared && !preparing.some(({ point }) => point.revision === revision)) {
      throw new ReplicaError("too-many-requests");
    }
    this.#jobFor(revision).isPrepared = true;
    return undefined;
  }

  /**
   * Returns the hash of the compaction to `revision`, or undefined while it is being computed. It differs from the
   * ordinary hash at that revision; see {@link HashPoint.isOfCompaction}.
   *
   * @throws StateError `compacted` if it is no longer kept, `future-revision`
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

  #jobFor(revision: number): Job {
    if (this.#isClosed) throw new ReplicaError("stopped");
    const { mvcc } = this.#options;
    const resolved = mvcc.resolveRevision(revision);
    const point: HashPoint = {
      // As in etcd, a negative revision is echoed and hashes no keys.
      revision: revision < 0 ? revision : resolved,
      compactRevision: mvcc.compactRevision,
      isOfCompaction: false,
    };
    const requested = this.#jobs.filter((job) => !job.point.isOfCompaction);
    const same = requested.find(
      (job) => job.point.revision === point.revision && job.point.compactRevision === point.compactRevision,
    );
    if (same !== undefined) return same;
    if (requested.length >= maxRequested) throw new ReplicaError("too-many-requests");
    return this.#begin(point);
  }

  #begin(point: HashPoint): Job {
    const { mvcc, clock } = this.#options;
    const budget = new WorkBudget();
    const job: Job = {
      point,
      generation: mvcc.generation,
      budget,
      steps: hashKeys(mvcc, point, budget),
      // A hash never waits for a slow client, so it keeps its pin until it is forced to release it.
      release: mvcc.pin(point.compactRevision, (isForced) => {
        if (isForced) this.#fail(job, new StateReplacedError());
      }),
      result: Promise.withResolvers(),
      startedMs: clock.nowMs(),
      workedMs: 0,
      waiters: 0,
      isPrepared: false,
    };
    // Avoid an unhandled rejection if the job has no waiters.
    job.result.promise.catch(() => undefined);
    this.#jobs = [...this.#jobs, job];
    this.#schedule();
    return job;
  }

  async #wait(job: Job, signal: AbortSignal | undefined): Promise<KeyHash> {
    signal?.throwIfAborted();
    job.waiters++;
    this.#schedule();
    try {
      return await raceAbort(job.result.promise, signal);
    } finally {
      job.waiters--;
      if (job.waiters === 0 && !job.isPrepared && !job.point.isOfCompaction) this.#end(job);
    }
  }

  /**
   * Call when a compaction has been applied, before any of its rows are removed.
   *
   * @param isUrgent Skips the hash, which reads the whole store and would delay freeing the space.
   */
  onCompacted(isUrgent = false): void {
    const { compactRevision } = this.#options.mvcc;
    const point = { revision: compactRevision, compactRevision: this.#compactRevision, isOfCompaction: true };
    this.#compactRevision = compactRevision;
    // Skip a compaction to revision 0, which removes nothing. (etcd keeps its hash and then returns it for every
    // request for revision 0.)
    if (isUrgent || compactRevision === 0 || this.#options.clock.nowMs() < this.#suspendedUntilMs) return;
    const waiting = this.#jobs.filter((job) => job.point.isOfCompaction);
    // Cancel the oldest job, whose result would be evicted as soon as it finished.
    if (waiting.length >= maxRemembered) this.#fail(waiting[0] as Job, new ReplicaError("too-many-requests"));
    this.#begin(point);
  }

  /**
   * Resolves once the compactions up to `revision` are hashed. Runs those jobs at full speed, because a client is
   * waiting for the physical compaction.
   */
  async waitForCompaction(revision: number): Promise<void> {
    const jobs = this.#jobs.filter(({ point }) => point.isOfCompaction && point.revision <= revision);
    await Promise.allSettled(jobs.map((job) => this.#wait(job, undefined)));
  }

  /** Call when a snapshot has replaced the state. */
  onStateReplaced(): void {
    this.#compactRevision = this.#options.mvcc.compactRevision;
    this.forgetPrepared();
    for (const job of this.#jobs) this.#fail(job, new StateReplacedError());
  }

  /** Makes {@link KeyHashes.prepare} read the store again, also after a hash has failed. */
  forgetPrepared(): void {
    this.#prepared = [];
    this.#corruption = undefined;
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
    const { mvcc, waitForCommandBoundary } = this.#options;
    // The revision is incomplete until its incremental delete has finished.
    const whole = job.point.revision > mvcc.completeRevision ? waitForCommandBoundary() : undefined;
    if (whole !== undefined) {
      this.#isTurnDue = true;
      const resume = (): void => {
        this.#isTurnDue = false;
        this.#schedule();
      };
      whole.then(resume, resume);
      return;
    }
    this.#stepJob(job);
    this.#schedule();
  }

  #stepJob(job: Job): void {
    const { clock, mvcc } = this.#options;
    const { point, budget, steps } = job;
    if (job.generation !== mvcc.generation) {
      this.#fail(job, new StateReplacedError());
      return;
    }
    const fromMs = clock.nowMs();
    budget.begin(this.#stepSize.rows);
    try {
      const { done, value } = steps.next();
      const nowMs = clock.nowMs();
      this.#stepSize.note(nowMs - fromMs);
      job.workedMs += nowMs - fromMs;
      if (done !== true) {
        if (point.isOfCompaction && job.workedMs > maxCompactionWorkMs) this.#suspendCompactionHashes();
        return;
      }
      this.#seconds.observe((nowMs - job.startedMs) / 1000);
      const { revision, compactRevision } = point;
      const hash = { hash: value, revision, compactRevision };
      if (point.isOfCompaction) this.#remembered = [...this.#remembered, hash].slice(-maxRemembered);
      else if (job.isPrepared) this.#prepared = [...this.#prepared, hash].slice(-maxPrepared);
      job.result.resolve(hash);
      this.#end(job);
    } catch (error) {
      this.#fail(job, error);
      if (!(error instanceof CorruptRecordError)) return;
      this.#corruption = error;
      this.#options.onCorruption(error);
    }
  }

  #suspendCompactionHashes(): void {
    this.#suspendedUntilMs = this.#options.clock.nowMs() + suspensionMs;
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
