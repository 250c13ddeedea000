// Liveness detection across event loop stalls. Data that is read late proves neither that the member is alive nor that
// it is dead.
import assert from "node:assert/strict";
import { type AddressInfo, connect as connectTcp, createServer, type Socket } from "node:net";
import { type TestContext, test } from "node:test";
import { systemRandom } from "../../../lib/random.ts";
import { globalClock } from "../../../lib/time/global-clock.ts";
import { parseAddress } from "../../../sdk/connection/address.ts";
import { Connection } from "../../../sdk/connection/connection.ts";
import { stall } from "../../recipes/support.ts";
import { sleep } from "../../support/wait.ts";
import { ScriptedServer } from "../scripted-server.ts";

const probeAfterMs = 100;
const deadAfterMs = 1_600;
const timeoutMs = 60_000;
const none = new Uint8Array(0);

/** Opens a connection through a relay that the test controls. */
async function relayed(t: TestContext) {
  const server = await ScriptedServer.start();
  server.on("/echo", (call, message) => call.answer(message));
  server.on("/stream", (call, message) => call.send(message));
  const sockets: Socket[] = [];
  let onPassed = (): void => undefined;
  let isDropped = false;
  const relay = createServer({ noDelay: true }, (client) => {
    const member = connectTcp(Number(new URL(server.endpoint).port), "127.0.0.1");
    for (const socket of [client, member]) sockets.push(socket.on("error", () => undefined));
    client.pipe(member).on("data", (bytes) => {
      if (isDropped) return;
      client.write(bytes);
      onPassed();
    });
  });
  await new Promise<void>((resolve) => relay.listen(0, "127.0.0.1", resolve));
  const connection = await Connection.open(
    parseAddress(`http://127.0.0.1:${(relay.address() as AddressInfo).port}`),
    {
      clock: globalClock,
      random: systemRandom,
      tls: undefined,
      connectTimeoutMs: timeoutMs,
      probeAfterMs,
      deadAfterMs,
      maxReceiveBytes: 1024,
    },
    () => undefined,
  );
  t.after(async () => {
    connection.close();
    for (const socket of sockets) socket.destroy();
    relay.close();
    await server[Symbol.asyncDispose]();
  });
  await connection.unary("/echo", none, { timeoutMs });
  return {
    connection,
    /** Resolves when the next bytes are in the client's socket buffer, before it has read them. */
    unread: () =>
      new Promise<void>((resolve) => {
        onPassed = resolve;
      }),
    drop: () => {
      isDropped = true;
    },
  };
}

/** Returns a connection that received stream data and then became half-open during a stall. */
async function droppedDuringStall(t: TestContext): Promise<Connection> {
  const { connection, unread, drop } = await relayed(t);
  connection.stream("/stream", {}, { onMessage: () => undefined, onEnd: () => undefined }).write(none);
  await unread();
  drop();
  stall(2 * probeAfterMs);
  return connection;
}

test("data buffered during a stall does not reset the idle time", async (t) => {
  const connection = await droppedDuringStall(t);
  for (let look = 0; look < 20; look++) {
    assert.equal(connection.liveness.needsProbe, true);
    await sleep(5);
  }
});

test("data buffered during a stall does not satisfy the health check before a write", async (t) => {
  const connection = await droppedDuringStall(t);
  await assert.rejects(connection.liveness.verifyAlive(timeoutMs, undefined), { progress: "unsent" });
});

test("a health check response buffered during a stall keeps the connection open", async (t) => {
  const { connection, unread } = await relayed(t);
  const proof = connection.liveness.verifyAlive(timeoutMs, undefined);
  await unread();
  stall(deadAfterMs);
  await proof;
  assert.equal(connection.isUsable, true);
});
