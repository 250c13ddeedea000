// Repairs of members in this process, on real LMDB and sockets, and the files that a repair relies on.
import assert from "node:assert/strict";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { type StructuredLogger, silentLogger } from "../../../lib/log/logger.ts";
import { createRandom } from "../../../lib/seeded-random.ts";
import { connect } from "../../../sdk/index.ts";
import {
  removeSetAside,
  requestSetAside,
  resumeSetAside,
  setAside,
} from "../../../server/lifecycle/datadir/set-aside.ts";
import { type OpenMember, startMember } from "../../../server/server.ts";
import { MemoryDisk } from "../../../server/testing/memory-disk.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { type MemberSpec, memberFlags, planMembers } from "../../support/members.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";

async function start(spec: MemberSpec, logger: StructuredLogger, hasInitialFlags = true): Promise<OpenMember> {
  const flags = [...memberFlags(spec), "--heartbeat-interval=30", "--election-timeout=300", "--rejoin-file=none"];
  const resolved = await resolveConfig(
    flags.filter((flag) => hasInitialFlags || !flag.startsWith("--initial-")),
    {},
  );
  assert(resolved.kind === "config");
  const onFailed = (error: unknown): never => assert.fail(error as Error);
  return (await startMember(resolved.config.member, { logger, onFailed })) as OpenMember;
}

const loggerTo = (messages: string[]): StructuredLogger => ({
  log: (_level, message) => void messages.push(message),
  child: () => loggerTo(messages),
});

function damageValue(dataDir: string): void {
  const path = join(dataDir, "member", "store", "gen-1", "data.mdb");
  writeFileSync(path, readFileSync(path, "latin1").replaceAll("never read", "never reed"), "latin1");
}

function markCrashes(dataDir: string, count: number): void {
  for (let run = 1; run <= count; run++) writeFileSync(join(dataDir, "member", `run-${run}`), "");
}

test("a member whose writes diverge replaces itself without a restart or an alarm", async (t) => {
  const specs = await planMembers(tempDir(t), 3);
  const messages: string[] = [];
  const members = await Promise.all(specs.map((spec) => start(spec, loggerTo(messages))));
  t.after(() => Promise.all(members.map((member) => member.close())));
  // A restart ignores these flags, so a repair must not need them.
  await members[0]!.close();
  members[0] = await start(specs[0], loggerTo(messages), false);
  // The quarantine must hold even if its file cannot be written.
  mkdirSync(join(specs[0].dataDir, "member", "quarantine.json.tmp"));
  const [victim, other] = members as [OpenMember, OpenMember];
  const { memberId } = victim;
  await using client = await connect({ endpoints: [specs[1]!.clientUrl] });
  await client.kv.put("key", "first");
  await waitFor("the member has a credential", () => {
    const { settings, mvcc } = victim.replica.machine;
    return settings.list("membership/credential/").length === 3 && mvcc.current("key") !== undefined;
  });
  // No checksum shows this, but the next put creates the key on this member and changes it on the others.
  victim.replica.machine.mvcc.backend.remove("current", "key");
  await client.kv.put("key", "second");
  await waitFor(
    "the repair is complete",
    () => messages.some((message) => message.startsWith("deleted the data")),
    60_000,
  );
  await waitFor("the member has started", () => victim.memberId !== memberId);
  assert.equal(other.replica.machine.members.get(memberId), undefined);
  assert.equal(victim.replica.machine.mvcc.current("key")?.version, 2);
  assert(!messages.includes("alarm raised"));
  assert(!existsSync(join(specs[0].dataDir, "member", "previous")));
  const metrics = await (await fetch(`${specs[1]!.clientUrl}/metrics`)).text();
  assert.match(metrics, /^quorate_member_repair_timestamp_seconds\{member="m1"\} 1\d{9}/m);
});

test("a member that finds corruption before it serves is repaired by the same start", async (t) => {
  const specs = await planMembers(tempDir(t), 3);
  const members = await Promise.all(specs.map((spec) => start(spec, silentLogger)));
  t.after(() => Promise.all(members.map((member) => member.close())));
  const { memberId, replica } = members[0]!;
  await using client = await connect({ endpoints: [specs[0].clientUrl] });
  await client.kv.put("key", "a value that is never read");
  await client.close();
  await waitFor(
    "the member has a credential",
    () => replica.machine.settings.list("membership/credential/").length === 3,
  );
  await members[0]!.close();
  damageValue(specs[0].dataDir);
  markCrashes(specs[0].dataDir, 3);
  members[0] = await start(specs[0], silentLogger);
  assert.notEqual(members[0].memberId, memberId);
  assert.equal(await members[0].replica.maintenance.scrubber.run(), true);
});

for (const operation of ["read", "watch"] as const) {
  test(`a ${operation} that meets a corrupt row succeeds on another member`, async (t) => {
    const specs = await planMembers(tempDir(t), 3);
    const members = await Promise.all(specs.map((spec) => start(spec, silentLogger)));
    t.after(() => Promise.all(members.map((member) => member.close())));
    const value = "a value that is never read";
    {
      await using writer = await connect({ endpoints: [specs[0].clientUrl] });
      await writer.kv.put("key", value);
    }
    const { settings } = members[0]!.replica.machine;
    await waitFor("the member has a credential", () => settings.list("membership/credential/").length === 3);
    await members[0]!.close();
    damageValue(specs[0].dataDir);
    const messages: string[] = [];
    members[0] = await start(specs[0], loggerTo(messages));
    const metrics = async () => (await fetch(`${specs[0].clientUrl}/metrics`)).text();
    await waitFor(
      "the member has two peers",
      async () => (await metrics()).match(/^etcd_network_active_peers.* 1$/gm)?.length === 2,
    );
    await using client = await connect({ endpoints: [specs[0].clientUrl] });
    await waitFor("the client knows the others", () => client.inspect().fallbacks.length === 2);
    if (operation === "read") assert.equal((await client.kv.get("key"))?.value, value);
    else {
      await using watch = client.watch("key", { startRevision: 1n });
      const { value: batch } = await watch[Symbol.asyncIterator]().next();
      assert.deepEqual(
        batch?.events.map((event) => event.type === "put" && event.kv.value),
        [value],
      );
    }
    assert(messages.includes("found a corrupt record in the store"));
  });
}

test("a member verifies its store before it serves only after three crashes in a row", async (t) => {
  const dataDir = tempDir(t);
  const member = await startLocalMember(dataDir, undefined, [], silentLogger);
  await using client = await connect({ endpoints: [...member.clientUrls] });
  await client.kv.put("key", "a value that is never read");
  await client.close();
  await member.close();
  damageValue(dataDir);
  for (const crashes of [2, 3]) {
    markCrashes(dataDir, crashes);
    const messages: string[] = [];
    await using _ = await startLocalMember(dataDir, undefined, [], loggerTo(messages));
    assert.equal(messages.includes("found a corrupt record in the store"), crashes === 3);
  }
  assert(!existsSync(join(dataDir, "member", "run-1")), "a shutdown resets the count");
});

test("a power loss at any step of setting data aside loses no file, and leaves all or none in place", async () => {
  const data = ["/m/identity.json", "/m/quarantine.json", "/m/store/data.mdb", "/w/000000000001.log", "/w/owner.json"];
  const kept = ["/m/rejoin.json", "/m/holder/lock.mdb", "/w/previous/unrelated"];
  const pristine = new MemoryDisk({ random: createRandom(1) });
  for (const path of [...data, ...kept]) {
    pristine.makeDir(join(path, ".."));
    await pristine.open(path, "create").close();
  }
  const has = (disk: MemoryDisk, path: string): boolean => {
    const names = path.split("/").slice(1);
    return names.every((name, depth) => disk.list(`/${names.slice(0, depth).join("/")}`).includes(name));
  };
  const asideOf = (path: string): string =>
    path.replace(/^\/m/, "$&/previous").replace(/^\/w/, "$&/quorate-previous-wal");
  for (let seed = 0; seed < 100; seed++) {
    let operations = seed % 10;
    const random = createRandom(seed);
    const schedule = (_: unknown, complete: () => void): void => void (operations-- > 0 && queueMicrotask(complete));
    const before = pristine.copy({ random, schedule });
    await Promise.race([setAside({ disk: before, dir: "/m", walDir: "/w" }), new Promise(setImmediate)]);
    const dirs = { disk: before.crash({ random }), dir: "/m", walDir: "/w" };
    await resumeSetAside(dirs);
    const isMoved = !has(dirs.disk, data[0]!);
    assert(isMoved || seed % 10 < 2, "the marker is durable after two operations");
    for (const path of data)
      assert.deepEqual([has(dirs.disk, path), has(dirs.disk, asideOf(path))], [!isMoved, isMoved], path);
    if (isMoved) {
      // The replacement moves before its promotion, and loses power while it deletes its own data.
      const learnerData = ["/m/identity.json", "/w/000000000002.log"];
      for (const path of learnerData) await dirs.disk.open(path, "create").close();
      await requestSetAside(dirs, true);
      operations = Math.floor(seed / 10);
      const learner = dirs.disk.copy({ random, schedule });
      await Promise.race([resumeSetAside({ ...dirs, disk: learner }), new Promise(setImmediate)]);
      dirs.disk = learner.crash({ random });
      await resumeSetAside(dirs);
      for (const path of learnerData) assert(!has(dirs.disk, path), path);
      for (const path of data) assert(has(dirs.disk, asideOf(path)), path);
      assert(!has(dirs.disk, asideOf(learnerData[1]!)));
    }
    assert.equal(await removeSetAside(dirs), isMoved);
    for (const path of kept) assert(has(dirs.disk, path), path);
  }
});
