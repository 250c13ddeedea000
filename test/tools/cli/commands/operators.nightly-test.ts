// Operator commands: snapshot restore with a revision bump, hashkv and downgrade.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../../sdk/index.ts";
import { startLocalMember } from "../../../support/local-member.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { runInProcess } from "../run-program.ts";

async function run(...args: readonly string[]): Promise<string> {
  const { status, stdout, stderr } = await runInProcess(args);
  assert.equal(status, 0, `${args.join(" ")}: ${stderr}`);
  return stdout.toString();
}

test("a snapshot's hash matches the member's, and restore can bump the revision", async (t) => {
  const dir = tempDir(t);
  const [file, dataDir] = [join(dir, "a.db"), join(dir, "b")];
  await using member = await startLocalMember(join(dir, "a"));
  const endpoint = `--endpoints=${member.clientUrls[0]}`;
  for (const value of ["1", "2"]) await run("put", "k", value, endpoint);
  await run("snapshot", "save", file, endpoint);
  assert.match((await runInProcess(["snapshot", "save", "s3://b/a.db", endpoint])).stderr, /--backup-location/);
  assert.match((await runInProcess(["snapshot", "save", dir, endpoint])).stderr, /it is a directory/);
  const [{ HashKV }] = JSON.parse(await run("endpoint", "hashkv", "-w", "json", endpoint)) as [
    { readonly HashKV: { readonly hash: number } },
  ];
  assert.equal((JSON.parse(await run("hashkv", file, "-w", "json")) as { readonly hash: number }).hash, HashKV.hash);

  await run("snapshot", "restore", file, "--data-dir", dataDir, "--exact", "--bump-revision=1000", "--mark-compacted");
  await using restored = await startLocalMember(dataDir);
  await using client = await connect(restored.clientUrls[0] as string);
  assert.equal((await client.kv.get("k"))?.value, "2");
  assert((await client.kv.put("k", "3")).revision > 1000n);
  await assert.rejects(client.kv.get("k", { revision: 3n }), /compacted/);
});

test("downgrade validate, enable and cancel", async (t) => {
  await using member = await startLocalMember(tempDir(t));
  const downgrade = (...args: readonly string[]): Promise<string> =>
    run("downgrade", ...args, `--endpoints=${member.clientUrls[0]}`);
  assert.equal(await downgrade("validate", "3.5.0"), "Downgrade validate success, cluster version 3.6.0\n");
  assert.equal(await downgrade("enable", "3.5.0"), "Downgrade enable success, cluster version 3.6.0\n");
  assert.equal(await downgrade("cancel"), "Downgrade cancel success, cluster version 3.5.0\n");
});
