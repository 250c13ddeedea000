// Watch: progress requests and notifications, fragments, metadata.
import type { Group } from "../case.ts";
import {
  call,
  cancel,
  compact,
  create,
  del,
  op,
  openWatch,
  progress,
  put,
  receive,
  receiveAnyOrder,
  receiveEvents,
  rev,
  silent,
  sleep,
  txn,
} from "../steps.ts";

const everything = { rangeEnd: "\x00" } as const;
const history = [put("a", "1"), put("b", "1"), put("a", "2"), del("a"), put("a", "3"), put("b", "2")];

export const watchProgress: Group = {
  name: "watch-progress",
  cases: [
    {
      name: "progress of an idle stream",
      setup: [put("a", "1")],
      steps: [openWatch(), create("a"), receive(1), progress(), receive(1), put("b", "1"), progress(), receive(1)],
    },
    {
      name: "progress after events",
      steps: [openWatch(), create("a"), receive(1), put("a", "1"), receive(1), progress(), receive(1)],
    },
    {
      name: "progress of a stream without watchers",
      setup: [put("a", "1")],
      steps: [openWatch(), progress(), silent()],
    },
    {
      name: "progress after the last watcher was cancelled",
      steps: [openWatch(), create("a"), receive(1), cancel(0n), receive(1), progress(), silent()],
    },
    {
      name: "progress with a watcher of the future",
      steps: [
        openWatch(),
        create("a", { startRevision: rev(3) }),
        receive(1),
        progress(),
        silent(),
        put("b", "1"),
        put("b", "2"),
        put("b", "3"),
        progress(),
        receive(1),
      ],
    },
    {
      name: "progress with one watcher of the future among others",
      steps: [
        openWatch(),
        create("a"),
        create("b", { startRevision: rev(50) }),
        receive(2),
        progress(),
        silent(),
        cancel(1n),
        receive(1),
        progress(),
        receive(1),
      ],
    },
    {
      name: "progress once a catching-up watcher has caught up",
      setup: history,
      steps: [openWatch(), create("a", { startRevision: rev(1) }), receive(2), progress(), receive(1)],
    },
    {
      name: "progress after a refused watcher",
      steps: [openWatch(), create("a"), create("b", { rangeEnd: "a" }), receive(2), progress(), receive(1)],
    },
    {
      name: "progress after a watcher was compacted away",
      setup: [...history, compact(rev(5))],
      steps: [
        openWatch(),
        create("a"),
        receive(1),
        create("a", { startRevision: rev(2) }),
        receive(2),
        progress(),
        silent(),
        cancel(1n),
        receive(1),
        progress(),
        receive(1),
      ],
    },
    {
      name: "several progress requests in a row",
      steps: [
        openWatch(),
        create("a"),
        receive(1),
        progress(),
        receive(1),
        progress(),
        receive(1),
        progress(),
        receive(1),
      ],
    },
    {
      name: "progress notification is quiet at first",
      steps: [openWatch(), create("a", { progressNotify: true }), receive(1), silent(), put("a", "1"), receive(1)],
    },
    {
      name: "small events with fragments allowed",
      steps: [
        openWatch(),
        create("a", { ...everything, fragment: true }),
        receive(1),
        txn({ success: [op.put("a", "1"), op.put("b", "1")] }),
        receive(1),
      ],
    },
    {
      name: "a long history with fragments allowed",
      setup: Array.from({ length: 5 }, (_, index) => put(`a${index}`, `${index}`.repeat(600_000))),
      steps: [openWatch(), create("a", { ...everything, fragment: true, startRevision: rev(1) }), receiveEvents(5)],
    },
    {
      name: "a long history without fragments",
      setup: Array.from({ length: 5 }, (_, index) => put(`a${index}`, `${index}`.repeat(600_000))),
      steps: [openWatch(), create("a", { ...everything, startRevision: rev(1) }), receiveEvents(5)],
    },
    {
      name: "one revision just below and above the fragment size",
      note: "the limit is 1.5 MiB and 512 KiB, of the whole response",
      setup: [put("a", "x".repeat(1_048_000)), put("b", "x".repeat(1_048_000)), put("c", "x".repeat(2_000))],
      steps: [
        openWatch(),
        create("a", { rangeEnd: "c", fragment: true, prevKv: true }),
        create("a", { ...everything, fragment: true, prevKv: true }),
        receive(2),
        del("a", everything),
        receiveAnyOrder(3),
      ],
    },
    {
      name: "previous kvs count towards the fragment size",
      setup: [
        put("a", "x".repeat(700_000)),
        put("b", "y".repeat(700_000)),
        txn({ success: [op.put("a", "z".repeat(700_000)), op.put("b", "z".repeat(700_000))] }),
      ],
      steps: [
        openWatch(),
        create("a", { ...everything, fragment: true, prevKv: true, startRevision: rev(3) }),
        receive(3),
        create("a", { ...everything, fragment: true, startRevision: rev(3) }),
        receive(2),
      ],
    },
    {
      name: "one event larger than a fragment is not split",
      setup: [put("a", "x".repeat(1_300_000))],
      steps: [
        openWatch(),
        create("a", { ...everything, fragment: true, prevKv: true }),
        receive(1),
        put("a", "y".repeat(1_300_000)),
        receive(1),
      ],
    },
    {
      name: "a fragmented response, live",
      setup: [put("a", "x".repeat(1_200_000)), put("b", "y".repeat(1_200_000))],
      steps: [
        openWatch(),
        create("a", { ...everything, fragment: true, prevKv: true }),
        receive(1),
        del("a", { rangeEnd: "c" }),
        receive(2),
      ],
    },
    {
      name: "a wait of a whole second changes nothing",
      steps: [openWatch(), create("a", { progressNotify: true }), receive(1), sleep(1000), silent("w", 50)],
    },
    {
      name: "hasleader metadata is accepted",
      steps: [
        openWatch("w", { hasleader: "true", "client-api-version": "3.6.0" }),
        create("a"),
        receive(1),
        call("KV/Put", { key: "a", value: "1" }, { metadata: { hasleader: "true" } }),
        receive(1),
      ],
    },
  ],
};
