// The runbook in docs/migration/from-etcd.md, on a live etcd cluster with auth, leases and a running writer. Also checks
// etcd's own tools against a restored member.
import assert from "node:assert/strict";
import { once } from "node:events";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { Mutex, Registry } from "../../../recipes/index.ts";
import { connect, QuorateError } from "../../../sdk/index.ts";
import { quorate, startLocalSite } from "../../robustness/disaster/local-site.ts";
import { iterations } from "../../support/iterations.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { launch, mustRun } from "../../support/process.ts";
import { hasEtcdSeries, programPath, requires } from "../../support/requirements.ts";
import { etcdTarget } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";

const root = { username: "root", password: "secret" };
const app = { username: "app", password: "other" };

async function statusOf(path: string): Promise<{ readonly revision: number; readonly totalKey: number }> {
  const { stdout } = await runInProcess(["snapshot", "status", path, "-w", "json"]);
  return JSON.parse(stdout.toString());
}

for (const tool of (["etcdctl", "etcdctl 3.5"] as const).slice(0, iterations(1, 2))) {
  const title = `a live cluster of the etcd beside ${tool} moves to Quorate without losing a write`;
  test(title, requires("etcd", tool), async (t) => {
    const dir = dirname(programPath(tool));
    const work = tempDir(t);
    const members = await etcdTarget(join(dir, "etcd")).startCluster(3, { args: ["--bcrypt-cost=4"] });
    t.after(() => Promise.all(members.map((member) => member.dispose())));
    const endpoints = members.map(({ endpoint }) => endpoint);
    {
      await using admin = await connect(endpoints);
      for (const { username, password } of [root, app]) await admin.auth.users.add(username, password);
      await admin.auth.users.grantRole("root", "root");
      await admin.auth.roles.add("app");
      await admin.auth.roles.grantPermission("app", "readwrite", { prefix: "app/" });
      await admin.auth.roles.grantPermission("app", "readwrite", { prefix: "services/app/" });
      await admin.auth.users.grantRole("app", "app");
      await admin.auth.enable();
    }
    const client = await connect({ endpoints, credentials: app });
    t.after(() => client.close({ revokeLeases: false }));
    const { id: leaseId } = await client.lease.grant({ ttl: "1h" });
    await client.kv.put("app/cache", "leased", { leaseId });
    const lock = await new Mutex(client, "app/lock", { session: { ttl: "1h" } }).acquire();
    await new Registry(client).register({ service: "app/web", id: "a", address: "10.0.0.1:80" });
    const acknowledged: string[] = [];
    let isOver = false;
    const writing = (async () => {
      for (let count = 0; !isOver; count++) {
        try {
          await client.kv.put(`app/log/${count}`, "");
          acknowledged.push(`app/log/${count}`);
        } catch (error) {
          assert(error instanceof QuorateError && (error.retryable || error.outcome === "unknown"), String(error));
        }
        await sleep(20);
      }
    })();
    t.after(() => {
      isOver = true;
    });
    await waitFor("the writer runs", () => acknowledged.length > 5);

    // Stop the followers and then the leader, and take the database with the highest revision.
    const isLeader = await Promise.all(
      endpoints.map(async (endpoint) => {
        await using one = await connect({ endpoints: endpoint, credentials: root });
        const { leaderId, header } = await one.maintenance.status();
        return leaderId === header.memberId;
      }),
    );
    const ordered = [false, true].flatMap((wanted) => members.filter((_, index) => isLeader[index] === wanted));
    for (const member of ordered) await member.stop();
    const files = ordered.map(({ dataDir }) => join(dataDir, "member", "snap", "db"));
    const revisions = await Promise.all(files.map(async (file) => (await statusOf(file)).revision));
    const file = files[revisions.lastIndexOf(Math.max(...revisions))]!;
    const restore = (name: string, ...flags: readonly string[]) =>
      quorate("snapshot", "restore", file, "--skip-hash-check", `--data-dir=${join(work, name)}`, ...flags);

    await t.test("--exact keeps revisions, leases and locks", async () => {
      await restore("exact", "--exact");
      await using member = await startLocalMember(join(work, "exact"));
      await using moved = await connect({ endpoints: member.clientUrls, credentials: app });
      assert.equal((await moved.kv.get(lock.key))?.createRevision, lock.token);
      assert.equal((await moved.lease.timeToLive(lock.session.id))?.grantedTtlMs, 3_600_000);
      assert.equal(moved.revision, BigInt(Math.max(...revisions)));
    });

    await t.test("by default, a running client continues with new sessions", async () => {
      const { endpoint, peerUrl } = members[0]!;
      const identity = `--initial-advertise-peer-urls=${peerUrl}`;
      await restore("default", identity, "--max-session-ttl=0s");
      const followed = once(client, "storeReplaced");
      const urls = [`--listen-client-urls=${endpoint}`, `--listen-peer-urls=${peerUrl}`, "--rejoin-file=none"];
      await using _member = await startLocalMember(join(work, "default"), undefined, [identity, ...urls]);
      await followed;
      const before = acknowledged.length;
      await waitFor("the writer continues", () => acknowledged.length > before);
      isOver = true;
      await writing;
      const keys = new Set((await client.kv.list({ prefix: "app/log/" })).items.map(({ key }) => key));
      assert.deepEqual(
        acknowledged.filter((key) => !keys.has(key)),
        [],
      );
      assert.equal(lock.state, "lost");
      assert((await new Mutex(client, "app/lock").acquire()).token > lock.token);
      assert.equal((await client.kv.get("app/cache"))?.leaseId, leaseId);
      await waitFor("the registration is back", async () => (await client.kv.get("services/app/web/a")) !== undefined);
      await assert.rejects(client.kv.get("other"), { code: "PERMISSION_DENIED" });

      const created = await runInProcess(["token", "create", `--endpoints=${endpoint}`, "--user=root:secret"]);
      const token = /qrt1\.[\w.-]+/.exec(created.stdout.toString())![0];
      const second = members[1]!.peerUrl;
      await using joined = await startLocalMember(join(work, "joined"), undefined, [
        ...[`--listen-peer-urls=${second}`, `--initial-advertise-peer-urls=${second}`, "--name=m2"],
        ...[`--join=${peerUrl}`, `--token=${token}`, "--rejoin-file=none"],
      ]);
      const isPromoted = async () => (await client.cluster.list()).members.every(({ isLearner }) => !isLearner);
      await waitFor("the second member is promoted", isPromoted, 120_000, 100);
      await using viaJoined = await connect({ endpoints: joined.clientUrls, credentials: app });
      // The promotion may not have been applied on this member yet.
      const read = () =>
        viaJoined.kv.get("app/cache").then(
          (kv) => kv?.leaseId === leaseId,
          () => false,
        );
      await waitFor("the second member serves the data", read, 120_000, 100);
    });
  });
}

test(
  "a Go watcher ends with the compacted error instead of skipping events, and etcdutl reads our snapshots",
  requires("etcd", "etcdctl", "etcdutl"),
  async (t) => {
    const [etcdctl, etcdutl] = [programPath("etcdctl"), programPath("etcdutl")];
    const dir = tempDir(t);
    await using site = await startLocalSite(dir);
    await using client = await connect(site.clientOptions);
    for (const key of ["kept", "kept", "deleted"]) await client.kv.put(key, "");
    await client.kv.delete("deleted");
    await site.backUp(0n);
    const flags = [`--endpoints=${site.endpoint}`, "--user=root:secret", "--dial-timeout=30s", "--command-timeout=30s"];
    await using watcher = launch(etcdctl, [...flags, "watch", "k", "--rev=1"]);
    await client.kv.put("k", "undone");
    await watcher.waitForOutput(/undone/);
    await site.destroy();
    await site.restore(["--max-session-ttl=0s"]);
    await watcher.waitForOutput(/required revision has been compacted/);

    // This snapshot has the bumped revision, but no event at it.
    await site.backUp(0n);
    const theirs = join(dir, "theirs");
    await mustRun(etcdutl, ["snapshot", "restore", site.snapshot, `--data-dir=${theirs}`]);
    await using etcd = await etcdTarget().start({ dataDir: theirs });
    await using moved = await connect({ ...site.clientOptions, endpoints: etcd.endpoint });
    assert((await moved.kv.put("k", "")).revision > 5e12);
    assert.equal((await statusOf(site.snapshot)).totalKey, 1);
    await etcd.stop();
    // etcdutl 3.5 counts rows, and prints no version.
    if (hasEtcdSeries("3.5")) return;
    for (const path of [site.snapshot, join(theirs, "member", "snap", "db")]) {
      for (const format of ["simple", "json", "fields"]) {
        const args = ["snapshot", "status", path, "-w", format];
        assert.equal((await runInProcess(args)).stdout.toString(), (await mustRun(etcdutl, args)).stdout);
      }
    }
  },
);
