// The listener must close answered connections, or they would exhaust its connection limit.
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { test } from "node:test";
import { silentLogger } from "../../../lib/log/logger.ts";
import { noMetrics } from "../../../lib/metrics.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import type { PeerHandler } from "../../../server/core/replica/transport.ts";
import { encodeHello, type HelloPurpose } from "../../../server/peers/hello.ts";
import { PeerListener } from "../../../server/peers/peer-listener.ts";
import type { PeerVerifier } from "../../../server/peers/peer-verifier.ts";
import { PeerVersions, unversioned } from "../../../server/peers/peer-versions.ts";
import { peerTimeouts } from "../../../server/peers/timeouts.ts";

const maxConnections = 10;

async function openListener(): Promise<{ readonly listener: PeerListener; readonly port: number }> {
  const listener = new PeerListener({
    timeouts: peerTimeouts(1000),
    clusterId: 7n,
    ownId: 1n,
    clock: systemClock,
    logger: silentLogger,
    metrics: noMetrics,
    handler: {} as PeerHandler,
    versions: new PeerVersions({ supported: unversioned, current: () => 1, onFailed: assert.ifError }),
    // Never reached.
    peerVerifier: {} as PeerVerifier,
    maxConnections,
    members: () => [],
    onCaller: () => undefined,
  });
  const url = await listener.listen("http://127.0.0.1:0");
  return { listener, port: Number(new URL(url).port) };
}

/** Sends a handshake for another cluster plus extra bytes, reads the response and disconnects. */
async function ask(port: number, purpose: HelloPurpose): Promise<string> {
  const socket = connect(port, "127.0.0.1").on("error", () => undefined);
  socket.write(
    encodeHello({
      purpose,
      clusterId: 8n,
      from: 2n,
      to: 1n,
      directoryId: 2n,
      historyId: 0n,
      peerUrls: [],
      versions: unversioned,
    }),
  );
  let answer = "";
  socket.setEncoding("utf8").on("data", (text: string) => {
    answer += text;
    socket.write("and another thing");
  });
  await once(socket, "close");
  return answer;
}

test("sequential handshakes do not exhaust the connection limit", async () => {
  const { listener, port } = await openListener();
  try {
    for (let i = 0; i < 5 * maxConnections; i++) {
      assert.match(await ask(port, "stream"), /cluster-mismatch/, `call ${i}`);
      assert.match(await ask(port, "members"), /"kind":"members"/, `call ${i}`);
    }
  } finally {
    await listener.close();
  }
});
