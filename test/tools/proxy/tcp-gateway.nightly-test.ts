// Tests the TCP gateway's forwarding, FIN and RST propagation, and failover.
import assert from "node:assert/strict";
import { createHash, randomBytes } from "node:crypto";
import { connect as connectTcp, createServer, type Server, type Socket } from "node:net";
import { buffer } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { silentLogger } from "../../../lib/log/logger.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { connect } from "../../../sdk/index.ts";
import { TcpGateway } from "../../../tools/proxy/tcp/tcp-gateway.ts";
import { freePorts } from "../../support/free-ports.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";

const host = "127.0.0.1";

async function startGateway(
  t: TestContext,
  ports: readonly number[],
  maxConnections = 1_000,
  clock: Clock = systemClock,
): Promise<TcpGateway> {
  const gateway = await TcpGateway.start({
    listen: { host, port: 0 },
    endpoints: ports.map((port) => ({ host, port })),
    retryDelayMs: 50,
    connectTimeoutMs: 5_000,
    maxConnections,
    logger: silentLogger,
    clock,
  });
  t.after(() => gateway.close());
  return gateway;
}

async function listen(t: TestContext, onSocket: (socket: Socket) => void, port = 0): Promise<number> {
  const server: Server = createServer({ allowHalfOpen: true }, onSocket);
  const sockets = new Set<Socket>();
  server.on("connection", (socket) => sockets.add(socket.on("error", () => undefined)));
  t.after(() => {
    for (const socket of sockets) socket.destroy();
    server.close();
  });
  await new Promise<void>((resolve) => server.listen(port, host, resolve));
  return (server.address() as { port: number }).port;
}

const digest = (bytes: Uint8Array): string => createHash("sha256").update(bytes).digest("hex");

test("forwards all data across a half-close", async (t) => {
  // Reads slowly, and responds only after the client's FIN.
  const port = await listen(t, (socket) => {
    const chunks: Buffer[] = [];
    socket.on("data", (chunk: Buffer) => chunks.push(chunk)).on("end", () => socket.end(Buffer.concat(chunks)));
  });
  const gateway = await startGateway(t, [port]);
  const sent = randomBytes(8 * 1024 * 1024);
  const client = connectTcp({ host, port: gateway.port, allowHalfOpen: true });
  client.end(sent);
  assert.equal(digest(await buffer(client)), digest(sent));
});

test("propagates a reset from the member", async (t) => {
  const port = await listen(t, (socket) => {
    socket.on("data", () => socket.resetAndDestroy());
  });
  const gateway = await startGateway(t, [port]);
  const client = connectTcp({ host, port: gateway.port });
  client.write("question");
  await assert.rejects(buffer(client), /ECONNRESET/);
});

test("balances connections, skips unreachable members and uses them again after recovery", async (t) => {
  const seen = [0, 0];
  const hold = (index: number) => (socket: Socket) => {
    seen[index]! += 1;
    socket.write(String(index));
  };
  const [dead] = (await freePorts(1)) as [number];
  const gateway = await startGateway(t, [await listen(t, hold(0)), dead]);
  const open = async (): Promise<string> => {
    const socket = connectTcp(gateway.port, host);
    t.after(() => socket.destroy());
    return new Promise((resolve) => socket.once("data", (bytes) => resolve(bytes.toString())));
  };
  assert.deepEqual(await Promise.all([open(), open(), open(), open()]), ["0", "0", "0", "0"]);
  await listen(t, hold(1), dead);
  while ((await open()) !== "1");
  const before = seen[1]!;
  assert.deepEqual([await open(), await open()], ["1", "1"], "the one with fewer connections is next");
  assert.equal(seen[1], before + 2);
});

test("a member that closes its connections at once does not attract all new ones", async (t) => {
  let isStarting = true;
  const ports = [
    await listen(t, (socket) => socket.write("healthy")),
    await listen(t, (socket) => (isStarting ? socket.end("closed") : socket.write("started"))),
  ];
  const clock = new VirtualClock();
  const gateway = await startGateway(t, ports, 1_000, clock);
  let held = 0;
  const open = async (count: number): Promise<readonly string[]> => {
    const responses: string[] = [];
    while (responses.length < count) {
      const socket = connectTcp(gateway.port, host).on("error", () => undefined);
      t.after(() => socket.destroy());
      responses.push(await new Promise((resolve) => socket.once("data", (bytes) => resolve(bytes.toString()))));
      if (responses.at(-1) !== "closed") held++;
      await waitFor("closed connections are released", () => gateway.connectionCount === held);
    }
    return responses;
  };
  assert.deepEqual(await open(6), ["healthy", "closed", "healthy", "closed", "healthy", "closed"]);

  isStarting = false;
  await clock.advance(60_000);
  assert.deepEqual(await open(3), ["started", "started", "started"]);
});

test("rejects connections above the limit, and drains on close", async (t) => {
  let answer = (): void => undefined;
  const port = await listen(t, (socket) => {
    answer = () => socket.write("late");
    socket.write("hello");
    socket.on("end", () => socket.end());
  });
  const gateway = await startGateway(t, [port], 1);
  const first = connectTcp(gateway.port, host);
  await new Promise((resolve) => first.once("data", resolve));
  const second = connectTcp(gateway.port, host).on("error", () => undefined);
  await new Promise((resolve) => second.once("close", resolve));
  const rest = buffer(first);
  const closing = gateway.close(60_000);
  answer();
  assert.equal((await rest).toString(), "late");
  await closing;
  assert.equal(gateway.connectionCount, 0);
});

test("a client reconnects after its member stops", async (t) => {
  const members = [await startLocalMember(tempDir(t)), await startLocalMember(tempDir(t))];
  t.after(() => Promise.all(members.map((member) => member.close())));
  const ports = members.map((member) => Number(new URL(member.clientUrls[0]!).port));
  const gateway = await startGateway(t, ports);
  // The members are separate clusters, and the SDK rejects a cluster change, so use a new client each time.
  for (const killed of members) {
    await using client = await connect(`http://${host}:${gateway.port}`);
    await client.kv.put("a", "1");
    assert.equal((await client.kv.get("a"))?.value, "1");
    await killed.close();
  }
  await assert.rejects(connect({ endpoints: `http://${host}:${gateway.port}`, connectTimeout: 300 }));
});
