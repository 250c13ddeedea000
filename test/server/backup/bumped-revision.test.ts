// A snapshot that is saved right after a revision bump, before any write, still tells its revision.
import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { quorate } from "../../robustness/disaster/local-site.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { programPath, requires } from "../../support/requirements.ts";
import { etcdTarget } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { run } from "./move.ts";

/** Starts a member, and returns a snapshot with what the member reported. */
async function saveFrom(t: TestContext, dataDir: string, flags: readonly string[] = [], keys: readonly string[] = []) {
  await using member = await startLocalMember(dataDir, undefined, flags);
  await using client = await connect({ endpoints: [...member.clientUrls], requestTimeout: "60s" });
  for (const key of keys) await client.kv.put(key, "value");
  const path = join(tempDir(t), "snapshot.db");
  await quorate("snapshot", "save", path, `--endpoints=${member.clientUrls}`);
  const { hash, header } = await client.maintenance.hashKv();
  return { path, hash, revision: Number(header.revision) };
}

const bumps: { readonly [name: string]: (t: TestContext) => ReturnType<typeof saveFrom> } = {
  async "a restore"(t) {
    const [{ path }, dataDir] = [await saveFrom(t, tempDir(t), [], ["a", "b"]), join(tempDir(t), "data")];
    await quorate(
      "snapshot",
      "restore",
      path,
      `--data-dir=${dataDir}`,
      "--max-session-ttl=0",
      "--skip-old-cluster-check",
    );
    return saveFrom(t, dataDir);
  },
  async "--force-new-cluster"(t) {
    const dataDir = tempDir(t);
    await saveFrom(t, dataDir, [], ["a", "b"]);
    return saveFrom(t, dataDir, ["--force-new-cluster", "--max-session-ttl=0"]);
  },
};

for (const [name, bump] of Object.entries(bumps)) {
  test(`after ${name}, a snapshot has the real revision, and no further key`, async (t) => {
    const { path, revision, hash } = await bump(t);
    assert(revision > 1e12);
    const read = async (...words: string[]) =>
      JSON.parse(`${(await runInProcess([...words, path, "-w", "json"])).stdout}`);
    const status = await read("snapshot", "status");
    assert.deepEqual([status.revision, status.totalKey], [revision, 2]);
    assert.equal((await read("hashkv")).hash, hash);
    const dataDir = join(tempDir(t), "copy");
    await quorate("snapshot", "restore", path, `--data-dir=${dataDir}`, "--exact");
    const copy = await saveFrom(t, dataDir);
    assert.deepEqual([copy.revision, copy.hash], [revision, hash]);
  });

  test(`after ${name}, etcdutl reports the real revision, and bumps it`, requires("etcd", "etcdutl"), async (t) => {
    const { path, revision } = await bump(t);
    const snapshot = (...args: string[]) => run([programPath("etcdutl"), "snapshot", ...args, path]);
    const status = JSON.parse(await snapshot("status", "-w", "json"));
    assert.deepEqual([status.revision, status.totalKey], [revision, 2]);
    for (const amount of [0, 1000]) {
      const dataDir = join(tempDir(t), "etcd");
      const flags = amount === 0 ? [] : [`--bump-revision=${amount}`, "--mark-compacted"];
      await snapshot("restore", `--data-dir=${dataDir}`, ...flags);
      await using etcd = await etcdTarget().start({ dataDir });
      await using client = await connect({ endpoints: etcd.endpoint, requestTimeout: "60s" });
      const written = (await client.kv.put("c", "value")).revision;
      assert.equal(Number(written), revision + amount + 1);
      await client.kv.compact(written);
      const { stdout } = await runInProcess(["get", "", "--prefix", "--keys-only", `--endpoints=${etcd.endpoint}`]);
      assert.equal(stdout.toString(), "a\n\nb\n\nc\n\n");
    }
  });
}
