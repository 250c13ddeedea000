// Transactions with two errors: which one is reported. Covers every pair, both adjacent and nested.
import type { RequestOp } from "../../../../proto/gen/etcdserverpb/rpc.ts";
import type { Case, Group, Loose, Step } from "../case.ts";
import { all, compact, op, put, rev, txn } from "../steps.ts";

type Operation = Loose<RequestOp>;

const unknownLease = 99n;

/** One operation for each error that is detected at apply time. */
const faults: readonly ((place: string) => Operation)[] = [
  () => op.range("a", { revision: rev(100) }),
  () => op.range("a", { revision: rev(1) }),
  (place) => op.put(`known-${place}`, "x", { lease: unknownLease }),
  (place) => op.put(`missing-${place}`, "", { ignoreValue: true }),
  (place) => op.put(`missing-${place}`, "x", { ignoreLease: true }),
  (place) => op.put(`missing-${place}`, "", { ignoreValue: true, lease: unknownLease }),
  (place) => op.put(`known-${place}`, "", { ignoreValue: true, lease: unknownLease }),
];

function pairs(name: string, arrange: (first: Operation, second: Operation) => readonly Operation[]): Case {
  const steps: Step[] = faults.flatMap((first) =>
    faults.map((second) => txn({ success: arrange(first("1"), second("2")) })),
  );
  return {
    name,
    setup: [put("a", "1"), put("known-1", "1"), put("known-2", "1"), compact(rev(3))],
    steps: [...steps, all()],
  };
}

const nested = (...operations: readonly Operation[]): Operation => op.txn({ success: operations });

export const kvTxnFaults: Group = {
  name: "kv-txn-faults",
  cases: [
    pairs("two faults beside each other", (first, second) => [first, second]),
    pairs("two faults behind a write", (first, second) => [op.put("a", "2"), first, second]),
    pairs("the first fault in a nested txn", (first, second) => [nested(first), second]),
    pairs("the second fault in a nested txn", (first, second) => [first, nested(second)]),
    pairs("two faults in a nested txn", (first, second) => [nested(first, second)]),
    pairs("two nested txns with a fault each", (first, second) => [nested(first), nested(second)]),
  ],
};
