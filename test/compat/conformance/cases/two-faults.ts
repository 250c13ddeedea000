// Requests with several errors. Clients match on the error text, so the same one must be reported.
import { bytes, type Case, type Group, type Step } from "../case.ts";
import {
  call,
  cmp,
  compact,
  create,
  del,
  grant,
  keepAlive,
  op,
  openKeepAlive,
  openWatch,
  put,
  range,
  receive,
  rev,
  txn,
} from "../steps.ts";
import { confined } from "./tuned.ts";

type Row = readonly [row: string, name: string, ...steps: readonly Step[]];
const far = rev(1000);
const maxOps = Array.from({ length: 129 }, () => op.put("a", "2"));

const rows: readonly Row[] = [
  [
    "KV12",
    "a put without a key, on no lease",
    put("", "1", { lease: 9n }),
    put("", "", { ignoreLease: true, lease: 9n }),
  ],
  ["KV13", "a put without a key that keeps a value and has one", put("", "1", { ignoreValue: true })],
  ["KV13", "a put that keeps both and has both", put("a", "1", { ignoreValue: true, ignoreLease: true, lease: 5n })],
  ["KV13", "a put that keeps the value of no key, on no lease", put("x", "", { ignoreValue: true, lease: 9n })],
  ["KV13", "a put that keeps the lease of no key, with one", put("x", "1", { ignoreLease: true, lease: 5n })],
  [
    "KV1",
    "a range without a key, of the future",
    range("", { revision: far }),
    range("", { rangeEnd: "b", revision: far }),
  ],
  ["KV2", "a count of the future", range("a", { revision: far, countOnly: true, limit: -1n })],
  ["KV5", "keys only and a count only", range("a", { rangeEnd: "z", countOnly: true, keysOnly: true, limit: 1n })],
  ["KV14", "a deletion without a key", del("", { prevKv: true }), del("", { rangeEnd: "z" })],
  ["KV17", "a txn of too many puts on one key", txn({ success: maxOps })],
  ["KV17", "too many operations where nobody goes", txn({ failure: maxOps })],
  ["KV18", "one key twice, and no lease", txn({ success: [op.put("a", "1", { lease: 9n }), op.put("a", "2")] })],
  ["KV18", "one key twice where nobody goes", txn({ failure: [op.put("a", "1"), op.put("a", "2")] })],
  [
    "KV18",
    "one key twice, and a comparison without a key",
    txn({ when: [cmp.value("", "=", "")], success: [op.put("a", "1"), op.put("a", "2")] }),
  ],
  [
    "KV21",
    "the future, then no lease",
    txn({ success: [op.range("a", { revision: far }), op.put("a", "1", { lease: 9n })] }),
  ],
  [
    "KV21",
    "no lease, then the future",
    txn({ success: [op.put("a", "1", { lease: 9n }), op.range("a", { revision: far })] }),
  ],
  ["KV21", "no lease where nobody goes", txn({ failure: [op.put("a", "1", { lease: 9n })] })],
  ["KV19", "an operation of nothing behind a put", txn({ success: [op.put("a", "2"), op.empty] })],
  ["KV19", "a range without a key where nobody goes", txn({ failure: [op.range("")] })],
  ["KV16", "a comparison without a key, over a range", txn({ when: [cmp.version("", "=", 0n, { rangeEnd: "z" })] })],
  ["KV24", "a compaction before the beginning", compact(-1n), compact(-1n, false)],
  ["L1", "a used id for too long a time", grant(9_000_000_001n, 5n), grant(-1n, 5n)],
  ["L4", "a lease that nobody can have", call("Lease/LeaseRevoke", {}), call("Lease/LeaseRevoke", { ID: -1n })],
  [
    "L8",
    "the time of a lease that nobody can have",
    call("Lease/LeaseTimeToLive", { keys: true }),
    call("Lease/LeaseTimeToLive", { ID: -1n }),
  ],
  [
    "L5",
    "a lease that nobody can have is kept alive",
    openKeepAlive(),
    keepAlive(0n),
    keepAlive(-1n),
    receive(2, "ka"),
  ],
  [
    "W2",
    "a watch with an empty range, of a used id",
    openWatch(),
    create("a", { watchId: 7n }),
    receive(1),
    create("b", { rangeEnd: "a", watchId: 7n }),
    receive(1),
  ],
  [
    "W4",
    "a watch from before the beginning, with an empty range",
    openWatch(),
    create("b", { rangeEnd: "a", startRevision: -1n }),
    receive(1),
  ],
  ["W3", "a watch with an id below zero", openWatch(), create("a", { watchId: -5n }), receive(1)],
  [
    "M1",
    "an alarm that nobody knows",
    call("Maintenance/Alarm", { action: 1, alarm: 0 }),
    call("Maintenance/Alarm", { action: 2, alarm: 1 }),
  ],
  ["M5", "a hash of the future", call("Maintenance/HashKV", { revision: far })],
  ["M8", "leadership for nobody", call("Maintenance/MoveLeader", {}), call("Maintenance/MoveLeader", { targetID: 1n })],
  ["M8", "leadership for who has it", call("Maintenance/MoveLeader", { targetID: { $id: "self" } })],
  ["C1", "a member without addresses", call("Cluster/MemberAdd", {}), call("Cluster/MemberAdd", { isLearner: true })],
  [
    "C1",
    "a member whose addresses are none",
    ...["127.0.0.1:1", "http://", "ftp://127.0.0.1:1", "http://127.0.0.1", "http://127.0.0.1:1/x"].map((url) =>
      call("Cluster/MemberAdd", { peerURLs: [url], isLearner: true }),
    ),
  ],
  ["C4 E1", "the last member is removed", call("Cluster/MemberRemove", { ID: { $id: "self" } })],
  ["C4", "nobody is removed", call("Cluster/MemberRemove", {})],
  [
    "C6",
    "a voter is promoted",
    call("Cluster/MemberPromote", { ID: { $id: "self" } }),
    call("Cluster/MemberPromote", {}),
  ],
  ["Q1", "a lock without a name, under no lease", call("Lock/Lock", { lease: 9n })],
  ["Q2", "nothing is unlocked", call("Lock/Unlock", {}), call("Lock/Unlock", { key: "x" })],
  ["Q3", "a campaign without a name, under no lease", call("Election/Campaign", { lease: 9n, value: "1" })],
  [
    "Q4",
    "a leader of nothing proclaims and resigns",
    call("Election/Proclaim", { leader: {}, value: "1" }),
    call("Election/Resign", { leader: {} }),
  ],
  ["Q5", "the leader of nothing", call("Election/Leader", {}), call("Election/Leader", { name: bytes("a") })],
];

const faultsOfAccounts: readonly Row[] = [
  [
    "A13",
    "a user without a name, and with a password that it may not have",
    call("Auth/UserAdd", { password: "1", options: { noPassword: true } }),
  ],
  [
    "A18",
    "a role that is not there for a user that is not there",
    call("Auth/UserGrantRole", { user: "x", role: "y" }),
    call("Auth/UserRevokeRole", { name: "x", role: "y" }),
  ],
  [
    "A8",
    "no permission for a role that is not there",
    call("Auth/RoleGrantPermission", { name: "x" }),
    call("Auth/RoleRevokePermission", { role: "x", key: "a" }),
  ],
  [
    "A8",
    "a permission over nothing",
    call("Auth/RoleAdd", { name: "r" }),
    call("Auth/RoleGrantPermission", { name: "r", perm: { permType: 2, key: "b", rangeEnd: "a" } }),
    call("Auth/RoleGrantPermission", { name: "r", perm: { permType: 2 } }),
  ],
  [
    "A1",
    "a login while accounts are off",
    call("Auth/Authenticate", {}),
    call("Auth/Authenticate", { name: "x", password: "" }),
  ],
  ["A1", "accounts are switched off while they are off", call("Auth/AuthDisable"), call("Auth/AuthStatus")],
];

const caseOf = ([row, name, ...steps]: Row): Case => ({
  name,
  rows: row.split(" "),
  setup: [grant(500n, 5n), put("a", "1", { lease: 5n }), put("b", "1")],
  steps,
});

export const twoFaults: Group = { name: "two-faults", cases: rows.map(caseOf) };

/** A separate group, because other cases compare the auth revision. */
export const accountFaults: Group = {
  name: "account-faults",
  ...confined,
  cases: faultsOfAccounts.map((row): Case => ({ ...caseOf(row), accounts: true })),
};
