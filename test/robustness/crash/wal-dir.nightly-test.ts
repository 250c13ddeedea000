// Tests `--wal-dir`. A missing WAL, or that of another member, must be rejected.
import assert from "node:assert/strict";
import { mkdirSync, readdirSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { copyOf, startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { openWire } from "../../support/wire.ts";

const bytes = (text: string): Uint8Array => Buffer.from(text);

/** Starts a member, optionally with a separate WAL directory, and runs a callback against it. */
async function run(
  dataDir: string,
  walDir: string | undefined,
  body: (wire: ReturnType<typeof openWire>) => Promise<void> = async () => undefined,
): Promise<void> {
  const member = await startLocalMember(dataDir, undefined, walDir === undefined ? [] : ["--wal-dir", walDir]);
  const wire = openWire(member.clientUrls[0] as string);
  try {
    await body(wire);
  } finally {
    wire.close();
    await member.close();
  }
}

const put = (key: string) => async (wire: ReturnType<typeof openWire>) => {
  await wire.kv.put({ key: bytes(key), value: bytes("v") });
};
const has = (key: string) => async (wire: ReturnType<typeof openWire>) => {
  assert.equal((await wire.kv.range({ key: bytes(key) })).kvs.length, 1);
};

test("a separate WAL directory survives a crash, and a foreign one is rejected", async (t) => {
  const folder = tempDir(t);
  const at = (name: string): string => join(folder, name);
  const isRefused = (dataDir: string, walDir: string | undefined, message: RegExp): Promise<void> =>
    assert.rejects(run(dataDir, walDir), message);

  await run(at("a"), at("a-log"), async (wire) => {
    await put("a")(wire);
    assert(!readdirSync(join(at("a"), "member")).includes("log"), "nothing of it is in the data directory");
    // Simulate a crash: the writes are in the WAL but not in the store.
    copyOf(at("a"), at("crashed"));
    copyOf(at("a-log"), at("crashed-log"));
    await isRefused(at("b"), at("a-log"), /in use by this process/);
  });
  await run(at("crashed"), at("crashed-log"), has("a"));
  await run(at("b"), at("b-log"), put("b"));

  await isRefused(at("a"), at("b-log"), /does not belong to the data directory/);
  await isRefused(at("new"), at("b-log"), /does not belong to the data directory/);
  await isRefused(at("a"), at("not-mounted"), /not-mounted is missing.*--wal-dir/);
  await isRefused(at("a"), undefined, /is missing.*--wal-dir/);
  mkdirSync(at("etcd-log"));
  writeFileSync(join(at("etcd-log"), "0000000000000000-0000000000000000.wal"), "");
  await isRefused(at("c"), at("etcd-log"), /WAL of an etcd member/);
  await run(at("a"), at("a-log"), has("a"));
});

test("the WAL can be moved to a separate directory and back", async (t) => {
  const folder = tempDir(t);
  const [dataDir, walDir] = [join(folder, "d"), join(folder, "log")];
  const usual = join(dataDir, "member", "log");
  await run(dataDir, undefined, put("k"));
  await assert.rejects(run(dataDir, walDir), /is in .*member\/log, not in .*Move all of its files/);
  for (const name of readdirSync(usual)) renameSync(join(usual, name), join(walDir, name));
  await run(dataDir, walDir, has("k"));
  for (const name of readdirSync(walDir)) renameSync(join(walDir, name), join(usual, name));
  await run(dataDir, undefined, has("k"));
});
