// The checks after a run: the history is linearizable, watches and leases met their guarantees, and the final state
// matches the history.
import { checkHistory } from "../linearizability/check-history.ts";
import { formatCounterexample } from "../linearizability/counterexample.ts";
import { checkLease, type LeaseBounds } from "../linearizability/lease-check.ts";
import type { Operation } from "../linearizability/operation.ts";
import { checkSerializableReads, replay } from "../linearizability/serializable-check.ts";
import { checkWatchAcross } from "../linearizability/watch-check.ts";
import type { ClientConnection } from "./client-connection.ts";
import type { LeaseHolder } from "./clients.ts";
import type { Oracle } from "./oracle.ts";
import type { WatchingClient } from "./watchers.ts";

export interface Evidence {
  readonly truth: Oracle;
  readonly history: readonly Operation[];
  readonly connection: ClientConnection;
  readonly holders: readonly LeaseHolder[];
  readonly watchers: readonly WatchingClient[];
  readonly bounds: LeaseBounds;
}

/** Returns the violations, most informative first. */
export function checkRun(evidence: Evidence): readonly string[] {
  const { truth, connection } = evidence;
  const violations: string[] = [];
  for (const holder of evidence.holders)
    for (const record of holder.records)
      violations.push(...checkLease({ ...record, end: truth.leaseEnds.get(record.id) }, evidence.bounds));
  for (const watcher of evidence.watchers)
    for (const [at, chain] of watcher.chains.entries())
      violations.push(...checkWatchAcross(chain, truth, at === watcher.chains.length - 1));
  if (violations.length > 0) return violations.slice(0, 10);
  const operations = [...evidence.history, ...expiriesOf(evidence)];
  const verdict = checkHistory(operations, { changes: truth.changes });
  if (verdict.kind === "illegal") return [formatCounterexample(verdict.counterexample)];
  if (verdict.kind === "undecided") return ["the checker could not decide about the history"];
  return checkSerializableReads(connection.serializableReads, replay(verdict.order)).slice(0, 10);
}

/** Converts lease expiries to operations, because they are part of the history too. */
function expiriesOf({ truth, history }: Evidence): Operation[] {
  const asked = new Map<bigint, number>();
  for (const { request, invokedAt } of history) if (request.kind === "lease-grant") asked.set(request.id, invokedAt);
  return [...truth.expiries].map(([id, revision], at) => ({
    id: -1 - at,
    client: "cluster",
    request: { kind: "lease-expiry", id },
    invokedAt: asked.get(id) ?? 0,
    outcome: { kind: "unknown", told: { kind: "lease-revoke", revision } },
  }));
}
