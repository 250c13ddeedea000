// A data directory and a snapshot that the oldest supported build wrote are readable with this server and this SDK.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { z } from "zod";
import { loadConfig, Queue, releaseSource } from "../../../recipes/index.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { runInProcess } from "../../e2e/cli/run-program.ts";
import { identityFlags, type MemberSpec, planMembers } from "../../support/members.ts";
import { mustRun } from "../../support/process.ts";
import { createMember } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { transpileCommit } from "./old-build.ts";

const oldestCommit = "cdddb7be";

const root = { username: "root", password: "root secret" };
const app = { username: "app", password: "app secret" };
const keyLayouts = ["prefix", "go"] as const;
const args = ["--bcrypt-cost=4"];

/** What a reader has to know about the data. */
interface Written {
  readonly encryptionKey: string;
  readonly firstRevision: bigint;
}

/** Uses the old SDK, which has no types here. Its calls must not follow changes to the current API. */
async function writeWithOldSdk(buildDir: string, endpoints: string): Promise<Written> {
  const old = await import(pathToFileURL(join(buildDir, "dist", "recipes", "everything.js")).href);
  {
    await using setup = await old.connect({ endpoints });
    await setup.auth.roles.add("app");
    await setup.auth.roles.grantPermission("app", "readwrite", { prefix: "app/" });
    await setup.auth.roles.grantPermission("app", "readwrite", { prefix: "__app/" });
    for (const { username, password } of [root, app]) {
      await setup.auth.users.add(username, password);
      await setup.auth.users.grantRole(username, username);
    }
    await setup.auth.enable();
  }
  await using client = await old.connect({ endpoints, credentials: app });
  const { revision: firstRevision } = await client.kv.put("app/key", "first");
  await client.kv.put("app/key", "second");

  const encryptionKey = old.generateConfigKey();
  const releases = new old.ConfigReleases(client, "app/config", { keys: encryptionKey });
  await releases.publish({ port: 1, password: "first secret" }, { secrets: ["password"] });
  await releases.publish({ port: 2, password: "second secret" });

  for (const keyLayout of keyLayouts) {
    await using queue = new old.Queue(client, `app/${keyLayout}`, { keyLayout, maxAttempts: 1 });
    await queue.add("dead");
    await (await queue.take()).fail("no such user");
    await queue.add("waiting");
    await queue.add("waiting with an ID", { id: "waiting" });
    await queue.add("due", { delay: 1 });
    await queue.add("delayed", { id: "delayed", delay: "24h" });
  }
  return { encryptionKey, firstRevision };
}

async function checkQueue(client: Client, keyLayout: (typeof keyLayouts)[number]): Promise<void> {
  const queue = new Queue(client, `app/${keyLayout}`, { keyLayout });
  assert.deepEqual(await queue.inspect(), { ready: 2, delayed: 2, claimed: 0, deadLetters: 1 });
  const [letter] = await queue.deadLetters.list();
  assert.deepEqual([letter?.value, letter?.reason], ["dead", "no such user"]);
  assert.equal((await queue.add("again", { id: "waiting" })).isDuplicate, true);
  assert.equal(await queue.cancel("delayed"), "canceled");
  assert.equal(await queue.deadLetters.retry(letter!.id), true);
  for (const expected of ["dead", "waiting", "waiting with an ID", "due"]) {
    const item = await queue.take({ timeout: "30s" });
    assert.equal(item.value, expected);
    await item.done();
  }
  assert.deepEqual(await queue.inspect(), { ready: 0, delayed: 0, claimed: 0, deadLetters: 0 });
}

async function checkData(client: Client, { encryptionKey }: Written): Promise<void> {
  const kv = await client.kv.get("app/key");
  assert.deepEqual([kv?.value, kv?.version], ["second", 2n]);
  await assert.rejects(client.kv.get("other/key"), { code: "PERMISSION_DENIED" });

  const { items } = await client.kv.list({ prefix: "app/config/" });
  assert(items.length > 0 && items.every(({ value }) => !value.includes("second secret")), "the secret is encrypted");
  await using config = await loadConfig({
    schema: z.object({ port: z.number(), password: z.string() }),
    sources: [releaseSource(client, "app/config", { encryptionKeys: [encryptionKey] })],
  });
  assert.deepEqual(config.current, { port: 2, password: "second secret" });

  for (const keyLayout of keyLayouts) await checkQueue(client, keyLayout);
}

/** Without `--exact`, the member would wait for a minute for the sessions of the old cluster. */
async function restore(snapshot: string, spec: MemberSpec): Promise<void> {
  const { status, stderr } = await runInProcess(["snapshot", "restore", snapshot, "--exact", ...identityFlags(spec)]);
  assert.equal(status, 0, stderr);
}

test(`the keys, users, releases and queues of ${oldestCommit} stay readable`, async (t) => {
  const buildDir = tempDir(t);
  const program = transpileCommit(oldestCommit, buildDir);
  const snapshot = join(tempDir(t), "snapshot.db");
  const [spec] = await planMembers(tempDir(t), 1);

  await using oldMember = createMember(spec, { program, args });
  await oldMember.start();
  const written = await writeWithOldSdk(buildDir, spec.clientUrl);
  const login = [`--endpoints=${spec.clientUrl}`, `--user=${root.username}:${root.password}`];
  await mustRun(process.execPath, [program, ...login, "--dial-timeout=20s", "snapshot", "save", snapshot]);
  {
    // After the snapshot has flushed the store, this write is only in the WAL.
    await using client = await connect({ endpoints: spec.clientUrl, credentials: app });
    await client.kv.put("app/last", "in the WAL");
  }
  await oldMember.kill();

  await t.test("in its data directory", async () => {
    await using member = createMember(spec, { args });
    await member.start();
    await using client = await connect({ endpoints: spec.clientUrl, credentials: app });
    assert.equal((await client.kv.get("app/last"))?.value, "in the WAL");
    assert.equal((await client.kv.get("app/key", { revision: written.firstRevision }))?.value, "first");
    await checkData(client, written);
  });

  await t.test("in its snapshot", async (t) => {
    const [restored] = await planMembers(tempDir(t), 1);
    await restore(snapshot, restored);
    await using member = createMember(restored, { args });
    await member.start();
    await using client = await connect({ endpoints: restored.clientUrl, credentials: app });
    await checkData(client, written);
  });
});
