// Migrates from etcd to Quorate and back under write load, using snapshots.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { type Client, connect } from "../../../sdk/index.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { assertSame, bothSides, requiresBothSides, save, startFrom } from "./move.ts";

const history = ["one", "two", "three", "four", "five", "six"];

/** Writes a key with history, a deleted key and a leased key. Returns the revisions of the first. */
async function fill(client: Client): Promise<readonly bigint[]> {
  const revisions: bigint[] = [];
  for (const value of history) revisions.push((await client.kv.put("story", value)).header.revision);
  await client.kv.put("gone", "x");
  await client.kv.delete("gone");
  const { id: leaseId } = await client.lease.grant({ ttl: "1h", id: 4242n });
  await client.kv.put("leased", "x", { leaseId });
  await client.kv.put("large", "x".repeat(20_000));
  await client.kv.compact(revisions[1] as bigint);
  return revisions;
}

test("Quorate and etcd start from each other's snapshots", requiresBothSides, async (t) => {
  const sides = bothSides();
  for (const [from, to] of [
    [sides.quorate, sides.etcd],
    [sides.etcd, sides.quorate],
  ] as const) {
    const dir = tempDir(t);
    await using source = await from.target.start();
    await using old = await connect(source.endpoint);
    const revisions = await fill(old);
    let isOver = false;
    let count = 0;
    const writing = (async () => {
      for (; !isOver; count++) await old.kv.put(`busy ${count % 10}`, String(count));
    })();
    while (count < 20) await new Promise((resolve) => setImmediate(resolve));
    const acknowledged = (await old.kv.put("last", "acknowledged")).header.revision;
    const path = join(dir, "snapshot");
    await save(to, source, path);
    isOver = true;
    await writing;

    await using target = await startFrom(to, path, dir);
    await using moved = await connect(target.endpoint);
    await assertSame(old, moved, acknowledged);
    for (const [at, revision] of revisions.slice(1).entries()) {
      const found = await moved.kv.get("story", { revision });
      assert.equal(found?.value, history[at + 1], `${to.target.name} at revision ${revision}`);
    }
    await assert.rejects(moved.kv.get("story", { revision: revisions[0] as bigint }), /compacted/);
    const lease = await moved.lease.timeToLive(4242n, { keys: true });
    assert.equal(lease?.grantedTtlMs, 3_600_000);
    // The restored server must accept further writes.
    await moved.lease.revoke(4242n);
    assert.equal(await moved.kv.get("leased"), undefined);
    const { header } = await moved.kv.put("after", "x");
    assert(header.revision > acknowledged);
  }
});
