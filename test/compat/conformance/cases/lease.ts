// Lease: grant, revoke, time to live, listing, keep-alive.
import type { Group } from "../case.ts";
import {
  all,
  call,
  create,
  del,
  grant,
  grantAs,
  id,
  leases,
  op,
  openWatch,
  put,
  range,
  raw,
  receive,
  rev,
  revoke,
  timeToLive,
  txn,
} from "../steps.ts";

const maxTtl = 9_000_000_000n;

export const lease: Group = {
  name: "lease",
  cases: [
    { name: "grant with an id", steps: [grant(60n, 7n), leases(), timeToLive(7n)] },
    {
      name: "the server chooses a positive id",
      steps: [grantAs("one", 60n), grantAs("two", 90n), leases(), timeToLive(id("one"))],
    },
    {
      name: "negative and very large ids",
      steps: [
        grant(60n, -1n),
        grant(70n, -(2n ** 63n)),
        grant(80n, 2n ** 63n - 1n),
        grant(90n, 2n ** 53n + 1n),
        grant(100n, 2n ** 53n),
        leases(),
        timeToLive(2n ** 53n + 1n),
        put("a", "1", { lease: 2n ** 53n + 1n }),
        put("b", "1", { lease: 2n ** 53n }),
        put("c", "1", { lease: -(2n ** 63n) }),
        range("a"),
        revoke(2n ** 53n),
        all(),
        timeToLive(-1n, true),
        revoke(-1n),
      ],
    },
    {
      name: "a used id",
      setup: [grant(60n, 7n)],
      steps: [grant(60n, 7n), grant(0n, 7n), grant(maxTtl + 1n, 7n), timeToLive(7n)],
    },
    {
      name: "an id used again after its revoke",
      setup: [grant(60n, 7n), revoke(7n)],
      steps: [grant(90n, 7n)],
    },
    {
      name: "a grant is no revision",
      setup: [put("a", "1")],
      steps: [grant(60n, 7n), put("a", "2"), revoke(7n), put("a", "3")],
    },
    {
      name: "short, zero and negative times are raised to the minimum",
      steps: [grant(1n, 1n), grant(0n, 2n), grant(-1n, 3n), grant(-(2n ** 63n), 4n), grant(2n, 5n), grant(3n, 6n)],
    },
    { name: "the longest time", steps: [grant(maxTtl, 1n), timeToLive(1n), leases()] },
    {
      name: "one second more",
      steps: [
        grant(maxTtl + 1n, 1n),
        grant(2n ** 63n - 1n, 2n),
        grantAs("n", 10n),
        call("Lease/LeaseGrant", { TTL: maxTtl + 1n }),
      ],
    },
    { name: "an empty grant", steps: [call("Lease/LeaseGrant", {}, { as: "empty" }), leases()] },
    {
      name: "revoke deletes the keys in one revision",
      setup: [
        grant(60n, 7n),
        put("c", "1", { lease: 7n }),
        put("a", "1", { lease: 7n }),
        put("b", "1", { lease: 7n }),
        put("free", "1"),
      ],
      steps: [revoke(7n), all(), all({ revision: rev(4) }), timeToLive(7n), leases()],
    },
    {
      name: "revoke deletes in key order",
      setup: [grant(60n, 7n), ...["m", "c", "\xff", "a", "\x00", "b", "aa"].map((key) => put(key, "1", { lease: 7n }))],
      steps: [openWatch(), create("\x00", { rangeEnd: "\x00", prevKv: true }), receive(1), revoke(7n), receive(1)],
    },
    {
      name: "revoke without keys is no revision",
      setup: [grant(60n, 7n)],
      steps: [revoke(7n), put("a", "1")],
    },
    { name: "revoke twice", setup: [grant(60n, 7n)], steps: [revoke(7n), revoke(7n)] },
    {
      name: "unknown ids",
      steps: [
        revoke(1n),
        revoke(0n),
        revoke(-1n),
        timeToLive(1n),
        timeToLive(0n, true),
        timeToLive(-1n),
        call("Lease/LeaseRevoke"),
      ],
    },
    {
      name: "time to live",
      setup: [grant(60n, 7n), put("b", "1", { lease: 7n }), put("a", "1", { lease: 7n })],
      steps: [timeToLive(7n), timeToLive(7n, true), del("a"), timeToLive(7n, true)],
    },
    {
      name: "keys that moved or went",
      setup: [
        grant(60n, 7n),
        grant(60n, 8n),
        ...["a", "b", "c", "d"].map((key) => put(key, "1", { lease: 7n })),
        put("a", "2", { lease: 8n }),
        put("b", "2"),
        del("c"),
      ],
      steps: [timeToLive(7n, true), timeToLive(8n, true), revoke(7n), all()],
    },
    {
      name: "a key that comes back to its lease",
      setup: [grant(60n, 7n), put("a", "1", { lease: 7n }), del("a")],
      steps: [timeToLive(7n, true), put("a", "2", { lease: 7n }), timeToLive(7n, true), revoke(7n), all()],
    },
    {
      name: "attached twice is attached once",
      setup: [grant(60n, 7n)],
      steps: [put("a", "1", { lease: 7n }), put("a", "2", { lease: 7n }), timeToLive(7n, true), revoke(7n)],
    },
    {
      name: "keys put and deleted inside a txn",
      setup: [grant(60n, 7n), put("a", "1", { lease: 7n }), put("b", "1", { lease: 7n })],
      steps: [
        txn({ success: [op.del("a"), op.put("c", "1", { lease: 7n }), op.put("b", "2")] }),
        timeToLive(7n, true),
        revoke(7n),
        all(),
      ],
    },
    {
      name: "a range delete detaches",
      setup: [grant(60n, 7n), ...["a", "b", "c"].map((key) => put(key, "1", { lease: 7n }))],
      steps: [del("a", { rangeEnd: "c" }), timeToLive(7n, true)],
    },
    { name: "no leases", steps: [leases()] },
    {
      name: "leases are listed by the time they end",
      setup: [grant(300n, 1n), grant(100n, 2n), grant(200n, 3n), grant(1000n, -4n)],
      steps: [leases(), revoke(2n), leases()],
    },
    { name: "garbage in place of a grant", steps: [raw("Lease/LeaseGrant", Buffer.from("08", "hex"))] },
  ],
};
