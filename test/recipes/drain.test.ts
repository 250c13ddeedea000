// Tests of Registry.drain and Registry.resume.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type RegistrationState, Registry } from "../../recipes/index.ts";
import { waitFor } from "../support/wait.ts";
import { eachTarget, keysBelow } from "./support.ts";

const goValue = (address: string): string => JSON.stringify({ Op: 0, Addr: address, Metadata: null });

eachTarget((world) => {
  test("a remotely drained instance stays deregistered until it is resumed", async () => {
    const [owner, other] = [await world.connect(), await world.connect()];
    const service = `${world.prefix()}s`;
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
    assert.deepEqual([registration.state, await keysBelow(other, service)], ["drained", []]);
    // An update does not register it again.
    await registration.update({ metadata: { version: 2 } });
    assert.equal(await registry.drain(instance!), "notFound");
    assert.deepEqual(await keysBelow(other, service), []);

    assert.equal(await registry.resume(instance!), "done");
    await waitFor("it is listed", () => resolver.endpoints[0]?.address === "a:1");
    assert.deepEqual(resolver.endpoints[0]?.metadata, { version: 2 });
    assert.equal(await registry.resume(instance!), "done", "asking twice changes nothing");
    await waitFor("it knows", () => registration.state === "registered");
    assert.deepEqual([states[0], states.at(-1)], ["drained", "registered"]);
  });

  test("resolvers skip an unresponsive drained instance, and a closed one cannot be resumed", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registry = new Registry(client);
    // A record as a paused process would leave it.
    const silent = { id: "0123456789abcdef", epoch: 1, version: 4, weight: 1, place: "x" };
    await client.kv.put(`${service}/x`, JSON.stringify({ Op: 0, Addr: "a:1", Metadata: { v: 1 }, Instance: silent }));
    const [instance] = await registry.inspect(service);
    await using resolver = await registry.resolve(service);
    assert.equal(await registry.drain(instance!, { timeout: 50 }), "unconfirmed");
    await waitFor("resolvers have left it", () => resolver.endpoints.length === 0);
    const [after] = await registry.inspect(service);
    assert.deepEqual([after?.state, after?.metadata], ["leaving", { v: 1 }]);
    assert.equal(await registry.resume(instance!), "done");
    await waitFor("resolvers have it again", () => resolver.endpoints[0]?.address === "a:1");

    await client.kv.delete(`${service}/x`);
    assert.equal(await registry.resume(instance!, { timeout: 50 }), "unconfirmed");
    assert.deepEqual(await keysBelow(client, service), [], "the wish is taken back");
  });

  test("draining another client library's instance deletes its key gracefully", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registry = new Registry(client);
    await client.kv.put(`${service}/a`, goValue("a:1"));
    const [instance] = await registry.inspect(service);
    await using resolver = await registry.resolve(service);
    assert.equal(await registry.drain(instance!), "removed");
    await waitFor("resolvers have left it", () => resolver.endpoints.length === 0);
    assert.deepEqual([await registry.drain(instance!), await registry.resume(instance!)], ["notFound", "notFound"]);
  });
});
