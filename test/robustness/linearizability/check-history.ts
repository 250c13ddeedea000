// The linearizability checker. It looks for a sequential order that explains every response and places each operation
// between its invocation and its return.
import { type Counterexample, findCounterexample } from "./counterexample.ts";
import { entriesOf } from "./entry.ts";
import type { Operation, RevisionChanges } from "./operation.ts";
import { partition } from "./partition.ts";
import { Search, type SearchVerdict } from "./search.ts";

export interface HistoryOptions {
  /**
   * `told` (the default): header, create and mod revisions are checked across the whole store. `ignored`: revisions are
   * not checked, and operations that share no key or lease are checked separately. That is sound because
   * linearizability is a local property.
   */
  readonly revisions?: "told" | "ignored";
  /** The complete watch history, if known. Every revision must then be explained by a matching operation. */
  readonly changes?: ReadonlyMap<number, RevisionChanges>;
  /** The maximum number of search steps. Default: 1,000,000. */
  readonly triesMax?: number;
}

export type HistoryVerdict =
  /** `order` is a valid linearization. Operations with unknown outcome that it omits did not take effect. */
  | { readonly kind: "legal"; readonly order: readonly Operation[] }
  | { readonly kind: "illegal"; readonly counterexample: Counterexample }
  | { readonly kind: "undecided" };

const triesMaxDefault = 1_000_000;
const exhaustiveTriesMax = 50_000;

export function checkHistory(history: readonly Operation[], options: HistoryOptions = {}): HistoryVerdict {
  const usesRevisions = options.revisions !== "ignored";
  const parts = usesRevisions ? [history] : partition(history);
  const order: Operation[] = [];
  for (const part of parts) {
    const verdict = checkPart(part, options);
    if (verdict.kind !== "legal") return verdict;
    order.push(...verdict.order);
  }
  return { kind: "legal", order };
}

function checkPart(history: readonly Operation[], options: HistoryOptions): HistoryVerdict {
  const usesRevisions = options.revisions !== "ignored";
  const triesMax = options.triesMax ?? triesMaxDefault;
  const changes = usesRevisions ? options.changes : undefined;
  const explainedTo = changes === undefined ? 0 : Math.max(0, ...changes.keys());
  const check = (operations: readonly Operation[], isExhaustive: boolean, explained: number): SearchVerdict =>
    new Search(entriesOf(operations, usesRevisions), {
      ignoresRevisions: !usesRevisions,
      changes,
      explainedTo: explained,
      isExhaustive,
      triesMax: isExhaustive ? Math.min(triesMax, exhaustiveTriesMax) : triesMax,
    }).run();
  const quick = check(history, false, explainedTo);
  if (quick.kind === "legal") return { kind: "legal", order: quick.order.map(({ operation }) => operation) };
  if (quick.kind === "undecided") return quick;
  // The fast search is incomplete, so confirm a violation with an exhaustive search of the minimized history.
  const counterexample = findCounterexample(
    history,
    (operations, isExhaustive) => check(operations, isExhaustive, 0),
    (operations, isExhaustive) => check(operations, isExhaustive, explainedTo),
  );
  if (counterexample !== undefined) return { kind: "illegal", counterexample };
  const thorough = check(history, true, explainedTo);
  if (thorough.kind === "legal") return { kind: "legal", order: thorough.order.map(({ operation }) => operation) };
  if (thorough.kind === "undecided") return thorough;
  return { kind: "illegal", counterexample: { operations: history, deadEnd: thorough.deadEnd, isProven: true } };
}
