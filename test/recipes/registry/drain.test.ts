// Tests of Registry.drain and Registry.resume.
// The request is in the instance's own key, because every registration would have to watch a list of drained instances.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type InstanceRequestResult, type RegistrationState, Registry } from "../../../recipes/index.ts";
import type { CallOptions } from "../../../sdk/index.ts";
import { QuorateError } from "../../../sdk/index.ts";
import { simulate } from "../../support/simulation.ts";
import { waitFor } from "../../support/wait.ts";
import { eachTarget, keysBelow } from "../support.ts";

const goValue = (address: string): string => JSON.stringify({ Op: 0, Addr: address, Metadata: null });

/** Sends a request that no process will confirm. A short timeout may expire before it is sent, and is then doubled. */
async function onceSent(
  send: (options: CallOptions) => Promise<InstanceRequestResult>,
): Promise<InstanceRequestResult> {
  for (let timeout = 100; ; timeout *= 2) {
    try {
      return await send({ timeout });
    } catch (error) {
      if (!(error instanceof QuorateError) || timeout > 30_000) throw error;
    }
  }
}

eachTarget((world) => {
  test("resolvers skip an unresponsive drained instance, and a closed one cannot be resumed", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registry = new Registry(client);
    // A record as a paused process would leave it.
    const silent = { id: "0123456789abcdef", epoch: 1, version: 4, weight: 1, place: "x" };
    await client.kv.put(
      `services/${service}/x`,
      JSON.stringify({ Op: 0, Addr: "a:1", Metadata: { v: 1 }, Instance: silent }),
    );
    const [instance] = await registry.inspect(service);
    await using resolver = await registry.resolve(service);
    assert.equal(await onceSent((options) => registry.drain(instance!, options)), "unconfirmed");
    await waitFor("resolvers have left it", () => resolver.endpoints.length === 0);
    const [after] = await registry.inspect(service);
    assert.deepEqual([after?.state, after?.metadata], ["leaving", { v: 1 }]);
    assert.equal(await registry.resume(instance!), "done");
    await waitFor("resolvers have it again", () => resolver.endpoints[0]?.address === "a:1");

    await client.kv.delete(`services/${service}/x`);
    assert.equal(await onceSent((options) => registry.resume(instance!, options)), "unconfirmed");
    assert.deepEqual(await keysBelow(client, `services/${service}`), [], "the request is withdrawn");
  });

  test("a process adopts a weight that an operator sets, whether it is listed, drained or unhealthy", async () => {
    const service = `${world.prefix()}s`;
    const registry = new Registry(await world.connect());
    let isHealthy = true;
    const check = { run: () => isHealthy, interval: 10, timeout: "1m" } as const;
    await using registration = await new Registry(await world.connect()).register({ service, address: "a:1", check });
    await using resolver = await registry.resolve(service);
    const [instance] = await registry.inspect(service);
    const shown = async () => (await registry.inspect(service)).map(({ state, weight }) => `${state} ${weight}`).join();
    const longTimeout = { timeout: "1m" } as const;
    assert.equal(await registry.setWeight(instance!, 0, longTimeout), "done");
    await registration.update({ metadata: "unrelated" });
    assert.deepEqual([registration.weight, await shown()], [0, "listed 0"]);

    isHealthy = false;
    await waitFor("it is unhealthy", async () => (await shown()) === "unhealthy 0");
    assert.equal(await registry.setWeight(instance!, 2, longTimeout), "done");
    assert.equal(await registry.drain(instance!, longTimeout), "done");
    assert.equal(await shown(), "drained 2");
    assert.equal(await registry.resume(instance!, longTimeout), "done");
    assert.equal(await shown(), "unhealthy 2", "resuming does not override the health check");

    assert.equal(await registry.drain(instance!, longTimeout), "done");
    isHealthy = true;
    await waitFor("its check passes", async () => (await registry.inspect(service))[0]?.checks.length === 0);
    assert.equal(await registry.setWeight(instance!, 3, longTimeout), "done");
    assert.equal(await shown(), "drained 3", "recovering does not end the drain");
    assert.equal(await registry.resume(instance!, longTimeout), "done");
    await waitFor("resolvers use the weight", () => resolver.endpoints[0]?.weight === 3);
    await assert.rejects(registry.setWeight(instance!, -1), { name: "InvalidArgumentError" });
  });

  test("an operator cannot resume a process that drained itself to shut down", async () => {
    const service = `${world.prefix()}s`;
    const registry = new Registry(await world.connect());
    await using registration = await registry.register({ service, address: "a:1" });
    const [instance] = await registry.inspect(service);
    await registration.drain({ timeout: "1m" });
    assert.equal(await onceSent((options) => registry.resume(instance!, options)), "unconfirmed");
    assert.deepEqual([registration.state, await registry.inspect(service)], ["drained", []]);
  });

  test("draining another client library's instance deletes its key gracefully", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registry = new Registry(client);
    await client.kv.put(`services/${service}/a`, goValue("a:1"));
    const [instance] = await registry.inspect(service);
    await using resolver = await registry.resolve(service);
    assert.equal(await registry.setWeight(instance!, 2), "unsupported");
    assert.equal(await registry.drain(instance!), "removed");
    await waitFor("resolvers have left it", () => resolver.endpoints.length === 0);
    assert.deepEqual([await registry.drain(instance!), await registry.resume(instance!)], ["notFound", "notFound"]);
  });
});

// In virtual time, because an instance has 3 s to confirm by default.
simulate("a remotely drained instance stays deregistered until it is resumed", async (world) => {
  const [owner, other] = [await world.connect(), await world.connect()];
  const service = "s";
  const registry = new Registry(other);
  await using registration = await new Registry(owner).register({
    service,
    address: "a:1",
    metadata: { version: 1 },
  });
  const states: RegistrationState[] = [];
  registration.on("state", (state) => states.push(state));
  const [instance] = await registry.inspect(service);
  await using resolver = await registry.resolve(service);
  assert.equal(await registry.drain(instance!), "done");
  // Removed immediately although it was the last instance: a drain is not an outage.
  await waitFor("resolvers have left it", () => resolver.endpoints.length === 0);
  assert.deepEqual([registration.state, await other.kv.get(registration.key)], ["drained", undefined]);
  assert.deepEqual(
    (await registry.inspect(service)).map(({ state }) => state),
    ["drained"],
  );
  // An update does not register it again.
  await registration.update({ metadata: { version: 2 } });
  assert.equal(await registry.drain(instance!), "done");
  assert.equal(await other.kv.get(registration.key), undefined);

  assert.equal(await registry.resume(instance!), "done");
  await waitFor("it is listed", () => resolver.endpoints[0]?.address === "a:1");
  assert.deepEqual(resolver.endpoints[0]?.metadata, { version: 2 });
  assert.equal(await registry.resume(instance!), "done", "asking twice changes nothing");
  await waitFor("it knows", () => registration.state === "registered");
  assert.deepEqual([states[0], states.at(-1)], ["drained", "registered"]);
});
