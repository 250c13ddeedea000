// Runs generated uses on a socket or agent of Node.js and on one that connects by name, and compares what they observe.
import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import net, { type AddressInfo, type Socket } from "node:net";
import { buffer, text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { Registry } from "../../../../recipes/index.ts";
import { fc } from "../../../support/fast-check.ts";
import { eachTarget } from "../../support.ts";
import { deadAddress, registerAll, startHttp } from "../backends.ts";

const codeOf = (error: unknown) => (error as NodeJS.ErrnoException).code;
const closeOf = (socket: Socket) => new Promise((resolve) => socket.once("close", resolve));

const steps = {
  write: (socket, log) => socket.write("ü", (error) => log.push(`written ${!error}`)),
  fill: (socket, log) => socket.write(Buffer.alloc(100_000), () => log.push("filled")),
  batch: (socket) => [socket.cork(), socket.write("61", "hex"), socket.write("b"), socket.uncork()],
  end: (socket) => socket.end(),
  destroy: (socket) => socket.destroy(),
  fail: (socket) => socket.destroy(Object.assign(new Error("own"), { code: "OWN" })),
  setTimeout: (socket) => socket.setTimeout(1e7),
  clearTimeout: (socket) => socket.setTimeout(0),
  configure: (socket) => socket.setNoDelay().setKeepAlive(true).unref().ref(),
} satisfies Record<string, (socket: Socket, log: string[]) => unknown>;
type Step = keyof typeof steps;

/** Runs steps before and after connecting, half-closes, and reads to the end. */
async function useSocket(socket: Socket, before: readonly Step[], after: readonly Step[]) {
  const [events, callbacks, chunks]: [string[], string[], Buffer[]] = [[], [], []];
  const run = (names: readonly Step[]): void => {
    for (const name of names) {
      steps[name](socket, callbacks);
      events.push([name, socket.connecting, socket.writable, socket.destroyed, socket.timeout || 0].join());
    }
  };
  for (const event of ["connect", "end", "close"]) socket.on(event, (value) => events.push(`${event} ${value}`));
  socket
    .on("error", (error) => events.push(`error ${codeOf(error)}`))
    .on("data", (chunk: Buffer) => chunks.push(chunk));
  socket.once("connect", () => run([...after, "end"]));
  run(before);
  await closeOf(socket);
  await new Promise(setImmediate);
  // Whether a write precedes a destruction is unspecified, but its callback must run.
  const writes = socket.readableEnded ? callbacks : callbacks.length;
  return { events, writes, data: Buffer.concat(chunks).toString() };
}

const paths = ["/ok", "/large", "/close", "/reset", "/truncated", "/aborted", "/timeout"] as const;
const respond: http.RequestListener = async (request, response) => {
  const { url, socket } = request;
  const body = await text(request).catch(codeOf);
  if (url === "/reset") socket.resetAndDestroy();
  else if (url === "/truncated") response.write("part", () => socket.end());
  else if (url === "/aborted" || url === "/timeout") response.write("part");
  else if (url === "/close") response.setHeader("connection", "close").end(body);
  else response.end(url === "/large" ? Buffer.alloc(300_000) : body);
};

/** Sends the requests of each batch concurrently. */
async function useAgent(agent: http.Agent, host: string, batches: readonly (readonly string[])[]) {
  const ports = new Set<number | undefined>();
  const send = async (path: string) => {
    const request = http.request(`http://${host}${path}`, { agent, method: "POST" }).end(path);
    const [response] = await once(request, "response");
    ports.add(response.socket.localPort);
    if (path === "/aborted") request.destroy();
    if (path === "/timeout") request.setTimeout(1, () => request.destroy());
    return (await buffer(response)).length;
  };
  const seen: unknown[] = [];
  for (const batch of batches) {
    const results = batch.map((path) => send(path).catch(codeOf));
    if (seen.length === 0) seen.push({ queued: Object.values(agent.requests).flat().length });
    seen.push(await Promise.all(results));
  }
  agent.destroy();
  return { seen, connections: ports.size };
}

eachTarget((world) => {
  async function register(address: string) {
    const [registry, service] = [new Registry(await world.connect()), `${world.prefix()}billing`];
    await registerAll(registry, service, deadAddress(2), address);
    return (agent: http.AgentOptions = {}) =>
      registry.createConnector({ serviceHosts: { billing: service }, retry: { maxAttempts: 1 }, agent });
  }

  /** Returns a function that connects by address and one that connects by name. Without `onSocket`, both are refused. */
  async function dialers(t: TestContext, onSocket?: (socket: Socket) => unknown) {
    const server = net.createServer({ allowHalfOpen: true }, (socket) => onSocket?.(socket.on("error", codeOf)));
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => server.close());
    const port = onSocket === undefined ? 1 : (server.address() as AddressInfo).port;
    const connector = (await register(`127.0.0.1:${port}`))();
    return [() => net.connect(port, "127.0.0.1"), () => connector.connect("billing") as Socket] as const;
  }

  const peers = {
    echoes: (socket: Socket) => socket.pipe(socket),
    "responds after a half-close": (socket: Socket) =>
      socket.resume().on("end", () => socket.end(`${socket.bytesRead}`)),
    refuses: undefined,
  };
  for (const [name, peer] of Object.entries(peers)) {
    test(`a stream behaves like a net.Socket whose peer ${name}`, async (t) => {
      const [plain, byName] = await dialers(t, peer);
      const names = fc.array(fc.constantFrom(...(Object.keys(steps) as Step[])), { maxLength: 3 });
      const property = fc.property(names, names, async (before, after) =>
        assert.deepEqual(await useSocket(byName(), before, after), await useSocket(plain(), before, after)),
      );
      await fc.assert(property, { numRuns: 150 });
    });
  }

  test("both sockets close without a reader when the peer ends, unless they allow half-open connections", async (t) => {
    for (const dial of await dialers(t, (socket) => socket.resume().end())) {
      assert.equal(await closeOf(dial()), false);
      const socket = Object.assign(dial(), { allowHalfOpen: true });
      await once(socket, "end");
      await new Promise(setImmediate);
      assert.equal(await closeOf(socket.end("late")), false);
    }
  });

  test("both sockets apply backpressure in each direction, and time out while it lasts", async (t) => {
    // More than the kernel's buffers hold.
    const data = Buffer.alloc(64 << 20);
    for (const dial of await dialers(t, (socket) => socket.pipe(socket))) {
      const socket = dial().setTimeout(50);
      assert.equal(socket.write(data), false);
      await once(socket, "connect");
      await once(socket, "timeout");
      assert(socket.writableNeedDrain && socket.readableLength < 1 << 20);
      await once(socket.resume(), "drain");
      await closeOf(socket.end());
      assert.equal(socket.bytesRead, data.length);
    }
  });

  test("the agent behaves like an http.Agent", async () => {
    using server = await startHttp(respond);
    const createConnector = await register(server.address);
    const settings = fc.record({ keepAlive: fc.boolean(), maxSockets: fc.constantFrom(1, 2, Infinity) });
    const uses = fc.array(fc.array(fc.constantFrom(...paths), { maxLength: 4 }), { maxLength: 3 });
    const property = fc.property(settings, uses, async (options, batches) => {
      await using connector = createConnector({ ...options, timeout: 0 });
      const expected = await useAgent(new http.Agent(options), server.address, batches);
      const actual = await useAgent(connector.httpAgent, "billing", batches);
      assert.deepEqual(actual.seen, expected.seen);
      // Otherwise their number depends on the order of the responses, or on whether a request was queued.
      if (options.keepAlive && options.maxSockets === 1) assert.equal(actual.connections, expected.connections);
    });
    await fc.assert(property, { numRuns: 50 });
  });
});
