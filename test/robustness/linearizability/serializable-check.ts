// Checks serializable reads. Each must return a state that existed and is no older than what the member had applied
// when the read was sent. Reads are monotonic until the member restarts.
import { formatOperation, formatResult } from "./format.ts";
import type { Operation } from "./operation.ts";
import { readRange } from "./range-model.ts";
import { isSameResult } from "./same-result.ts";
import { StoreModel } from "./store-model.ts";

export interface SerializableRead {
  /** A range request at the current revision. */
  readonly operation: Operation;
  /** Identifies the member and its incarnation. */
  readonly life: string;
  /** The member's applied revision when the read was sent, if known. */
  readonly appliedRevision: number | undefined;
}

/** Applies a linearization to a new store model. */
export function replay(order: readonly Operation[]): StoreModel {
  const store = new StoreModel();
  for (const { request } of order) store.apply(request);
  return store;
}

/** @param store The result of {@link replay}, which retains all earlier revisions. */
export function checkSerializableReads(reads: readonly SerializableRead[], store: StoreModel): readonly string[] {
  const violations: string[] = [];
  /** Recent reads by incarnation, with their return times. */
  const seen = new Map<string, { readonly time: number; readonly revision: number }[]>();
  const sorted = reads
    .flatMap((read) => (read.operation.outcome.kind === "returned" ? [{ ...read, ...read.operation.outcome }] : []))
    .sort((a, b) => a.operation.invokedAt - b.operation.invokedAt);
  for (const { operation, life, appliedRevision, result, time } of sorted) {
    if (operation.request.kind !== "range" || result.kind !== "range" || result.revision === undefined) continue;
    const { revision } = result;
    const before = (seen.get(life) ?? []).filter((earlier) => earlier.time < operation.invokedAt);
    const newest = Math.max(0, ...before.map((earlier) => earlier.revision));
    // Of the reads that returned before this one was sent, only the newest needs to be kept.
    const later = (seen.get(life) ?? []).filter((earlier) => earlier.time >= operation.invokedAt);
    seen.set(life, [...later, { time: operation.invokedAt, revision: newest }, { time, revision }]);
    const read = formatOperation(operation);
    if (revision > store.revision) violations.push(`read from the future, there are ${store.revision}: ${read}`);
    else if (appliedRevision !== undefined && revision < appliedRevision)
      violations.push(`older than the ${appliedRevision} that member ${life} had applied: ${read}`);
    else if (revision < newest) violations.push(`member ${life} had shown ${newest} before: ${read}`);
    else {
      const found = revision <= 1 ? [] : store.at(operation.request.keys, revision);
      const expected = { kind: "range", revision, ...readRange(operation.request, found) } as const;
      if (!isSameResult(result, expected, { ignoresRevisions: false }))
        violations.push(`never was the state: ${read}; at that revision it was ${formatResult(expected)}`);
    }
  }
  return violations;
}
