// The Snapshot RPC under write load.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { connect, op } from "../../../sdk/index.ts";
import { BboltReader } from "../../../server/backup/bbolt/file-reader.ts";
import { decodeKeyValue } from "../../../server/core/state/mvcc/key-value.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { fileOf } from "./bbolt/memory-file.ts";
import { openState, restoreInto } from "./restored.ts";

test("a snapshot under writes holds whole transactions up to one revision, including all acknowledged ones", async (t) => {
  const dir = tempDir(t);
  await using member = await startLocalMember(join(dir, "a"));
  await using client = await connect(member.clientUrls[0] as string);
  const { id: leaseId } = await client.lease.grant({ ttl: "1h" });
  await client.kv.put("leased", "x", { leaseId });
  await client.kv.put("gone", "x");
  await client.kv.delete("gone");

  let written = 0;
  let isOver = false;
  const writer = (async () => {
    // Both keys of a pair have the same value at every revision.
    while (!isOver) {
      const value = String(written + 1);
      await client.txn().then(op.put("left", value), op.put("right", value)).commit();
      written++;
    }
  })();
  while (written < 20) await new Promise((resolve) => setImmediate(resolve));
  const acknowledged = written;
  const blobs: Uint8Array[] = [];
  let expectedRemaining: number | undefined;
  for await (const { blob, remainingBytes } of client.maintenance.snapshot()) {
    if (expectedRemaining !== undefined) assert.equal(remainingBytes, Math.max(0, expectedRemaining - blob.length));
    expectedRemaining = remainingBytes;
    blobs.push(Buffer.from(blob));
  }
  isOver = true;
  await writer;
  const snapshot = Buffer.concat(blobs);
  const database = snapshot.subarray(0, -32);
  assert(createHash("sha256").update(database).digest().equals(snapshot.subarray(-32)));

  const pairs = new Map<number, string[]>();
  for (const { key, value } of new BboltReader(fileOf(database)).rows("key")) {
    const keyValue = decodeKeyValue(value);
    const main = Number(key.readBigUInt64BE());
    if (keyValue.key === "left" || keyValue.key === "right") {
      pairs.set(main, [...(pairs.get(main) ?? []), Buffer.from(keyValue.value).toString()]);
    }
  }
  assert(pairs.size >= acknowledged);
  for (const [left, right] of pairs.values()) assert.equal(left, right);

  const path = join(dir, "snapshot");
  writeFileSync(path, snapshot);
  await restoreInto(join(dir, "b"), path);
  const { mvcc, leases } = openState(t, join(dir, "b"));
  assert.equal(mvcc.currentRevision, Math.max(...pairs.keys()));
  assert.equal(mvcc.current("gone"), undefined);
  assert.deepEqual(
    [...leases.list()].map(({ ttlSeconds }) => ttlSeconds),
    [3600],
  );
  assert.equal(mvcc.current("leased")?.lease, [...leases.list()][0]?.id);
  // No spool file is left behind.
  assert.deepEqual(readdirSync(join(dir, "a", "member", "snapshots")), []);
});
