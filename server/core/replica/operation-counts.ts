// Updates the counters of KV and lease operations for applied commands.
import type { Counter, Metrics } from "../../../lib/metrics.ts";
import type { CommandResult, OperationResult } from "../state/outcome.ts";

export class OperationCounts {
  readonly #puts: Counter;
  readonly #deletes: Counter;
  readonly #ranges: Counter;
  readonly #txns: Counter;
  readonly #leaseGrants: Counter;
  readonly #leaseRevokes: Counter;

  constructor(metrics: Metrics) {
    this.#puts = metrics.counter("etcd_mvcc_put_total");
    this.#deletes = metrics.counter("etcd_mvcc_delete_total");
    this.#ranges = metrics.counter("etcd_mvcc_range_total");
    this.#txns = metrics.counter("etcd_mvcc_txn_total");
    this.#leaseGrants = metrics.counter("etcd_debugging_lease_granted_total");
    this.#leaseRevokes = metrics.counter("etcd_debugging_lease_revoked_total");
  }

  note(result: CommandResult | OperationResult): void {
    if (result.kind === "put") this.#puts.add(1);
    else if (result.kind === "delete-range") this.#deletes.add(1);
    else if (result.kind === "range") this.#ranges.add(1);
    else if (result.kind === "lease-grant") this.#leaseGrants.add(1);
    else if (result.kind === "lease-revoke") this.#leaseRevokes.add(1);
    else if (result.kind === "txn") {
      if (result.results.length > 1) this.#txns.add(1);
      for (const part of result.results) this.note(part);
    }
  }
}
