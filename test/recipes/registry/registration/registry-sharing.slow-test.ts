// Tests of processes that share an address, such as node:cluster workers.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Registration, type RegistrationState, Registry, type Resolver } from "../../../../recipes/index.ts";
import type { Client } from "../../../../sdk/index.ts";
import { waitFor } from "../../../support/wait.ts";
import { eachTarget, keysBelow } from "../../support.ts";

const shown = (resolver: Resolver): string =>
  resolver.endpoints.map(({ address, weight }) => `${address} x${weight}`).join(" ");

eachTarget((world) => {
  /** Simulates a separate process with its own client. */
  const start = async (service: string, metadata?: string): Promise<{ client: Client; registration: Registration }> => {
    const client = await world.connect();
    const registry = new Registry(client, { session: { ttl: "60s" } });
    return { client, registration: await registry.register({ service, address: "10.0.0.7:80", metadata }) };
  };

  test("workers at one address form one endpoint while any of them is alive", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    await using resolver = await new Registry(client).resolve(service);
    const seen: string[] = [];
    resolver.on("change", () => seen.push(shown(resolver)));
    const states: RegistrationState[] = [];
    const workers: Registration[] = [];
    for (const name of ["one", "two", "three"]) {
      const { registration } = await start(service, name);
      registration.on("state", (state) => states.push(state));
      workers.push(registration);
    }
    await waitFor("all are counted", () => shown(resolver) === "10.0.0.7:80 x3");
    assert.deepEqual(states, [], "nobody had to hear of it");
    assert.equal((await keysBelow(client, `services/${service}/`)).length, 3);
    const [endpoint] = resolver.endpoints;
    assert.deepEqual([endpoint?.key, endpoint?.id], [`services/${service}/10.0.0.7:80`, "10.0.0.7:80"]);
    assert(!seen.includes(""), "the address was there all the time");
    // The newest process stays, so only the total weight changes.
    await workers[2]!.update({ metadata: "newest" });
    await workers[1]!.drain();
    await waitFor("it is told", () => seen.at(-1) === "10.0.0.7:80 x2");
    await workers[1]!.resume();
    await waitFor("all are counted again", () => seen.at(-1) === "10.0.0.7:80 x3");
    await workers[2]!.close();
    await workers[0]!.drain();
    await waitFor("one is left", () => shown(resolver) === "10.0.0.7:80 x1");
    assert.equal(workers[1]!.state, "registered");
    assert.equal(resolver.endpoints[0]?.metadata, "two");
    assert(!seen.includes(""));
    await workers[1]!.close();
    await waitFor("nobody is left", () => shown(resolver) === "");
    await workers[0]!.close();
  });

  test("many that start at the same time all stay, and leave nothing behind", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const workers = await Promise.all(Array.from({ length: 12 }, () => start(service)));
    const count = async (): Promise<number> => (await keysBelow(client, `services/${service}/`)).length;
    await waitFor("all are listed", async () => (await count()) === 12);
    await Promise.all(workers.map(({ registration }) => registration.close()));
    assert.equal(await count(), 0);
  });

  // Neither a lease's age nor a process ID, which means nothing across containers, reveals a recent crash. A new
  // process therefore deletes all other keys in its first transaction, and live processes recreate theirs. That costs
  // about n²/2 small writes when n workers start together.
  test("a new process replaces a crashed one at its address and keeps the live ones", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const crashing = await start(service, "old");
    const living = await start(service, "old");
    await using resolver = await new Registry(client).resolve(service);
    await waitFor("both are counted", () => shown(resolver) === "10.0.0.7:80 x2");
    // Close without revoking, so the lease outlives the client.
    await crashing.client.close({ revokeLeases: false });
    const next = await start(service, "new");
    await waitFor("the dead one is not counted", async () => {
      const keys = await keysBelow(client, `services/${service}/`);
      return keys.length === 2 && !keys.includes(crashing.registration.key);
    });
    // The list from before the crash has the same weight.
    const { modRevision } = (await client.kv.get(living.registration.key))!;
    await waitFor("the resolver has caught up", () => resolver.revision >= modRevision);
    assert.deepEqual([shown(resolver), resolver.endpoints[0]?.metadata], ["10.0.0.7:80 x2", "new"]);
    // No key of the crashed process remains after the others leave.
    await living.registration.close();
    await next.registration.close();
    await waitFor("nobody is left", () => shown(resolver) === "");
  });
});
