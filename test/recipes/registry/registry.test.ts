// Tests of registrations: stored format, recovery and replacement.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  openSession,
  type Registration,
  type RegistrationState,
  Registry,
  SessionLostError,
} from "../../../recipes/index.ts";
import {
  AbortError,
  type Client,
  connect,
  InvalidArgumentError,
  QuorateError,
  TimeoutError,
} from "../../../sdk/index.ts";
import { rejection, type World } from "../../sdk/harness.ts";
import { connectWithFaults, delayWrite } from "../../support/faults.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { eachTarget, keysBelow } from "../support.ts";

interface Stored {
  readonly Op: number;
  readonly Addr: string;
  readonly Metadata: unknown;
  readonly Instance: {
    readonly id: string;
    readonly epoch: number;
    readonly version: number;
    readonly weight: number;
    readonly since: string;
  };
}

async function stored(client: Client, key: string): Promise<Stored | undefined> {
  const value = (await client.kv.get(key))?.value;
  return value === undefined ? undefined : (JSON.parse(value) as Stored);
}

function statesOf(registration: Registration): RegistrationState[] {
  const states: RegistrationState[] = [];
  registration.on("state", (state) => states.push(state));
  return states;
}

test("an unreachable address is rejected with advice", async () => {
  await using client = await connect({ endpoints: "127.0.0.1:1", lazy: true });
  const registry = new Registry(client);
  const refusal = async (address: string, port?: number): Promise<string> => {
    const error = await rejection(registry.register({ service: "s", address, port }));
    assert(error instanceof InvalidArgumentError, `${address}: ${error}`);
    return error.message;
  };
  const own = /use an address that clients can reach. This machine has \S+ \(/;
  for (const address of [
    "0.0.0.0:3000",
    "[::]:3000",
    "::",
    "[0:0::0]:3000",
    "*:80",
    "[::ffff:0.0.0.0]:1",
    ":3000",
    "",
  ]) {
    assert.match(await refusal(address), own, address);
  }
  assert.match(await refusal("0.0.0.0", 3000), own);
  assert.match(await refusal("http://host:80/path"), /not a URL; use "host:80"/);
  assert.match(await refusal("host/path"), /expected host:port/);
  assert.match(await refusal("host:80", 80), /specify only one/);
  assert.match(await refusal("2001:db8::zz:80"), /brackets/);
  assert.match(await refusal("[host]:80"), /brackets/);
  for (const port of [0, -1, 1.5, 65_536]) assert.match(await refusal("host", port), /port from 1 to 65535/);
  for (const port of ["0", "65536", "http", "", "1.5"]) {
    assert.match(await refusal(`host:${port}`), /port from 1 to 65535/, port);
  }
  assert.match(await refusal("unix:"), /missing socket path/);
  assert.match(await refusal("unix:/run/x.sock", 80), /cannot have a port/);
});

/** Connects a client that can hold back the response to its next txn, so that watch events overtake it. */
async function connectWithLateResponse(world: World) {
  const pending: (() => Promise<void>)[] = [];
  const client = await world.connect({
    middleware: [
      async function* (call, options) {
        const response = yield* call.next(call.request, options);
        if (call.method.path.endsWith("/Txn")) await pending.shift()?.();
        return response;
      },
    ],
  });
  /** Resolves once `work` has run and the response has been handled. */
  const beforeNextTxnResponse = (work: () => Promise<void>): Promise<void> =>
    new Promise((resolve) => pending.push(() => work().finally(() => setImmediate(resolve))));
  return { client, beforeNextTxnResponse };
}

eachTarget((world) => {
  test("the stored record matches Go's naming/endpoints and is leased", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}billing`;
    const session = await openSession(client, { ttl: "10s" });
    const registry = new Registry(client, { session });
    const registration = await registry.register({
      service,
      address: "10.0.0.7",
      port: 8443,
      metadata: { zone: "a" },
      weight: 3,
    });
    await assert.rejects(registry.register({ service, address: "a:1", zone: "b", metadata: { zone: "a" } }), {
      code: "INVALID_ARGUMENT",
      message: /"a" differs from the option zone, "b"/,
    });
    assert.equal(registration.key, `services/${service}/10.0.0.7:8443#${registration.registrationId.slice(0, 8)}`);
    const kv = await client.kv.get(registration.key);
    assert.equal(kv?.leaseId, session.id);
    const { Instance, ...go } = JSON.parse(kv.value) as Stored;
    const { since, ...instance } = Instance;
    assert(Math.abs(Date.now() - Date.parse(since)) < 3_600_000);
    assert.deepEqual(go, { Op: 0, Addr: "10.0.0.7:8443", Metadata: { zone: "a" } });
    assert.deepEqual(instance, {
      id: registration.registrationId,
      epoch: 1,
      version: 1,
      weight: 3,
      place: "10.0.0.7:8443",
    });
    assert.equal(registration.state, "registered");
    await registration.close();
    assert.equal(await client.kv.get(registration.key), undefined);
    assert.equal(registration.state, "closed");
    await registration.close();
    const six = await registry.register({ service, address: "::1", port: 80, id: "six" });
    assert.deepEqual([six.key, six.address], [`services/${service}/six`, "[::1]:80"]);
    assert.equal((await stored(client, six.key))?.Metadata, null);
    await six.close();
  });

  test("an update changes what is stored in place; updates take effect in the order of the calls", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registration = await new Registry(client).register({ service, address: "a:1", metadata: 1, weight: 2 });
    const before = await client.kv.get(registration.key);
    await Promise.all([registration.update({ metadata: 2 }), registration.update({ metadata: 3 })]);
    await registration.update({ weight: 5 });
    const after = await client.kv.get(registration.key);
    assert.equal(after?.createRevision, before?.createRevision);
    const { Metadata, Instance } = (await stored(client, registration.key))!;
    assert.deepEqual([Metadata, Instance.weight, Instance.epoch], [3, 5, 1]);
    await registration.close();
  });

  test("after the loss of its session it registers again under a new one, as a new incarnation", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registration = await new Registry(client, { session: { ttl: "20s" } }).register({ service, address: "a:1" });
    const states = statesOf(registration);
    const first = registration.session!;
    await client.lease.revoke(first.id);
    await waitFor("it is registered again", async () => {
      const there = await stored(client, registration.key);
      return there?.Instance.epoch === 2 && registration.state === "registered";
    });
    assert.notEqual(registration.session?.id, first.id);
    assert.equal((await client.kv.get(registration.key))?.leaseId, registration.session?.id);
    assert.equal(registration.epoch, 2);
    assert.deepEqual(states, ["registering", "registered"]);
    await registration.close();
  });

  test("an externally deleted key is recreated in a new epoch under the same session", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registration = await new Registry(client).register({ service, address: "a:1" });
    const { session } = registration;
    for (let epoch = 2; epoch <= 4; epoch++) {
      await client.kv.delete(registration.key);
      await waitFor("it is back", async () => (await stored(client, registration.key))?.Instance.epoch === epoch);
      assert.equal(registration.session, session);
    }
    await registration.close();
    assert.equal(await client.kv.get(registration.key), undefined);
  });

  test("a key is recreated if its deletion is seen before the response to its write", async () => {
    const direct = await world.connect();
    const { client, beforeNextTxnResponse } = await connectWithLateResponse(world);
    const registration = await new Registry(client).register({ service: `${world.prefix()}s`, address: "a:1" });
    void beforeNextTxnResponse(async () => {
      const { revision } = await direct.kv.delete(registration.key);
      await waitFor("the watch delivers the deletion", () => client.revision >= revision);
    });
    await direct.kv.delete(registration.key);
    await waitFor("it is recreated twice", async () => (await stored(direct, registration.key))?.Instance.epoch === 3);
    await registration.close();
  });

  test("closing deletes what this registration wrote and nothing else", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registration = await new Registry(client).register({ service, address: "a:1" });
    await client.kv.put(registration.key, "another's");
    await registration.close();
    assert.equal((await client.kv.get(registration.key))?.value, "another's");
  });

  test("a later registration with the same ID replaces the earlier one", async () => {
    const [one, other] = [await world.connect(), await world.connect()];
    const service = `${world.prefix()}s`;
    const first = await new Registry(one).register({ service, address: "a:1", id: "one" });
    const ends: string[] = [];
    const recordEnd = (error: Error | undefined) => ends.push((error as QuorateError | undefined)?.code ?? "requested");
    first.on("close", recordEnd);
    const second = await new Registry(other).register({ service, address: "a:1", id: "one" });
    second.on("close", recordEnd);
    await waitFor("the first knows", () => first.state === "replaced");
    assert.equal((await stored(one, first.key))?.Instance.id, second.registrationId);
    await first.update({ weight: 2 });
    await first.close();
    await sleep(100);
    assert.equal((await stored(one, first.key))?.Instance.id, second.registrationId);
    assert.equal(second.state, "registered");
    // A restarted process takes over its ID while the old lease is still valid.
    await second.close();
    await second.close();
    assert.deepEqual(ends, ["requested", "requested"], "each registration emits close once");
  });

  test("a registration is replaced if that is seen before the response to its write", async () => {
    const { client, beforeNextTxnResponse } = await connectWithLateResponse(world);
    const other = new Registry(await world.connect());
    const instance = { service: `${world.prefix()}s`, address: "a:1", id: "one" };
    const first = await new Registry(client).register(instance);
    let second: Registration | undefined;
    const responded = beforeNextTxnResponse(async () => {
      second = await other.register(instance);
      const { modRevision } = (await other.client.kv.get(first.key))!;
      const isDelivered = () => client.inspect().watches.some(({ delivered }) => BigInt(delivered) >= modRevision);
      await waitFor("the watch delivers the replacement", isDelivered);
    });
    await first.update({ weight: 2 });
    await responded;
    await waitFor("the first knows", () => first.state === "replaced");
    await first.close();
    await waitFor("its watch is closed", () => client.inspect().watches.length === 0);
    await second?.close();
  });

  test("a process cannot register the same ID twice", async () => {
    const client = await world.connect();
    const registry = new Registry(client);
    const service = `${world.prefix()}s`;
    const first = await registry.register({ service, address: "a:1", id: "one" });
    const error = await rejection(registry.register({ service, address: "a:1", id: "one" }));
    assert(error instanceof QuorateError && error.code === "CONFLICT", String(error));
    assert.equal((await stored(client, first.key))?.Instance.id, first.registrationId);
    await first.close();
    const again = await registry.register({ service, address: "a:1", id: "one" });
    await again.close();
  });

  test("drain() deregisters, resume() registers again, and close() works after drain()", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registration = await new Registry(client).register({ service, address: "a:1" });
    const states = statesOf(registration);
    await registration.drain();
    assert.equal(await client.kv.get(registration.key), undefined);
    await registration.update({ metadata: "changed meanwhile" });
    assert.equal(await client.kv.get(registration.key), undefined);
    await registration.resume();
    assert.equal((await stored(client, registration.key))?.Metadata, "changed meanwhile");
    await registration.drain();
    await registration.close();
    assert.deepEqual(states, ["drained", "registering", "registered", "drained", "closed"]);
  });

  test("the health check controls whether the instance is registered", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    let result: () => unknown = () => false;
    const check = { run: () => result(), interval: 10, timeout: 50, failureThreshold: 2 };
    const registering = new Registry(client).register({ service, address: "a:1", check });
    registering.catch(() => undefined);
    const stateOf = async () => (await new Registry(client).inspect(service))[0]?.state;
    await waitFor("it is shown as unhealthy", async () => (await stateOf()) === "unhealthy");
    result = () => true;
    const registration = await registering;
    const states = statesOf(registration);
    for (const failing of [() => Promise.reject(new Error("sick")), () => new Promise(() => undefined)]) {
      result = failing;
      await waitFor("it is off the list", async () => (await client.kv.get(registration.key)) === undefined);
      assert.equal(registration.state, "unhealthy");
      result = () => undefined;
      await waitFor("it is back", async () => (await client.kv.get(registration.key)) !== undefined);
      await waitFor("it knows", () => registration.state === "registered");
    }
    assert.deepEqual(states, ["unhealthy", "registering", "registered", "unhealthy", "registering", "registered"]);
    await registration.close();
    result = () => false;
    const sick = new Registry(client).register({ service, address: "b:1", check, timeout: 100 });
    assert((await rejection(sick)) instanceof TimeoutError);
    assert.deepEqual(await keysBelow(client, `services/${service}/`), []);
  });

  test("a lost response causes no duplicate key and undoes no newer write", async () => {
    await using faulty = await connectWithFaults(world);
    const direct = await world.connect();
    const service = `${world.prefix()}s`;
    const session = await openSession(faulty.client, { ttl: "60s" });
    const registry = new Registry(faulty.client, { session });
    faulty.faults.holdResponse("KV/Txn").drop();
    const registration = await registry.register({ service, address: "a:1" });
    for (const metadata of [1, 2, 3]) {
      faulty.faults[metadata === 2 ? "holdRequest" : "holdResponse"]("KV/Txn").drop();
      await registration.update({ metadata });
      const there = await stored(direct, registration.key);
      assert.deepEqual([there?.Metadata, there?.Instance.epoch], [metadata, 1]);
    }
    faulty.faults.holdResponse("KV/Txn").drop();
    await registration.close();
    assert.equal(await direct.kv.get(registration.key), undefined);
    // A delayed write that recreates the key is cleaned up.
    await direct.kv.put(registration.key, "late", { leaseId: session.id });
    await waitFor("it is swept", async () => (await direct.kv.get(registration.key)) === undefined);
  });

  test("a delayed update undoes neither a newer update nor a deregistration", async () => {
    await using faulty = await connectWithFaults(world);
    const { client, faults } = faulty;
    const direct = await world.connect();
    const service = `${world.prefix()}s`;
    const session = await openSession(client, { ttl: "60s" });
    const registration = await new Registry(client, { session }).register({ service, address: "a:1", metadata: 0 });
    const late = delayWrite(faults);
    await registration.update({ metadata: 1 });
    await registration.update({ metadata: 2 });
    await late.release();
    assert.equal((await stored(direct, registration.key))?.Metadata, 2);
    const later = delayWrite(faults);
    await registration.update({ metadata: 3 });
    await registration.close();
    await later.release();
    assert.equal(await direct.kv.get(registration.key), undefined);
  });

  test("a registration fails when its fixed session is lost", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const session = await openSession(client, { ttl: "60s" });
    const registration = await new Registry(client, { session }).register({ service, address: "a:1" });
    await session.close();
    await waitFor("it has failed", () => registration.state === "failed");
    assert.equal(await client.kv.get(registration.key), undefined);
    const error = await rejection(new Registry(client, { session }).register({ service, address: "b:1" }));
    assert(error instanceof SessionLostError);
  });
});

simulate("it survives an outage longer than its TTL, and its key vanishes and comes back once", async (world) => {
  const cut = await world.start();
  const direct = await world.connect();
  const service = "s";
  const registry = new Registry(cut.client, { session: { ttl: "8s" } });
  const registration = await registry.register({ service, address: "a:1" });
  const states = statesOf(registration);
  cut.proxy.blackhole();
  await waitFor("the server has let go", async () => (await direct.kv.get(registration.key)) === undefined);
  assert.equal(registration.state, "registering");
  cut.proxy.heal();
  await waitFor("it is back", async () => (await stored(direct, registration.key)) !== undefined);
  await waitFor("it knows", () => registration.state === "registered");
  assert.equal((await stored(direct, registration.key))?.Instance.epoch, 2);
  assert(states.includes("registering") && states.at(-1) === "registered", states.join());
  await registration.close();
});

simulate("a session lost only on the client does not interrupt the registration", async (world) => {
  const cut = await world.start();
  const direct = await world.connect();
  const service = "s";
  const registry = new Registry(cut.client, { session: { ttl: "20s", margin: "10s" } });
  const registration = await registry.register({ service, address: "a:1" });
  const { revision } = await direct.kv.list(registration.key);
  const lost = registration.session!;
  // The client's margin expires while the server's lease is still valid.
  cut.proxy.blackhole();
  await waitFor("the session is lost", () => registration.state === "registering");
  cut.proxy.heal();
  await waitFor("it is registered again", () => registration.state === "registered");
  const events: string[] = [];
  await using watch = direct.watch(registration.key, { startRevision: revision + 1n });
  const { value: batch } = await watch.next();
  for (const event of batch?.events ?? []) events.push(event.type);
  assert.deepEqual(events, ["put"], "the new lease took the key over without a gap");
  assert.equal((await stored(direct, registration.key))?.Instance.epoch, 2);
  await waitFor("the old lease is ended", async () => (await direct.lease.timeToLive(lost.id)) === undefined);
  assert.equal((await stored(direct, registration.key))?.Instance.epoch, 2, "the old lease does not take it away");
  await registration.close();
});

simulate("a canceled registration leaves no key", async (world) => {
  const cut = await world.start();
  const direct = await world.connect();
  const service = "s";
  const giveUp = new AbortController();
  await openSession(cut.client, { ttl: "10s" });
  cut.proxy.delay(150, "toServer");
  const registering = new Registry(cut.client).register({ service, address: "a:1", signal: giveUp.signal });
  registering.catch(() => undefined);
  await sleep(250);
  giveUp.abort(new Error("changed my mind"));
  assert((await rejection(registering)) instanceof AbortError);
  cut.proxy.heal();
  await sleep(300);
  await waitFor("nothing is left", async () => (await keysBelow(direct, `services/${service}/`)).length === 0);
});
