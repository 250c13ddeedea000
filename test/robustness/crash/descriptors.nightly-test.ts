// Client connections are rejected before the member runs out of file descriptors.
import assert from "node:assert/strict";
import { connect, type Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { StartError } from "../../../server/lifecycle/datadir/identity.ts";
import { connectionLimits } from "../../../server/member/connection-limits.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { openWire } from "../../support/wire.ts";
import { startProcess } from "./process-member.ts";

/** Opens idle connections. Resolves when each is accepted or closed. */
async function openIdle(t: TestContext, url: string, count: number): Promise<readonly Socket[]> {
  const { hostname, port } = new URL(url);
  const sockets = Array.from({ length: count }, () => connect(Number(port), hostname).on("error", () => undefined));
  t.after(() => {
    for (const socket of sockets) socket.destroy();
  });
  await Promise.all(
    sockets.map((socket) => new Promise((resolve) => socket.once("connect", resolve).once("close", resolve))),
  );
  return sockets;
}

test("a member survives more idle connections than its file descriptor limit", async (t) => {
  const member = await startProcess(t, tempDir(t), 160);
  const wire = openWire(member.url);
  const value = Buffer.alloc(1_000_000, "v");
  await wire.kv.put({ key: Buffer.from("before"), value });
  await openIdle(t, member.url, 300);
  await openIdle(t, member.peerUrl, 300);
  // Write enough to create several WAL segments and start the store's writer thread.
  for (let i = 0; i < 60; i++) await wire.kv.put({ key: Buffer.from(`k${i}`), value });
  const { header } = await wire.kv.put({ key: Buffer.from("after"), value });
  await wire.kv.compact({ revision: header!.revision, physical: true });
  assert.equal((await wire.kv.range({ key: Buffer.from("before") })).count, 1n);
  wire.close();
  assert(member.child.isRunning, member.log());
});

test("file descriptors are divided among the listeners, with a reserve for the member", () => {
  assert.deepEqual(connectionLimits({ max: Number.POSITIVE_INFINITY, inUse: 40 }), {
    clients: 20_000,
    metrics: 1000,
    peers: 1000,
  });
  for (let max = 0; max < 70_000; max += 7) {
    let shares: ReturnType<typeof connectionLimits>;
    try {
      shares = connectionLimits({ max, inUse: 40 });
    } catch (error) {
      assert(error instanceof StartError && max < 130, `${max}: ${error}`);
      assert.match(error.message, /at least \d+ are required.*ulimit -n/);
      continue;
    }
    const { clients, metrics, peers } = shares;
    assert(clients >= 8 && metrics >= 4 && peers >= 16);
    assert(clients + metrics + peers + 40 + 40 < max, `${max}: ${JSON.stringify(shares)}`);
  }
});
