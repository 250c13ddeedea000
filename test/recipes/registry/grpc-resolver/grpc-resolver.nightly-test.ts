// Tests of the grpc-js resolver with real channels, and with a fake listener.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import * as grpc from "@grpc/grpc-js";
import type { Clock } from "../../../../lib/time/clock.ts";
import { globalClock } from "../../../../lib/time/global-clock.ts";
import { Registry, registerGrpcResolver } from "../../../../recipes/index.ts";
import { maxStaleAfterCloseMs } from "../../../../recipes/registry/resolver/resolver.ts";
import { rejection } from "../../../sdk/harness.ts";
import { TcpProxy } from "../../../support/tcp-proxy.ts";
import { sleep, waitFor } from "../../../support/wait.ts";
import { connectThroughProxy, eachTarget } from "../../support.ts";

const identity = (bytes: Buffer): Buffer => bytes;
const whoami: grpc.MethodDefinition<Buffer, Buffer> = {
  path: "/test.Service/WhoAmI",
  requestStream: false,
  responseStream: false,
  requestSerialize: identity,
  requestDeserialize: identity,
  responseSerialize: identity,
  responseDeserialize: identity,
};

const servers = new Set<grpc.Server>();
after(() => {
  for (const server of servers) server.forceShutdown();
});

/** A gRPC server that responds with its own address, or never responds if `hold` is given. */
async function startServer(hold?: () => void): Promise<{
  readonly server: grpc.Server;
  readonly port: number;
  readonly address: string;
}> {
  const server = new grpc.Server();
  servers.add(server);
  let port = 0;
  const answer: grpc.handleUnaryCall<Buffer, Buffer> = (_, callback) =>
    hold === undefined ? callback(null, Buffer.from(`127.0.0.1:${port}`)) : hold();
  server.addService({ whoami }, { whoami: answer });
  port = await new Promise<number>((resolve, reject) => {
    server.bindAsync("127.0.0.1:0", grpc.ServerCredentials.createInsecure(), (error, bound) =>
      error === null ? resolve(bound) : reject(error),
    );
  });
  return { server, port, address: `127.0.0.1:${port}` };
}

class Caller implements Disposable {
  readonly #client: grpc.Client;

  constructor(target: string, options: grpc.ClientOptions = {}) {
    this.#client = new grpc.Client(target, grpc.credentials.createInsecure(), options);
  }

  call(options: { waitForReady?: boolean; deadlineMs?: number } = {}): Promise<string> {
    const metadata = new grpc.Metadata({ waitForReady: options.waitForReady ?? false });
    const deadline = Date.now() + (options.deadlineMs ?? 10_000);
    return new Promise((resolve, reject) => {
      this.#client.makeUnaryRequest(
        whoami.path,
        identity,
        identity,
        Buffer.alloc(0),
        metadata,
        { deadline },
        (error, answer) => (error === null ? resolve(String(answer)) : reject(error)),
      );
    });
  }

  /** Returns the addresses that served `count` calls. */
  async callers(count: number): Promise<Set<string>> {
    const answers = new Set<string>();
    for (let index = 0; index < count; index++) answers.add(await this.call());
    return answers;
  }

  [Symbol.dispose](): void {
    this.#client.close();
  }
}

let schemes = 0;
/** grpc-js has one resolver per scheme and process, so concurrent tests use distinct schemes. */
const ownScheme = (): string => `test${++schemes}`;

eachTarget((world) => {
  test("a channel balances over all instances and tracks additions and removals", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}svc`;
    const registry = new Registry(client);
    const scheme = ownScheme();
    registerGrpcResolver(grpc, registry, { scheme });
    const [one, two, three] = await Promise.all([startServer(), startServer(), startServer()]);
    const first = await registry.register({ service, address: "127.0.0.1", port: one.port });
    const second = await registry.register({ service, address: "127.0.0.1", port: two.port });
    using caller = new Caller(`${scheme}:///${service}`);
    const both = new Set([one.address, two.address]);
    await waitFor("both are called", async () => (await caller.callers(4)).size === 2);
    assert.deepEqual(await caller.callers(10), both);
    // One server crashes. Calls may fail until it is deregistered.
    one.server.forceShutdown();
    await first.close();
    await waitFor("only the other is called", async () => {
      const answers = await caller.callers(4).catch(() => new Set<string>());
      return answers.size === 1 && answers.has(two.address);
    });
    const third = await registry.register({ service, address: "127.0.0.1", port: three.port });
    await waitFor("the new one is called", async () => (await caller.callers(4)).has(three.address));
    await Promise.all([second.close(), third.close()]);
  });

  test("a channel fails its calls some time after the registry's client is closed", async () => {
    const service = `${world.prefix()}svc`;
    const { port, address } = await startServer();
    await using _registration = await new Registry(await world.connect()).register({
      service,
      address: "127.0.0.1",
      port,
    });
    let isClosing = false;
    const setTimer: Clock["setTimer"] = (delayMs, ...rest) =>
      globalClock.setTimer(isClosing && delayMs === maxStaleAfterCloseMs ? 0 : delayMs, ...rest);
    const client = await world.connect({ clock: { ...globalClock, setTimer } });
    const scheme = ownScheme();
    registerGrpcResolver(grpc, new Registry(client), { scheme });
    using caller = new Caller(`${scheme}:///${service}`);
    assert.equal(await caller.call(), address);
    isClosing = true;
    await client.close();
    await waitFor("calls fail", () =>
      caller.call().then(
        () => false,
        ({ message }) => /the client is closed/.test(message),
      ),
    );
  });

  test("a channel calls instances in proportion to their weights, and follows when those change", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}svc`;
    const registry = new Registry(client);
    const scheme = ownScheme();
    registerGrpcResolver(grpc, registry, { scheme });
    const [heavy, light, none] = await Promise.all([startServer(), startServer(), startServer()]);
    const registrations = await Promise.all(
      [heavy, light, none].map(({ port }, index) =>
        registry.register({ service, address: "127.0.0.1", port, weight: [3, 1, 0][index]! }),
      ),
    );
    using caller = new Caller(`${scheme}:///${service}`);
    const shares = async (): Promise<string> => {
      const counts = new Map<string, number>();
      for (let index = 0; index < 40; index++) {
        const answer = await caller.call();
        counts.set(answer, (counts.get(answer) ?? 0) + 1);
      }
      return [heavy, light, none].map(({ address }) => counts.get(address) ?? 0).join(" ");
    };
    await waitFor("three to one", async () => (await shares()) === "30 10 0");
    await registrations[1]!.update({ weight: 1.5 });
    await registrations[2]!.update({ weight: 0.5 });
    await waitFor("six to three to one", async () => (await shares()) === "24 12 4");
    await Promise.all(registrations.map((registration) => registration.close()));
  });

  test("a target without a service is an error of its calls", async () => {
    const scheme = ownScheme();
    registerGrpcResolver(grpc, new Registry(await world.connect()), { scheme });
    using caller = new Caller(`${scheme}:///`);
    assert.match((await rejection(caller.call())).message, /UNAVAILABLE: invalid service: /);
  });

  test("a call to a crashing instance fails, or is retried if the service config allows it", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}svc`;
    const registry = new Registry(client);
    const living = await startServer();
    await using survivor = await registry.register({ service, address: "127.0.0.1", port: living.port });
    const retryPolicy = {
      maxAttempts: 5,
      initialBackoff: "0.01s",
      maxBackoff: "0.1s",
      backoffMultiplier: 2,
      retryableStatusCodes: ["UNAVAILABLE"],
    };
    const round = async (methodConfig: readonly object[]): Promise<PromiseSettledResult<string>[]> => {
      let taken = 0;
      const dying = await startServer(() => (taken += 1));
      await using wire = await TcpProxy.start(dying.port);
      await using victim = await registry.register({ service, address: "127.0.0.1", port: wire.port });
      const scheme = ownScheme();
      const serviceConfig = { loadBalancingConfig: [{ round_robin: {} }], methodConfig };
      registerGrpcResolver(grpc, registry, { scheme, serviceConfig });
      using caller = new Caller(`${scheme}:///${service}`);
      const calls: Promise<string>[] = [];
      await waitFor("the victim has taken calls", async () => {
        const call = caller.call({ waitForReady: true });
        call.catch(() => undefined);
        calls.push(call);
        await sleep(5);
        return taken >= 2;
      });
      // Simulate a kill: reset open connections and reject new ones.
      await wire.refuse();
      const outcomes = await Promise.allSettled(calls);
      // It is still registered, so new calls may still be sent to it.
      assert.equal(victim.state, "registered");
      return outcomes;
    };
    const failed = (await round([])).filter(({ status }) => status === "rejected");
    assert(failed.length >= 2);
    const outcomes = await round([{ name: [{ service: "test.Service" }], retryPolicy }]);
    for (const outcome of outcomes) assert.deepEqual(outcome, { status: "fulfilled", value: living.address });
    assert.equal(survivor.state, "registered");
  });

  test("without instances, calls fail fast unless waitForReady is set", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}svc`;
    const registry = new Registry(client);
    const scheme = ownScheme();
    registerGrpcResolver(grpc, registry, { scheme });
    using caller = new Caller(`${scheme}:///${service}`);
    assert.equal(((await rejection(caller.call())) as grpc.ServiceError).code, grpc.status.UNAVAILABLE);
    const waiting = caller.call({ waitForReady: true });
    const { port, address } = await startServer();
    const registration = await registry.register({ service, address: "127.0.0.1", port });
    assert.equal(await waiting, address);
    await registration.close();
  });

  test("a channel keeps its list during an outage and catches up afterwards", async () => {
    await using cut = await connectThroughProxy(world);
    const direct = await world.connect();
    const service = `${world.prefix()}svc`;
    const scheme = ownScheme();
    registerGrpcResolver(grpc, new Registry(cut.client), { scheme });
    const registry = new Registry(direct);
    const [one, two] = await Promise.all([startServer(), startServer()]);
    const first = await registry.register({ service, address: "127.0.0.1", port: one.port });
    using caller = new Caller(`${scheme}:///${service}`);
    assert.equal(await caller.call({ waitForReady: true }), one.address);
    await cut.proxy.refuse();
    for (let index = 0; index < 20; index++) assert.equal(await caller.call(), one.address);
    const second = await registry.register({ service, address: "127.0.0.1", port: two.port });
    await first.close();
    assert.equal(await caller.call(), one.address);
    await cut.proxy.accept();
    await waitFor("the change is taken up", async () => (await caller.call()) === two.address);
    await second.close();
  });

  test("a call that fails during an outage reports the cause", async () => {
    await using cut = await connectThroughProxy(world);
    await cut.proxy.refuse();
    await waitFor("it is cut off", () => cut.client.state !== "connected");
    const scheme = ownScheme();
    registerGrpcResolver(grpc, new Registry(cut.client), { scheme });
    using caller = new Caller(`${scheme}:///billing`);
    const error = await rejection(caller.call());
    assert.match(error.message, /UNAVAILABLE: failed to resolve billing: .*127\.0\.0\.1/);
  });

  test("an idle channel resolves again when it is reused", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}svc`;
    const registry = new Registry(client);
    const scheme = ownScheme();
    registerGrpcResolver(grpc, registry, { scheme });
    const [one, two] = await Promise.all([startServer(), startServer()]);
    const first = await registry.register({ service, address: "127.0.0.1", port: one.port });
    // The minimum that grpc-js accepts.
    using caller = new Caller(`${scheme}:///${service}`, { "grpc.client_idle_timeout_ms": 1000 });
    assert.equal(await caller.call({ waitForReady: true }), one.address);
    const isWatching = (): boolean =>
      client.inspect().watches.some(({ keys }) => keys.startsWith(`services/${service}`) && keys.endsWith("*"));
    assert(isWatching());
    await waitFor("the resolver is let go", () => !isWatching());
    assert.equal(await caller.call({ waitForReady: true }), one.address, "nothing has changed");
    await waitFor("it is let go again", () => !isWatching());
    const second = await registry.register({ service, address: "127.0.0.1", port: two.port });
    await first.close();
    assert.equal(await caller.call({ waitForReady: true }), two.address);
    await second.close();
  });

  test("the target's authority selects the registry, and an unknown one is an error", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}svc`;
    const registry = new Registry(client);
    const scheme = ownScheme();
    const binding = registerGrpcResolver(grpc, registry, { scheme, authority: "east" });
    const { port, address } = await startServer();
    const registration = await registry.register({ service, address: "127.0.0.1", port });
    using east = new Caller(`${scheme}://east/${service}`);
    assert.equal(await east.call({ waitForReady: true }), address);
    using west = new Caller(`${scheme}://west/${service}`);
    assert.match((await rejection(west.call())).message, /no registry is registered/);
    binding[Symbol.dispose]();
    using late = new Caller(`${scheme}://east/${service}`);
    assert.match((await rejection(late.call())).message, /no registry is registered/);
    await registration.close();
  });

  test("the listener receives lists and errors, and nothing after destroy", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}svc`;
    interface GrpcResolver {
      updateResolution(): void;
      destroy(): void;
    }
    type ResolverClass = new (target: { path: string; authority?: string }, listener: unknown) => GrpcResolver;
    let ResolverOf: ResolverClass | undefined;
    // A fake grpc-js that captures the registered resolver class.
    const experimental = {
      ...grpc.experimental,
      registerResolver: (_: string, given: unknown): void => {
        ResolverOf = given as ResolverClass;
      },
    };
    const registry = new Registry(client);
    registerGrpcResolver({ experimental, Metadata: grpc.Metadata }, registry, { keepLast: 0 });
    const told: string[] = [];
    const brief = (endpoints: unknown): string => JSON.stringify(endpoints);
    const expectedConfig = brief({
      loadBalancingConfig: [{ quorate_intent: { children: [{ round_robin: {} }] } }],
      methodConfig: [],
    });
    const listener = (
      result: { ok: boolean; value?: unknown; error?: { code: number } },
      _: unknown,
      config: unknown,
    ) => {
      assert.equal(brief(config), `{"ok":true,"value":${expectedConfig}}`);
      told.push(result.ok ? brief(result.value) : `error ${result.error?.code}`);
      return true;
    };
    const registration = await registry.register({ service, address: "10.0.0.1", port: 80 });
    const resolver = new ResolverOf!({ path: `/${service}` }, listener);
    resolver.updateResolution();
    assert.equal(told.length, 0, "never from within");
    await waitFor("the first list", () => told.length === 1);
    resolver.updateResolution();
    // A metadata change does not concern the channel.
    await registration.update({ metadata: told.length });
    const unix = await registry.register({ service, address: "unix:/run/x.sock" });
    await waitFor("the new one", () => told.length === 2);
    await unix.close();
    await waitFor("one again", () => told.length === 3);
    await registration.drain();
    await waitFor("the end", () => told.length === 5);
    const one = brief([{ addresses: [{ host: "10.0.0.1", port: 80 }] }]);
    const two = brief([{ addresses: [{ host: "10.0.0.1", port: 80 }] }, { addresses: [{ path: "/run/x.sock" }] }]);
    assert.deepEqual(told.splice(0), [one, two, one, "[]", `error ${grpc.status.UNAVAILABLE}`]);
    resolver.destroy();
    await registration.resume();
    const again = new ResolverOf!({ path: service }, listener);
    again.updateResolution();
    again.destroy();
    await client.kv.get("any");
    assert.deepEqual(told, []);
    await registration.close();
  });

  test("a grpc-js without the listener interface of 1.14 is rejected before anything is registered", async () => {
    const registry = new Registry(await world.connect());
    const { statusOrFromValue: _value, statusOrFromError: _error, ...older } = grpc.experimental;
    const register = (): never => assert.fail("registered");
    const experimental = { ...older, registerResolver: register, registerLoadBalancerType: register };
    assert.throws(() => registerGrpcResolver({ experimental, Metadata: grpc.Metadata }, registry), {
      code: "INVALID_ARGUMENT",
      message: /@grpc\/grpc-js is older than 1\.14\. Upgrade it/,
    });
  });
});
