// What a default restore enforces: one bump, revoked sessions, a stopped old cluster, and clients that follow only restores.
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdirSync, readdirSync, utimesSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { describe, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { readCheckedJson } from "../../../lib/files/checked-json.ts";
import { systemDisk as disk } from "../../../lib/files/system-disk.ts";
import { silentLogger } from "../../../lib/log/logger.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { Mutex, Topic } from "../../../recipes/index.ts";
import { StoreGuard } from "../../../sdk/call/store-guard.ts";
import { connect, StoreMismatchError } from "../../../sdk/index.ts";
import { backupNameOf } from "../../../server/backup/location.ts";
import type { InternalCommand } from "../../../server/core/replica/options.ts";
import { systemUser } from "../../../server/core/state/auth/auth-command.ts";
import { scrub } from "../../../server/core/state/scrub.ts";
import {
  findListening,
  openRestoreFence,
  writeRestoreRecord,
} from "../../../server/lifecycle/bootstrap/restore-fence.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { quorate, startLocalSite } from "../../robustness/disaster/local-site.ts";
import { freePorts } from "../../support/free-ports.ts";
import { LocalCluster } from "../../support/local-cluster.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launchNode } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { startProxy } from "../../tools/proxy/support.ts";
import { finish } from "../core/state/finish.ts";
import { ManualClock } from "../transport/support/memory-link.ts";
import { emptySnapshot, openState } from "./restored.ts";

const noWait = "--max-session-ttl=0s";

describe("snapshot restore", { concurrency: true }, () => {
  test("keeps quotas, settings and lease owners, except for the settings of the old members", async (t) => {
    const dir = tempDir(t);
    await using cluster = await LocalCluster.start(1);
    const old = cluster.members[await cluster.leader()]!;
    const propose = (command: InternalCommand, user: string = systemUser) => old.replica.proposeInternal(command, user);
    const endpoints = `--endpoints=${cluster.endpoints[0]}`;
    await quorate("user", "add", "root:secret", endpoints);
    await quorate("user", "add", "app:secret", endpoints);
    await quorate("quota", "set", "app/", "--max-keys=1", endpoints);
    await propose({ kind: "quota-set", prefix: "", maxKeys: 0, maxBytes: 1000 });
    await quorate("rate-limit", "set", "app", "--requests-per-second=5", endpoints);
    for (const name of ["certificate/issued/1", "membership/size", "join-token/a", "backup/last", "pki/initialized"])
      await propose({ kind: "setting", name, value: "1" });
    await propose({ kind: "lease-grant", id: 1n, ttlSeconds: 60 });
    await quorate("put", "app/kept", "1", endpoints);
    await quorate("put", "session", "1", "--lease=1", endpoints);
    await quorate("auth", "enable", endpoints);
    await propose({ kind: "lease-grant", id: 2n, ttlSeconds: 600 }, "app");
    const [path, dataDir] = [join(dir, "snapshot.db"), join(dir, "new")];
    await quorate("snapshot", "save", path, endpoints, "--user=root:secret");
    await quorate("snapshot", "restore", path, `--data-dir=${dataDir}`, "--skip-old-cluster-check");

    const { quotas, settings, leases, featureVersion } = openState(t, dataDir);
    assert.deepEqual(
      quotas.list().map((quota) => [quota.prefix, quota.maxKeys, quota.maxBytes, quota.keys, quota.countFrom]),
      [
        ["", 0, 1000, 1, undefined],
        ["app/", 1, 0, 1, undefined],
      ],
    );
    assert.deepEqual(Object.fromEntries(settings.list("")), {
      "certificate/issued/1": "1",
      "rate-limit/app": old.replica.machine.settings.get("rate-limit/app"),
    });
    assert.deepEqual([leases.get(2n)?.owner, featureVersion], ["app", old.replica.machine.featureVersion]);
  });

  test("revokes sessions with their keys, keeps other leases, and waits for the longest lock", async (t) => {
    const dir = tempDir(t);
    await using site = await startLocalSite(dir);
    await using client = await connect(site.clientOptions);
    for (const [key, ttl, id] of [
      ["session", "60s", 1n],
      ["cache/2", "61s", 2n],
    ] as const)
      await client.kv.put(key, "", { leaseId: (await client.lease.grant({ ttl, id })).id });
    await site.backUp(0n);
    let count = 0;
    const restore = async (...flags: readonly string[]) => {
      const dataDir = join(dir, `copy-${count++}`);
      const text = await quorate("snapshot", "restore", site.snapshot, `--data-dir=${dataDir}`, ...flags);
      const { leases, mvcc } = openState(t, dataDir);
      finish((budget) => scrub(mvcc, budget));
      const keys = ["session", "cache/2"].filter((key) => mvcc.current(key) !== undefined);
      return { text, keys, leaseCount: leases.size, revisions: [mvcc.currentRevision, mvcc.compactRevision] };
    };
    const skip = "--skip-old-cluster-check";
    const bumped = await restore(skip);
    assert.deepEqual([bumped.keys, bumped.leaseCount], [["cache/2"], 1]);
    assert(bumped.revisions[0]! > 5e12 && bumped.revisions[0] === bumped.revisions[1]);
    assert.match(bumped.text, /1 revoked as sessions.*1 kept.*waits 67 s/s);
    assert.deepEqual((await restore(skip, "--bump-revision=10", "--mark-compacted")).revisions, [13, 13]);
    for (const flag of ["--exact", "--bump-revision=0", "--mark-compacted=false"]) {
      const { keys, revisions, text } = await restore(flag);
      assert.deepEqual(
        [keys, revisions],
        [
          ["session", "cache/2"],
          [3, -1],
        ],
      );
      assert.doesNotMatch(text, /waits/);
    }

    // The session is idle in the snapshot, but its history shows that it takes locks.
    await (await new Mutex(client, "lock", { session: { ttl: "100s" } }).acquire()).release();
    await site.backUp(0n);
    assert.match((await restore(skip)).text, /2 revoked as sessions.*1 kept.*waits 111 s/s);
  });

  test("keeps the messages of a topic, and does not wait for them", async (t) => {
    await using source = await startTestServer();
    await using client = await connect(source.endpoint);
    const topic = new Topic(client, "topics/prices", { retention: "24h" });
    await using reader = topic.read({ name: "index" });
    await reader.ready;
    await topic.publish("unread");
    const [file, dataDir] = [join(tempDir(t), "backup.db"), join(tempDir(t), "data")];
    await quorate("snapshot", "save", file, `--endpoints=${source.endpoint}`);
    const restore = (...flags: string[]) => quorate("snapshot", "restore", file, "--skip-old-cluster-check", ...flags);
    assert.match(await restore(`--data-dir=${dataDir}`), /0 revoked as sessions.* 1 kept.*waits 67 s/s);

    const atOnce = `${dataDir}-at-once`;
    await restore(`--data-dir=${atOnce}`, "--max-session-ttl=0");
    await using member = await startLocalMember(atOnce);
    await using restored = await connect(member.clientUrls[0]!);
    await using resumed = new Topic(restored, "topics/prices").read({ name: "index" });
    assert.equal((await resumed.next()).value?.value, "unread");
  });

  test("lists the users that it brings back, whether or not auth is enabled", async (t) => {
    const dir = tempDir(t);
    await using site = await startLocalSite(dir);
    await using client = await connect(site.clientOptions);
    await client.auth.users.add("former\nemployee", "secret");
    const restore = async (name: string, flag: string): Promise<string> => {
      await site.backUp(0n);
      return quorate("snapshot", "restore", site.snapshot, `--data-dir=${join(dir, name)}`, flag);
    };
    const users = /:\n {2}"former\\nemployee" \(roles: none\)\n {2}root \(roles: root\)\n/.source;
    assert.match(await restore("a", "--skip-old-cluster-check"), new RegExp(`Authentication is enabled.*${users}`));
    await client.auth.disable();
    assert.match(await restore("b", "--exact"), new RegExp(`Authentication is disabled.*${users}`));
  });

  test("gives several members one bump, and different cluster IDs if they disagree", async (t) => {
    const dir = tempDir(t);
    const snapshot = join(dir, "snapshot.db");
    writeFileSync(snapshot, emptySnapshot());
    let count = 0;
    const restore = async (name: "a" | "b", ...flags: readonly string[]) => {
      const dataDir = join(dir, `member-${count++}`);
      const { status, stderr } = await runInProcess([
        ...["snapshot", "restore", snapshot, `--data-dir=${dataDir}`, `--name=${name}`, ...flags],
        ...["--initial-cluster=a=http://a:2380,b=http://b:2380", `--initial-advertise-peer-urls=http://${name}:2380`],
      ]);
      const identity = status === 0 ? readCheckedJson(disk, join(dataDir, "member", "identity.json")) : {};
      return { stderr, clusterId: (identity as { clusterId?: string }).clusterId };
    };
    const rejected = await restore("a");
    assert.equal(rejected.clusterId, undefined);
    assert(!readdirSync(dir).includes("member-0"));
    const flags = /--bump-revision=\d+ --mark-compacted/.exec(rejected.stderr)![0].split(" ");
    const { clusterId } = await restore("a", ...flags);
    assert.equal((await restore("b", ...flags)).clusterId, clusterId);
    for (const other of [
      ["--bump-revision=5", "--mark-compacted"],
      [...flags, noWait],
      [...flags, "--exact"],
    ]) {
      const result = await restore("b", ...other);
      assert(result.clusterId !== undefined && result.clusterId !== clusterId, result.stderr);
    }
  });

  test("takes the latest backup of a directory, unless another one may be the right one", async (t) => {
    const dir = tempDir(t);
    const backups = join(dir, "backups");
    mkdirSync(backups);
    const add = (createdAtMs: number, revision: number, identity = 1n): string => {
      const path = join(backups, backupNameOf({ clusterId: 1n, identity, createdAtMs, revision }));
      writeFileSync(path, emptySnapshot());
      return path;
    };
    let count = 0;
    const restore = async (): Promise<string> =>
      (await runInProcess(["snapshot", "restore", backups, "--exact", `--data-dir=${join(dir, `${count++}`)}`])).stderr;
    assert.match(await restore(), /failed to choose a backup: there is none in/);
    add(1000, 9);
    const latest = add(2000, 10);
    assert((await restore()).includes(`Restored ${latest} `));
    writeFileSync(join(backups, "README.txt"), "not a snapshot");
    for (const name of ["manual.db", "before-upgrade"]) {
      writeFileSync(join(backups, name), emptySnapshot());
      assert.match(await restore(), new RegExp(`/${name} was written after the latest scheduled backup`));
      assert((await runInProcess(["snapshot", "list", backups])).stderr.includes(name));
      utimesSync(join(backups, name), 1, 1);
    }
    add(3000, 1);
    assert.match(await restore(), /-r1\.db, has a lower revision than .*-r10\.db/);
    const other = add(4000, 20, 2n);
    assert.match(
      await restore(),
      new RegExp(`holds backups of 2 clusters.*Identity 0+2: the latest of 1 is ${other}`, "s"),
    );
  });

  test("prints a start command with the member's URLs, and with init for https", async (t) => {
    const dir = tempDir(t);
    const file = join(dir, "snapshot.db");
    writeFileSync(file, emptySnapshot());
    const restore = async (name: string, url: string): Promise<string> => {
      const flags = [`--name=${name}`, `--data-dir=${join(dir, name)}`, `--initial-advertise-peer-urls=${url}`];
      return (await runInProcess(["snapshot", "restore", file, "--exact", ...flags])).stderr;
    };
    assert.match(
      await restore("a", "http://10.0.0.1:2380"),
      / --name a .* --listen-peer-urls http:\/\/10.0.0.1:2380 .* --advertise-client-urls http:\/\/10.0.0.1:2379/,
    );
    assert.match(await restore("b", "https://10.0.0.1:2380"), /b\.pki\/ca.* init --name b .*https:\/\/10/s);
  });

  test("the member does not start while the old cluster runs, and checks only until it has served", async (t) => {
    const dir = tempDir(t);
    await using site = await startLocalSite(dir);
    await site.backUp(0n);
    const dataDir = join(dir, "restored");
    const running = new RegExp(`is still running at ${site.peerUrl}\\.`);
    assert.match(await quorate("snapshot", "restore", site.snapshot, `--data-dir=${dataDir}`, noWait), running);
    await assert.rejects(startLocalMember(dataDir), { name: "StartError", message: running });
    await site.destroy();
    await (await startLocalMember(dataDir)).close();
    // A member that joins may have an old address.
    await site.start();
    await (await startLocalMember(dataDir)).close();
  });

  for (const [what, flags, isOwn] of [
    ["an unrelated cluster that had the same cluster ID", [noWait], false],
    ["an exact restore", ["--exact", "--bump-revision=1000", "--mark-compacted"], true],
  ] as const) {
    test(`a client rejects ${what}`, async (t) => {
      await using site = await startLocalSite(tempDir(t));
      await site.backUp(0n);
      if (!isOwn) {
        await site.destroy();
        await site.start();
      }
      await using client = await connect({
        ...site.clientOptions,
        logger: { ...console, warn() {}, info() {}, debug() {} },
      });
      for (const value of ["1", "2", "3"]) await client.kv.put("k", value);
      await site.destroy();
      await site.restore(flags);
      await waitFor("the client is lost", () => client.state === "rejected");
      await assert.rejects(client.kv.put("k", "4"), { code: "CLUSTER_MISMATCH", outcome: "notApplied" });
    });
  }

  test("clients follow one restored member of three, and one behind a proxy that stays connected", async (t) => {
    await using site = await startLocalSite(tempDir(t));
    const endpoints = [site.endpoint, "http://127.0.0.1:1", "http://127.0.0.1:2"];
    await using direct = await connect({ ...site.clientOptions, endpoints });
    const followed = once(direct, "storeReplaced");
    const proxy = await startProxy(t, site.endpoint);
    await using client = await connect({ ...site.clientOptions, endpoints: proxy.url });
    const statuses: string[] = [];
    client.on("state", (status) => statuses.push(status));
    await site.backUp(0n);
    await client.kv.put("k", "undone");
    await site.destroy();
    await site.restore([noWait]);
    await waitFor("a read succeeds", () =>
      client.kv.get("k").then(
        (kv) => kv === undefined,
        () => false,
      ),
    );
    assert(!statuses.includes("rejected"), statuses.join());
    await followed;
  });
});

test("a restore is followed only if it is ahead of every revision that the client has seen", () => {
  const guard = new StoreGuard();
  const header = { clusterId: 1n, memberId: 1n, revision: 100n, raftTerm: 1n };
  guard.checkLineage({ header, lineageId: 7 }, "a", { mayAdopt: true });
  guard.see(100n);
  const isRestore = (revision: bigint) =>
    guard.isRestore(new StoreMismatchError("CLUSTER_MISMATCH", "", { clusterId: 2n, revision, lineageId: 7 }));
  assert.deepEqual([99n, 100n, 101n].map(isRestore), [false, false, true]);
});

test("the fence waits for the whole period, and again after an interrupted start", async (t) => {
  const [dir, clock] = [tempDir(t), new VirtualClock()];
  await writeRestoreRecord(disk, dir, { lineageId: 7, oldPeerUrls: [], waitMs: 67_000 });
  let close = (): void => undefined;
  const open = () => openRestoreFence({ disk, dir, clock, logger: silentLogger, onOpened: (given) => (close = given) });
  const interrupted = assert.rejects((await open())!.wait(), { name: "AbortError" });
  await clock.advance(60_000);
  close();
  await interrupted;
  const fence = (await open())!;
  let isOver = false;
  void fence.wait().then(() => (isOver = true));
  await clock.advance(66_999);
  assert.equal(isOver, false);
  await clock.advance(1);
  assert.equal(isOver, true);
  await fence.finish();
  assert.equal(await open(), undefined);
});

test("a port forwarder without a backend is not a running member", async (t) => {
  const server = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  // Without a timer, only the closed connection can end the check.
  const clock = { ...systemClock, setTimer: () => ({ cancel: () => undefined }) };
  assert.deepEqual(await findListening([url, "http://127.0.0.1:1", "not a URL"], clock), []);
});

test("a member that takes seconds to accept a connection is running", async (t) => {
  const server = createServer((socket) => socket.resume()).listen(0, "127.0.0.1");
  t.after(() => server.close());
  await once(server, "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const clock = new ManualClock();
  const check = findListening([url], clock);
  // The event loop does not run meanwhile, so the socket is still connecting, as after two lost SYNs on a slow link.
  clock.advance(3600);
  await Promise.race([check, once(server, "connection")]);
  await nextTurn();
  await nextTurn();
  clock.advance(60_000);
  assert.deepEqual(await check, [url]);
});

test("doctor reports a restored member that waits as starting, also if it has a new peer URL", async (t) => {
  const dir = tempDir(t);
  const [snapshot, dataDir] = [join(dir, "snapshot.db"), `--data-dir=${join(dir, "data")}`];
  writeFileSync(snapshot, emptySnapshot());
  await quorate("snapshot", "restore", snapshot, dataDir, "--max-session-ttl=1h");
  const [clientUrl, peerUrl] = (await freePorts(2)).map((port) => `http://127.0.0.1:${port}`);
  await using member = launchNode([
    quorateProgram,
    dataDir,
    `--listen-client-urls=${clientUrl}`,
    `--advertise-client-urls=${clientUrl}`,
    `--listen-peer-urls=${peerUrl}`,
    "--initial-advertise-peer-urls=http://192.0.2.1:2380",
  ]);
  await member.waitForOutput("waiting for the sessions");
  // A probe that times out on a busy machine has another finding.
  await waitFor("doctor reports that the member is starting", async () => {
    const flags = [`--endpoints=${clientUrl}`, "--dial-timeout=2s", "--command-timeout=2s"];
    const report = (await runInProcess(["doctor", ...flags])).stdout.toString();
    assert.doesNotMatch(report, /quorum\.moved/);
    return report.includes("member.starting");
  });
});
