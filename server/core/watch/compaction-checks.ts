// Decides whether a watcher whose next revision is compacted has lost an event. It has not if no key of its range was deleted
// since, according to the summary, and none was written, according to the keys as they were at the compact revision.
import type { Event } from "../state/mvcc/events.ts";
import type { KeyVersion } from "../state/mvcc/record.ts";
import type { Steps } from "../state/work-budget.ts";
import type { Watcher } from "./watch-stream.ts";
import type { WatchSource } from "./watched-batch.ts";

/** `lost`, or all of the watcher's events up to the compact revision. They belong to its next revision. */
export type Verdict = "lost" | readonly Event[];

const stepRows = 128;
const stepsPerTurn = 16;
/** Each attempt may take this many times the steps of the one before. */
const attemptGrowth = 8;

interface Attempt {
  readonly watcher: Watcher;
  readonly round: number;
  readonly steps: Steps<Verdict>;
  stepsLeft: number;
  /** The verdict holds only while the store has these. */
  readonly compactRevision: number;
  readonly generation: number;
}

/**
 * Checks one watcher at a time, so that waiting ones need no memory. A check that exceeds its steps starts again later with
 * more, so that large ranges do not keep small ones waiting.
 */
export class CompactionChecks {
  readonly #source: WatchSource;
  /** The watchers by the number of their earlier attempts. */
  readonly #rounds: Set<Watcher>[] = [];
  #attempt: Attempt | undefined;

  constructor(source: WatchSource) {
    this.#source = source;
  }

  get size(): number {
    return this.#rounds.reduce((sum, { size }) => sum + size, 0);
  }

  get watchers(): Watcher[] {
    return this.#rounds.flatMap((watchers) => [...watchers]);
  }

  add(watcher: Watcher, round = 0): void {
    (this.#rounds[round] ??= new Set()).add(watcher);
  }

  delete(watcher: Watcher): void {
    for (const watchers of this.#rounds) watchers.delete(watcher);
    if (this.#attempt?.watcher === watcher) this.#attempt = undefined;
  }

  /**
   * Does the work of one event loop iteration.
   * @param onVerdict Must {@link delete} the watcher.
   * @throws CorruptRecordError
   */
  step(onVerdict: (watcher: Watcher, verdict: Verdict) => void): void {
    if (this.size === 0 || !this.#source.summarizeCompacted(stepRows * stepsPerTurn)) return;
    const { compactRevision, generation } = this.#source;
    if (this.#attempt?.compactRevision !== compactRevision || this.#attempt.generation !== generation)
      this.#attempt = undefined;
    for (let steps = 0; steps < stepsPerTurn && this.size > 0; steps++) {
      const attempt = (this.#attempt ??= this.#begin());
      const { watcher } = attempt;
      const { done, value } = attempt.steps.next();
      if (done === true) onVerdict(watcher, value);
      else if (--attempt.stepsLeft === 0) {
        this.delete(watcher);
        this.add(watcher, attempt.round + 1);
      }
    }
  }

  #begin(): Attempt {
    const round = this.#rounds.findIndex(({ size }) => size > 0);
    const watcher = this.#rounds[round]?.values().next().value as Watcher;
    const { compactRevision, generation } = this.#source;
    const steps = check(this.#source, watcher);
    return { watcher, round, steps, stepsLeft: attemptGrowth ** round, compactRevision, generation };
  }
}

/**
 * The puts of the watcher's next revision itself are still delivered if their keys have kept them. Go's client asks for
 * that revision again when it resumes a watch that had no start revision.
 */
function* check(source: WatchSource, { nextRevision, options }: Watcher): Steps<Verdict> {
  const { range, wantsPuts, wantsPrevious } = options;
  const { compactRevision, compactedDeletes } = source;
  const written: KeyVersion[] = [];
  let isDeletionPossible = true;
  if (range.kind === "key") {
    const version = source.versionAt(range.key, compactRevision);
    // A key that has kept an earlier version was not deleted, whatever a merged mark covers.
    isDeletionPossible = version === undefined || version.modRevision >= nextRevision;
    if (wantsPuts && version !== undefined && isDeletionPossible) written.push(version);
  }
  if (isDeletionPossible && compactedDeletes.mayHaveDeleted(range, nextRevision)) return "lost";
  const isLost = (): boolean =>
    written.length > stepRows || written.some(({ modRevision }) => wantsPrevious || modRevision > nextRevision);
  if (range.kind === "interval" && wantsPuts) {
    const scan = source.scan(range, compactRevision, { limit: 0, isCounted: false });
    for (;;) {
      const isDone = scan.step(stepRows);
      written.push(...scan.take().filter(({ modRevision }) => modRevision >= nextRevision));
      if (isDone || isLost()) break;
      yield;
    }
  }
  // A client may have compacted meanwhile, without changing the compact revision.
  if (isLost() || nextRevision < compactedDeletes.floor) return "lost";
  const events = written
    .sort((a, b) => a.sub - b.sub)
    .map(({ sub }) => source.readEventsOf(nextRevision, sub, 1).events[0] as Event);
  // A put that its own transaction overwrote is gone.
  return events.some(({ previous }) => previous?.main === nextRevision) ? "lost" : events;
}
