// A large revoke is acknowledged before its rows are removed. Each observer runs while the removal is stopped after the
// first key, and again when it has finished. The results must be equal.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { test } from "node:test";
import { PutRequest, RangeRequest, TxnRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { rpcMethods } from "../../../sdk/admin/raw.ts";
import { connect, op } from "../../../sdk/index.ts";
import { StateMachine } from "../../../server/core/state/state-machine.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";

const ID = 5n;
const keys = Array.from({ length: 300 }, (_, index) => `app/${String(index).padStart(3, "0")}`);
const all = { key: Buffer.from("app/"), rangeEnd: Buffer.from("app0") };
const last = Buffer.from(keys.at(-1)!);
/** An observer may wait for the removal, which therefore continues after this time. */
const maxStopMs = 300;

test("no request can tell a large revoke from an atomic one", async (t) => {
  const member = await startLocalMember(tempDir(t), undefined, ["--bcrypt-cost=4"]);
  const endpoints = member.clientUrls[0]!;
  const run = async (args: string): Promise<string> => {
    const { status, stdout, stderr } = await runInProcess([`--endpoints=${endpoints}`, ...args.split(" ")]);
    assert.equal(status, 0, stderr);
    return stdout.toString();
  };
  await using _ = { [Symbol.asyncDispose]: () => member.close() };
  for (const user of ["root", "other"]) await run(`user add ${user}:secret`);
  await run("role add other");
  await run("role grant-permission other readwrite other");
  await run("user grant-role other other");
  await run("quota set app/ --max-keys=300");
  await run("auth enable");
  await using root = await connect({ endpoints, credentials: { username: "root", password: "secret" } });
  await using other = await connect({ endpoints, credentials: { username: "other", password: "secret" } });

  let isStopped = false;
  let isRemoving = false;
  const { stepDeletion } = StateMachine.prototype;
  StateMachine.prototype.stepDeletion = function (stepRows) {
    if (isStopped && this.mvcc.stored(keys[0]!) === undefined) return undefined;
    const outcome = stepDeletion.call(this, isStopped ? 1 : stepRows);
    isRemoving = outcome === undefined;
    return outcome;
  };
  t.after(() => {
    StateMachine.prototype.stepDeletion = stepDeletion;
  });

  const { kv, lease } = rpcMethods;
  const errorOf = (call: Promise<unknown>) => call.then(() => assert.fail("the call succeeded"), String);
  const observers: Record<string, (revision: bigint) => Promise<unknown>> = {
    range: () => root.raw.call(kv.range, RangeRequest.fromPartial(all)),
    "serializable count": () =>
      root.raw.call(kv.range, RangeRequest.fromPartial({ ...all, serializable: true, countOnly: true })),
    "range before the revoke": (revision) =>
      root.raw.call(kv.range, RangeRequest.fromPartial({ ...all, revision: revision - 1n })),
    "txn compare": () => {
      const compare = [{ key: last, target: 4, targetUnion: { $case: "lease", value: ID } } as const];
      const success = [{ request: { $case: "requestPut", value: { key: last } } } as const];
      return root.raw.call(kv.txn, TxnRequest.fromPartial({ compare, success }));
    },
    "time to live": () => other.raw.call(lease.timeToLive, { ID, keys: true }),
    leases: () => other.raw.call(lease.leases, {}),
    keepalive: () => other.raw.keepAliveOnce(ID),
    "second revoke": () => errorOf(other.raw.call(lease.revoke, { ID })),
    "put with the lease": () =>
      errorOf(other.raw.call(kv.put, PutRequest.fromPartial({ key: Buffer.from("other"), lease: ID }))),
    "grant of the same ID": async () => {
      await root.raw.call(lease.grant, { ID, TTL: 600n });
      const attached = (await root.raw.call(lease.timeToLive, { ID, keys: true })).keys;
      await root.raw.call(lease.revoke, { ID });
      return attached;
    },
    "put within the quota": async () => {
      for (const key of ["app/a", "app/b"]) await root.kv.put(key, "");
      for (const key of ["app/a", "app/b"]) await root.kv.delete(key);
    },
    "quota usage": () => run("--user=root:secret quota list"),
    "watch from the revoke": async (startRevision) => {
      for await (const { events } of root.watch({ prefix: "app/" }, { startRevision })) return events;
      return assert.fail("the watch ended");
    },
    hash: () => root.maintenance.hashKv(),
    snapshot: async () => {
      const hash = createHash("sha256");
      for await (const { blob } of root.maintenance.snapshot()) hash.update(blob);
      return hash.digest("hex");
    },
  };

  for (const [name, observe] of Object.entries(observers)) {
    await root.raw.call(lease.grant, { ID, TTL: 600n });
    for (let at = 0; at < keys.length; at += 100) {
      const puts = keys.slice(at, at + 100).map((key) => op.put(key, "", { leaseId: ID }));
      await root
        .txn()
        .then(...puts)
        .commit();
    }
    isStopped = true;
    const { revision } = (await root.raw.call(lease.revoke, { ID })).header!;
    assert(isRemoving);
    const during = observe(revision);
    await Promise.race([during, sleep(maxStopMs)]).finally(() => (isStopped = false));
    await Promise.all([during, waitFor("the removal", () => !isRemoving)]);
    assert.deepEqual(await during, await observe(revision), name);
  }
});
