// Tests when `closeOnLeave` closes a stream, and when it must not.
import assert from "node:assert/strict";
import { once } from "node:events";
import net, { type AddressInfo, type Socket } from "node:net";
import type { Duplex } from "node:stream";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { type ConnectorOptions, openSession, Registry, type Resolver } from "../../../../recipes/index.ts";
import { InvalidArgumentError, type QuorateError } from "../../../../sdk/index.ts";
import { fc } from "../../../support/fast-check.ts";
import { outage } from "../../../support/outage.ts";
import { waitFor } from "../../../support/wait.ts";
import { connectThroughProxy, eachTarget } from "../../support.ts";

async function startTcp(t: TestContext, onSocket: (socket: Socket) => unknown = (socket) => socket.pipe(socket)) {
  const server = net.createServer((socket) => onSocket(socket.on("error", () => undefined)));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  return { server, address: `127.0.0.1:${(server.address() as AddressInfo).port}` };
}

const stateOf = ({ destroyed, errored }: Duplex) => (destroyed ? (errored as QuorateError | null)?.code : "open");
const isPrimary: ConnectorOptions["filter"] = ({ metadata }) => (metadata as { role: string }).role === "primary";
const primary = { role: "primary" };

eachTarget((world) => {
  async function setUp(t: TestContext, options: ConnectorOptions = {}) {
    const namespace = world.prefix();
    const { client, proxy, [Symbol.asyncDispose]: dispose } = await connectThroughProxy(world, { namespace });
    t.after(dispose);
    const caller = new Registry(client);
    const { mock } = t.mock.method(caller, "createResolver");
    const connector = caller.createConnector({ connectTimeout: Infinity, ...options });
    const connect = async (closeOnLeave = true) => {
      const stream = connector.connect("db", { closeOnLeave }).on("error", () => undefined);
      t.after(() => stream.destroy());
      await once(stream, "connect");
      return stream;
    };
    const registry = new Registry(await world.connect({ namespace }));
    return { client, proxy, connector, connect, registry, resolver: () => mock.calls[0]!.result as Resolver };
  }

  test("a stream closes exactly when its address is no longer selected", async (t) => {
    const [{ address }, { address: other }] = [await startTcp(t), await startTcp(t)];
    const harmless = ["weight", "metadata", "restart", "sibling"] as const;
    const leaving = ["deregister", "expire", "drain", "demote", "move"] as const;
    const steps = fc.array(fc.constantFrom(...harmless), { maxLength: 3 });
    for (const last of leaving) {
      const property = fc.property(steps, async (actions) => {
        const { connect, registry, resolver } = await setUp(t, { filter: isPrimary });
        const register = async (at: string, id = "main") => {
          const client = await world.connect({ namespace: registry.client.namespace });
          // With a fixed session, an instance does not return after its expiry.
          const own = new Registry(client, { session: await openSession(client) });
          const instance = await own.register({ service: "db", id, address: at, metadata: primary });
          return instance.on("state", () => undefined).on("warning", () => undefined);
        };
        const all = [await register(address)];
        const [stream, plain] = [await connect(), await connect(false)];
        const act = {
          weight: () => all.at(-1)!.update({ weight: all.at(-1)!.weight + 1 }),
          metadata: () => all.at(-1)!.update({ metadata: { ...primary, version: all.length } }),
          restart: async () => all.push(await register(address)) && all.at(-2)!.close(),
          sibling: async () => (await register(other, "sibling")).close(),
          deregister: () => all.at(-1)!.close(),
          expire: () => registry.client.lease.revoke(all.at(-1)!.session!.id),
          drain: () => registry.drain(all.at(-1)!, { timeout: "30s" }),
          demote: () => all.at(-1)!.update({ metadata: { role: "replica" } }),
          move: () => register(other),
        };
        for (const action of [...actions, last]) {
          await act[action]();
          const { revision } = await registry.client.kv.put("services/db/marker/", "");
          await waitFor("the change is known", () => resolver().revision >= revision);
          assert.equal(stateOf(stream), action === last ? "INSTANCE_LEFT" : "open");
        }
        assert.equal(await text(plain.end("echo")), "echo");
        assert.equal(resolver().listenerCount("change") + resolver().listenerCount("close"), 0);
      });
      await fc.assert(property, { numRuns: 3, endOnFailure: true });
    }
  });

  test("an outage closes only the stream of an instance that does not register again", async (t) => {
    const { connect, proxy, registry, resolver } = await setUp(t);
    const { kv, lease } = registry.client;
    const addresses = (await Promise.all([startTcp(t), startTcp(t), startTcp(t)])).map(({ address }) => address);
    const put = (index: number, options = {}) =>
      kv.put(`services/db/${index}`, JSON.stringify({ Op: 0, Addr: addresses[index] }), options);
    const { id: leaseId } = await lease.grant({ ttl: "1h" });
    for (const index of addresses.keys()) await put(index, { leaseId });
    const connected = [await connect(), await connect(), await connect()] as Duplex[] as Socket[];
    const streams = addresses.map((address) => connected.find(({ remotePort }) => address.endsWith(`:${remotePort}`))!);
    await outage(proxy, resolver(), () => lease.revoke(leaseId));
    // The first to return ends `keepLast`, so the others are removed from the list.
    await put(0);
    await waitFor("only the first is listed", () => resolver().endpoints.length === 1);
    assert.deepEqual(streams.map(stateOf), ["open", "open", "open"]);
    await put(1);
    await waitFor("the third is given up", () => streams[2]!.destroyed);
    assert.deepEqual(streams.map(stateOf), ["open", "open", "INSTANCE_LEFT"]);
    assert.equal(Reflect.get(streams[2]!.errored!, "outcome"), "unknown");
  });

  test("an ejection closes no stream, and neither does closing the connector or the client", async (t) => {
    for (const closing of ["connector", "client"] as const) {
      const context = await setUp(t, { retry: { maxAttempts: 1 } });
      const { server, address } = await startTcp(t);
      await context.registry.register({ service: "db", address });
      const stream = await context.connect();
      server.close();
      await assert.rejects(context.connect(), { code: "ECONNREFUSED" });
      await Promise.all([once(context.resolver(), "close"), context[closing].close()]);
      assert.equal(await text(stream.end("echo")), "echo");
    }
  });

  test("a stream fails if its service is no longer watched because of maxServices", async (t) => {
    const { connect, connector, registry } = await setUp(t, { maxServices: 1 });
    await registry.register({ service: "db", address: (await startTcp(t)).address });
    const failing = once(await connect(), "error");
    await assert.rejects(text(connector.connect("other")), { code: "NO_INSTANCES" });
    assert.match((await failing)[0].message, /raise maxServices/);
  });

  test("invalid options are rejected", async (t) => {
    const { connector } = await setUp(t);
    for (const options of [{ closeOnLeave: "yes" }, { close: true }]) {
      assert.throws(() => connector.connect("db", options as never), InvalidArgumentError);
    }
  });
});
