// Watch: filters, previous values, starting at, below and after a compaction.
import type { Group } from "../case.ts";
import {
  cancel,
  compact,
  create,
  del,
  grant,
  op,
  openWatch,
  put,
  receive,
  receiveAnyOrder,
  rev,
  silent,
  txn,
} from "../steps.ts";

const everything = { rangeEnd: "\x00" } as const;
const NOPUT = 0;
const NODELETE = 1;
const history = [put("a", "1"), put("b", "1"), put("a", "2"), del("a"), put("a", "3"), put("b", "2")];

export const watchOptions: Group = {
  name: "watch-options",
  cases: [
    {
      name: "no puts",
      steps: [
        openWatch(),
        create("a", { filters: [NOPUT] }),
        receive(1),
        put("a", "1"),
        silent(),
        del("a"),
        receive(1),
      ],
    },
    {
      name: "no deletes",
      steps: [
        openWatch(),
        create("a", { filters: [NODELETE] }),
        receive(1),
        put("a", "1"),
        del("a"),
        put("a", "2"),
        receive(2),
      ],
    },
    {
      name: "neither: silence",
      steps: [openWatch(), create("a", { filters: [NOPUT, NODELETE] }), receive(1), put("a", "1"), del("a"), silent()],
    },
    {
      name: "filters inside a txn's response",
      setup: [put("d", "1")],
      steps: [
        openWatch(),
        create("a", { ...everything, filters: [NODELETE] }),
        receive(1),
        txn({ success: [op.put("a", "1"), op.del("d"), op.put("b", "1")] }),
        receive(1),
        del("a"),
        silent(),
      ],
    },
    {
      name: "filters on history",
      setup: history,
      steps: [
        openWatch(),
        create("a", { startRevision: rev(1), filters: [NOPUT] }),
        receive(2),
        create("b", { startRevision: rev(1), filters: [NOPUT] }),
        receive(1),
        silent(),
      ],
    },
    {
      name: "unknown and repeated filters",
      steps: [
        openWatch(),
        create("a", { filters: [9 as 0, NODELETE, NODELETE] }),
        receive(1),
        put("a", "1"),
        del("a"),
        receive(1),
        silent(),
      ],
    },
    {
      name: "previous kv, live",
      setup: [grant(100n, 5n)],
      steps: [
        openWatch(),
        create("a", { prevKv: true }),
        receive(1),
        put("a", "1", { lease: 5n }),
        put("a", "2"),
        del("a"),
        put("a", "3"),
        receive(4),
      ],
    },
    {
      name: "previous kv from history",
      setup: history,
      steps: [openWatch(), create("a", { ...everything, startRevision: rev(1), prevKv: true }), receive(2)],
    },
    {
      name: "previous kv that is compacted",
      setup: [...history, compact(rev(3))],
      steps: [openWatch(), create("a", { ...everything, startRevision: rev(3), prevKv: true }), receive(2)],
    },
    {
      name: "previous kv at the edge of the compaction",
      setup: [...history, compact(rev(5))],
      steps: [
        openWatch(),
        create("a", { ...everything, startRevision: rev(5), prevKv: true }),
        receive(2),
        del("a"),
        receive(1),
      ],
    },
    {
      name: "previous kv inside a txn",
      setup: [put("a", "1"), put("b", "1")],
      steps: [
        openWatch(),
        create("a", { ...everything, prevKv: true }),
        receive(1),
        txn({ success: [op.put("a", "2"), op.del("b"), op.put("c", "1")] }),
        receive(1),
      ],
    },
    {
      name: "previous kv with filters",
      setup: [put("a", "1")],
      steps: [
        openWatch(),
        create("a", { prevKv: true, filters: [NOPUT] }),
        receive(1),
        put("a", "2"),
        del("a"),
        receive(1),
      ],
    },
    {
      name: "one watcher with and one without previous kv",
      setup: [put("a", "1")],
      steps: [
        openWatch("one"),
        openWatch("two"),
        create("a", { prevKv: true }, "one"),
        create("a", {}, "two"),
        receive(1, "one"),
        receive(1, "two"),
        put("a", "2"),
        receive(1, "one"),
        receive(1, "two"),
      ],
    },
    {
      name: "a start below the compaction",
      setup: [...history, compact(rev(5))],
      steps: [
        openWatch(),
        create("a", { startRevision: rev(4) }),
        receive(2),
        create("a", { startRevision: 1n, watchId: 9n }),
        receive(2),
        put("a", "4"),
        silent(),
        cancel(0n),
        receive(1),
        cancel(0n),
        silent(),
        create("b"),
        receive(1),
      ],
    },
    {
      name: "a start below the compaction, of a key without events",
      setup: [...history, compact(rev(5))],
      steps: [openWatch(), create("zz", { startRevision: rev(4), progressNotify: true, prevKv: true }), receive(2)],
    },
    {
      name: "a start at the compaction",
      setup: [...history, compact(rev(5))],
      steps: [openWatch(), create("a", { ...everything, startRevision: rev(5) }), receive(2)],
    },
    {
      name: "a start at a compaction that is a delete",
      setup: [...history, compact(rev(4))],
      steps: [openWatch(), create("a", { ...everything, startRevision: rev(4), prevKv: true }), receive(2)],
    },
    {
      name: "a start at a compaction that is the current revision",
      setup: [...history, compact(rev(6))],
      steps: [
        openWatch(),
        create("a", { ...everything, startRevision: rev(6) }),
        receive(2),
        create("a", { startRevision: rev(7) }),
        receive(1),
        put("a", "4"),
        receiveAnyOrder(2),
      ],
    },
    {
      name: "a start at a compacted version that a later one replaced",
      note: "the compaction keeps the newest version at its revision, so older ones of the range are gone without a word",
      setup: [put("a", "1"), put("b", "1"), put("a", "2"), put("c", "1"), compact(rev(3))],
      steps: [openWatch(), create("a", { ...everything, startRevision: rev(3) }), receive(2)],
    },
  ],
};
