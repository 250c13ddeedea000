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

type Row = readonly [name: string, ...steps: readonly Step[]];
const far = rev(1000);
const maxOps = Array.from({ length: 129 }, () => op.put("a", "2"));

const rows: readonly Row[] = [
  ["a put without a key, on no lease", put("", "1", { lease: 9n }), put("", "", { ignoreLease: true, lease: 9n })],
  ["a put without a key that keeps a value and has one", put("", "1", { ignoreValue: true })],
  ["a put that keeps both and has both", put("a", "1", { ignoreValue: true, ignoreLease: true, lease: 5n })],
  ["a put that keeps the value of no key, on no lease", put("x", "", { ignoreValue: true, lease: 9n })],
  ["a put that keeps the lease of no key, with one", put("x", "1", { ignoreLease: true, lease: 5n })],
  ["a range without a key, of the future", range("", { revision: far }), range("", { rangeEnd: "b", revision: far })],
  ["a count of the future", range("a", { revision: far, countOnly: true, limit: -1n })],
  ["keys only and a count only", range("a", { rangeEnd: "z", countOnly: true, keysOnly: true, limit: 1n })],
  ["a deletion without a key", del("", { prevKv: true }), del("", { rangeEnd: "z" })],
  ["a txn of too many puts on one key", txn({ success: maxOps })],
  ["too many operations where nobody goes", txn({ failure: maxOps })],
  ["one key twice, and no lease", txn({ success: [op.put("a", "1", { lease: 9n }), op.put("a", "2")] })],
  ["one key twice where nobody goes", txn({ failure: [op.put("a", "1"), op.put("a", "2")] })],
  [
    "one key twice, and a comparison without a key",
    txn({ when: [cmp.value("", "=", "")], success: [op.put("a", "1"), op.put("a", "2")] }),
  ],
  ["the future, then no lease", txn({ success: [op.range("a", { revision: far }), op.put("a", "1", { lease: 9n })] })],
  ["no lease, then the future", txn({ success: [op.put("a", "1", { lease: 9n }), op.range("a", { revision: far })] })],
  ["no lease where nobody goes", txn({ failure: [op.put("a", "1", { lease: 9n })] })],
  ["an operation of nothing behind a put", txn({ success: [op.put("a", "2"), op.empty] })],
  ["a range without a key where nobody goes", txn({ failure: [op.range("")] })],
  ["a comparison without a key, over a range", txn({ when: [cmp.version("", "=", 0n, { rangeEnd: "z" })] })],
  ["a compaction before the beginning", compact(-1n), compact(-1n, false)],
  ["a used id for too long a time", grant(9_000_000_001n, 5n), grant(-1n, 5n)],
  ["a lease that nobody can have", call("Lease/LeaseRevoke", {}), call("Lease/LeaseRevoke", { ID: -1n })],
  [
    "the time of a lease that nobody can have",
    call("Lease/LeaseTimeToLive", { keys: true }),
    call("Lease/LeaseTimeToLive", { ID: -1n }),
  ],
  ["a lease that nobody can have is kept alive", openKeepAlive(), keepAlive(0n), keepAlive(-1n), receive(2, "ka")],
  [
    "a watch with an empty range, of a used id",
    openWatch(),
    create("a", { watchId: 7n }),
    receive(1),
    create("b", { rangeEnd: "a", watchId: 7n }),
    receive(1),
  ],
  [
    "a watch from before the beginning, with an empty range",
    openWatch(),
    create("b", { rangeEnd: "a", startRevision: -1n }),
    receive(1),
  ],
  ["a watch with an id below zero", openWatch(), create("a", { watchId: -5n }), receive(1)],
  [
    "an alarm that nobody knows",
    call("Maintenance/Alarm", { action: 1, alarm: 0 }),
    call("Maintenance/Alarm", { action: 2, alarm: 1 }),
  ],
  ["a hash of the future", call("Maintenance/HashKV", { revision: far })],
  ["leadership for nobody", call("Maintenance/MoveLeader", {}), call("Maintenance/MoveLeader", { targetID: 1n })],
  ["leadership for who has it", call("Maintenance/MoveLeader", { targetID: { $id: "self" } })],
  ["a member without addresses", call("Cluster/MemberAdd", {}), call("Cluster/MemberAdd", { isLearner: true })],
  [
    "a member whose addresses are none",
    ...["127.0.0.1:1", "http://", "ftp://127.0.0.1:1", "http://127.0.0.1", "http://127.0.0.1:1/x"].map((url) =>
      call("Cluster/MemberAdd", { peerURLs: [url], isLearner: true }),
    ),
  ],
  ["the last member is removed", call("Cluster/MemberRemove", { ID: { $id: "self" } })],
  ["nobody is removed", call("Cluster/MemberRemove", {})],
  ["a voter is promoted", call("Cluster/MemberPromote", { ID: { $id: "self" } }), call("Cluster/MemberPromote", {})],
  ["a lock without a name, under no lease", call("Lock/Lock", { lease: 9n })],
  ["nothing is unlocked", call("Lock/Unlock", {}), call("Lock/Unlock", { key: "x" })],
  ["a campaign without a name, under no lease", call("Election/Campaign", { lease: 9n, value: "1" })],
  [
    "a leader of nothing proclaims and resigns",
    call("Election/Proclaim", { leader: {}, value: "1" }),
    call("Election/Resign", { leader: {} }),
  ],
  ["the leader of nothing", call("Election/Leader", {}), call("Election/Leader", { name: bytes("a") })],
];

const faultsOfAccounts: readonly Row[] = [
  [
    "a user without a name, and with a password that it may not have",
    call("Auth/UserAdd", { password: "1", options: { noPassword: true } }),
  ],
  [
    "a role that is not there for a user that is not there",
    call("Auth/UserGrantRole", { user: "x", role: "y" }),
    call("Auth/UserRevokeRole", { name: "x", role: "y" }),
  ],
  [
    "no permission for a role that is not there",
    call("Auth/RoleGrantPermission", { name: "x" }),
    call("Auth/RoleRevokePermission", { role: "x", key: "a" }),
  ],
  [
    "a permission over nothing",
    call("Auth/RoleAdd", { name: "r" }),
    call("Auth/RoleGrantPermission", { name: "r", perm: { permType: 2, key: "b", rangeEnd: "a" } }),
    call("Auth/RoleGrantPermission", { name: "r", perm: { permType: 2 } }),
  ],
  [
    "a login while accounts are off",
    call("Auth/Authenticate", {}),
    call("Auth/Authenticate", { name: "x", password: "" }),
  ],
  ["accounts are switched off while they are off", call("Auth/AuthDisable"), call("Auth/AuthStatus")],
];

const caseOf = ([name, ...steps]: Row): Case => ({
  name,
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
