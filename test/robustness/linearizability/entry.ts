// Precomputes the properties of each operation that the search needs.
import { drawRequest, formatResult } from "./format.ts";
import type { Operation, Request, Result, TxnStepResult } from "./operation.ts";
import { touchedBy } from "./touched.ts";

/**
 * The effect of an operation:
 * - `none`: a read, a rejection or a no-op.
 * - `revision`: it creates the next revision.
 * - `silent`: it changes leases or the compact revision, but no key.
 * - `unclear`: the effect cannot be derived from the response and depends on the state.
 */
export type Effect = "none" | "revision" | "silent" | "unclear";

export interface Entry {
  /** Position in the search's list. */
  readonly at: number;
  readonly operation: Operation;
  readonly request: Request;
  readonly invokedAt: number;
  /** Whether the client received a response, so that the operation definitely took place. */
  readonly isCertain: boolean;
  /** Infinity if the outcome is unknown. */
  readonly returnedAt: number;
  /** The result, if known. */
  readonly told: Result | undefined;
  /** The revision in the response header. */
  readonly revision: number | undefined;
  readonly effect: Effect;
  /** The leases that the request refers to. */
  readonly leases: ReadonlySet<bigint>;
  /** The formatted request, for detecting equal requests. */
  readonly text: string;
  /** An estimate of how many different effects it could have in other states. */
  readonly breadth: number;
}

/** Returns the entries in invocation order. Operations that definitely failed are omitted. */
export function entriesOf(history: readonly Operation[], usesRevisions: boolean): Entry[] {
  return history
    .filter(({ outcome }) => outcome.kind !== "failed")
    .sort((a, b) => a.invokedAt - b.invokedAt || a.id - b.id)
    .map((operation, at) => entryOf(operation, at, usesRevisions));
}

function entryOf(operation: Operation, at: number, usesRevisions: boolean): Entry {
  const { request, outcome, invokedAt } = operation;
  const isCertain = outcome.kind === "returned";
  const told = outcome.kind === "returned" ? outcome.result : outcome.kind === "unknown" ? outcome.told : undefined;
  return {
    at,
    operation,
    request,
    invokedAt,
    isCertain,
    returnedAt: outcome.kind === "returned" ? outcome.time : Number.POSITIVE_INFINITY,
    told,
    revision: usesRevisions && told !== undefined && told.kind !== "refused" ? told.revision : undefined,
    effect: told === undefined ? "unclear" : effectOf(told),
    leases: touchedBy(request).leases,
    text: isCertain ? "" : `${drawRequest(request)} ${told === undefined ? "" : formatResult(told)}`,
    breadth: breadthOf(request),
  };
}

function effectOf(told: Result): Effect {
  switch (told.kind) {
    case "refused":
    case "range":
      return "none";
    case "lease-grant":
    case "compact":
      return "silent";
    case "lease-revoke":
      return "unclear";
    default:
      return changesKeys(told) ? "revision" : "none";
  }
}

function changesKeys(told: TxnStepResult): boolean {
  if (told.kind === "put") return true;
  if (told.kind === "delete") return told.deleted > 0;
  return told.kind === "txn" && told.results.some(changesKeys);
}

function breadthOf(request: Request): number {
  if (request.kind === "txn") return 3;
  if (request.kind === "lease-revoke" || request.kind === "lease-expiry") return 2;
  return request.kind === "delete" && request.keys.kind === "interval" ? 1 : 0;
}
