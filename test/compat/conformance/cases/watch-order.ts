// Watch: event batching, ordering and cancellation.
import type { Group } from "../case.ts";
import {
  call,
  cancel,
  compact,
  create,
  del,
  grant,
  halfClose,
  op,
  openWatch,
  put,
  receive,
  rev,
  revoke,
  send,
  silent,
  txn,
} from "../steps.ts";

const everything = { rangeEnd: "\x00" } as const;

export const watchOrder: Group = {
  name: "watch-order",
  cases: [
    {
      name: "all events of a txn in one response",
      steps: [
        openWatch(),
        create("\x00", everything),
        receive(1),
        txn({ success: [op.put("b", "1"), op.put("a", "1"), op.txn({ success: [op.put("c", "1")] })] }),
        txn({
          success: [op.del("a"), op.put("b", "2"), op.del("a", { rangeEnd: "b" }), op.del("c", { rangeEnd: "\x00" })],
        }),
        receive(2),
      ],
    },
    {
      name: "only the events of a txn that are in the range",
      steps: [
        openWatch(),
        create("b", { rangeEnd: "d" }),
        receive(1),
        txn({ success: ["d", "c", "b", "a"].map((key) => op.put(key, "1")) }),
        receive(1),
        txn({ success: [op.put("a", "2"), op.put("z", "1")] }),
        silent(),
      ],
    },
    {
      name: "one key written once and deleted many times in a txn",
      setup: [put("a", "1")],
      steps: [openWatch(), create("a"), receive(1), txn({ success: [op.del("a"), op.del("a")] }), receive(1)],
    },
    {
      name: "txns in history",
      setup: [
        txn({ success: [op.put("b", "1"), op.put("a", "1")] }),
        txn({ success: [op.del("a"), op.put("c", "2")] }),
        put("a", "2"),
      ],
      steps: [openWatch(), create("\x00", { ...everything, startRevision: rev(1), prevKv: true }), receive(2)],
    },
    {
      name: "a range delete tells every key in order",
      setup: ["c", "a", "b", "\xff"].map((key) => put(key, "1")),
      steps: [openWatch(), create("\x00", everything), receive(1), del("\x00", everything), receive(1)],
    },
    {
      name: "a revoke tells all keys in one response",
      setup: [grant(100n, 5n), put("b", "1", { lease: 5n }), put("a", "1", { lease: 5n })],
      steps: [openWatch(), create("a", everything), receive(1), revoke(5n), receive(1)],
    },
    {
      name: "leases and versions in events",
      setup: [grant(100n, 5n)],
      steps: [
        openWatch(),
        create("a"),
        receive(1),
        put("a", "1", { lease: 5n }),
        put("a", "2", { ignoreLease: true }),
        receive(2),
      ],
    },
    {
      name: "several watchers, overlapping ranges",
      steps: [
        openWatch("one"),
        openWatch("two"),
        create("a", { rangeEnd: "c" }, "one"),
        create("b", { rangeEnd: "d" }, "two"),
        receive(1, "one"),
        receive(1, "two"),
        ...["a", "b", "c"].map((key) => put(key, "1")),
        receive(2, "one"),
        receive(2, "two"),
      ],
    },
    {
      name: "forty puts in order, none lost, none twice",
      steps: [
        openWatch(),
        create("k", everything),
        receive(1),
        ...Array.from({ length: 40 }, (_, index) => put(`k${index % 3}`, `${index}`)),
        receive(40),
      ],
    },
    {
      name: "forty puts from history, then three live",
      setup: Array.from({ length: 40 }, (_, index) => put(`k${index % 3}`, `${index}`)),
      steps: [
        openWatch(),
        create("k", { ...everything, startRevision: rev(1) }),
        receive(2),
        put("k", "a"),
        put("k", "b"),
        put("k", "c"),
        receive(3),
      ],
    },
    {
      name: "going on where another stream stopped",
      steps: [
        openWatch("one"),
        create("a", {}, "one"),
        receive(1, "one"),
        put("a", "1"),
        put("a", "2"),
        receive(2, "one"),
        cancel(0n, "one"),
        receive(1, "one"),
        put("a", "3"),
        openWatch("two"),
        create("a", { startRevision: rev(3) }, "two"),
        receive(2, "two"),
      ],
    },
    {
      name: "cancelling",
      steps: [openWatch(), create("a"), receive(1), cancel(0n), receive(1), put("a", "1"), silent()],
    },
    {
      name: "cancelling unknown ids is silent",
      steps: [
        openWatch(),
        cancel(0n),
        cancel(77n),
        cancel(-1n),
        silent(),
        create("a"),
        receive(1),
        cancel(5n),
        silent(),
      ],
    },
    {
      name: "cancelling twice answers once",
      steps: [openWatch(), create("a"), receive(1), cancel(0n), cancel(0n), receive(1), silent()],
    },
    {
      name: "a request without content is ignored",
      steps: [openWatch(), send("w", {}), silent(), create("a"), receive(1), put("a", "1"), receive(1)],
    },
    {
      name: "half-closing does not end the stream",
      note: "events go on until the client cancels the call",
      steps: [openWatch(), create("a"), receive(1), halfClose(), silent("w", 150), put("a", "1"), receive(1)],
    },
    {
      name: "a unary call with nothing to do with watching goes on meanwhile",
      steps: [openWatch(), create("a"), receive(1), call("KV/Range", { key: "a" }), put("a", "1"), receive(1)],
    },
    {
      name: "a compaction does not disturb who is up to date",
      setup: [put("a", "1"), put("a", "2")],
      steps: [openWatch(), create("a"), receive(1), compact(rev(2)), silent(), put("a", "3"), receive(1)],
    },
  ],
};
