// Maintenance.HashKV must return the same hashes as etcd. They depend on absolute revisions, so the group needs a fresh
// store and a fixed case order.
import type { Group, RelativeRevision } from "../case.ts";
import { call, compact, del, op, put, rev, txn } from "../steps.ts";

const hashKv = (revision: bigint | RelativeRevision = 0n) => call("Maintenance/HashKV", { revision });
const eachHash = (from: number, to: number) =>
  Array.from({ length: to - from + 1 }, (_, index) => hashKv(rev(from + index)));

export const hashes: Group = {
  name: "hash-kv",
  fresh: true,
  cases: [
    {
      name: "an empty store",
      steps: [hashKv(), hashKv(1n), hashKv(2n), hashKv(-1n), hashKv(2n ** 62n)],
    },
    {
      name: "puts, and a compaction among them",
      setup: [put("sa", "v"), put("sb", "v"), put("sc", "v"), put("sa", "v"), put("sb", "v")],
      steps: [hashKv(), ...eachHash(1, 5), compact(rev(3)), ...eachHash(1, 6), hashKv(), hashKv(-7n)],
    },
    {
      name: "deletes, at the compact revision and around it",
      setup: [put("a", "1"), put("b", "1"), put("c", "1"), del("a"), del("b"), put("a", "2"), del("c")],
      steps: [compact(rev(4)), ...eachHash(4, 7), compact(rev(5)), ...eachHash(4, 7), compact(rev(7)), hashKv()],
    },
    {
      name: "nothing is left",
      setup: [put("a", "1"), put("b", "1"), compact(rev(2)), del("a"), del("b")],
      steps: [...eachHash(2, 4), compact(rev(3)), ...eachHash(2, 4), compact(rev(4)), ...eachHash(2, 4), hashKv()],
    },
    {
      name: "several changes in one revision",
      setup: [
        txn({ success: [op.put("a", "1"), op.put("b", "1"), op.put("c", "1")] }),
        txn({ success: [op.txn({ success: [op.put("a", "2")] }), op.txn({ success: [op.del("a")] }), op.del("b")] }),
        txn({ success: [op.put("a", "3"), op.del("c")] }),
      ],
      steps: [...eachHash(1, 3), compact(rev(2)), ...eachHash(1, 3), compact(rev(3)), hashKv()],
    },
    {
      name: "the last ten compactions are remembered",
      setup: Array.from({ length: 13 }, (_, index) => put(index % 3 === 0 ? "a" : "b", `${index}`)),
      steps: [...Array.from({ length: 12 }, (_, index) => compact(rev(index + 1))), ...eachHash(1, 13)],
    },
  ],
};
