// A rejected or unserializable update must leave the previous content in place.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Registry } from "../../../../recipes/index.ts";
import { type Client, ClosedError, QuorateError } from "../../../../sdk/index.ts";
import { rejection } from "../../../sdk/harness.ts";
import { waitFor } from "../../../support/wait.ts";
import { connectThroughProxy, eachTarget } from "../../support.ts";

/** More than a server takes in one request. */
const tooLarge = "x".repeat(2_000_000);

function circular(): object {
  const data: { self?: object } = {};
  data.self = data;
  return data;
}

/** Revokes a key's lease, as an outage would. */
async function endLeaseOf(client: Client, key: string): Promise<void> {
  const found = await client.kv.get(key);
  await client.lease.revoke(found!.leaseId);
}

eachTarget((world) => {
  test("a registration keeps its accepted content after a rejected update", async () => {
    const client = await world.connect();
    const registration = await new Registry(client, { session: { ttl: "60s" } }).register({
      service: `${world.prefix()}s`,
      address: "a:1",
      metadata: { version: 1 },
    });
    const told = async () => JSON.parse((await client.kv.get(registration.key))!.value).Metadata;
    for (const metadata of [tooLarge, circular()]) {
      await rejection(registration.update({ metadata }));
      assert.deepEqual([registration.state, registration.metadata], ["registered", { version: 1 }]);
      assert.deepEqual(await told(), { version: 1 });
    }
    // Concurrent updates: the rejected one must not fail the other.
    const [good, bad] = await Promise.allSettled([
      registration.update({ metadata: { version: 2 } }),
      registration.update({ metadata: tooLarge }),
    ]);
    assert.deepEqual([good.status, bad.status, await told()], ["fulfilled", "rejected", { version: 2 }]);
    const both = [registration.update({ metadata: tooLarge }), registration.update({ weight: 3 })];
    assert.deepEqual(
      (await Promise.allSettled(both)).map(({ status }) => status),
      ["rejected", "fulfilled"],
    );
    assert.deepEqual([await told(), registration.weight], [{ version: 2 }, 3]);
    await endLeaseOf(client, registration.key);
    await waitFor("it is listed again", async () => (await client.kv.get(registration.key)) !== undefined);
    assert.deepEqual(await told(), { version: 2 });
    await registration.close();
  });

  test("an update rejected while drained does not prevent resuming", async () => {
    const client = await world.connect();
    const registration = await new Registry(client).register({ service: `${world.prefix()}s`, address: "a:1" });
    await registration.drain();
    await registration.update({ metadata: "promised" });
    await registration.update({ metadata: tooLarge });
    await registration.resume();
    assert.deepEqual([registration.state, registration.metadata], ["registered", "promised"]);
    assert.equal(JSON.parse((await client.kv.get(registration.key))!.value).Metadata, "promised");
    await registration.close();
  });

  test("close() settles a pending update", async () => {
    await using cut = await connectThroughProxy(world);
    const registration = await new Registry(cut.client).register({ service: `${world.prefix()}s`, address: "a:1" });
    await cut.proxy.refuse();
    await waitFor("it is noticed", () => cut.client.state !== "connected");
    const waiting = rejection(registration.update({ weight: 2 }));
    const closing = rejection(registration.close());
    assert((await waiting) instanceof ClosedError);
    assert.equal((await closing).name, "TimeoutError");
  });

  test("a rejected update whose caller gave up does not fail the next one", async () => {
    const client = await world.connect();
    const registration = await new Registry(client).register({ service: `${world.prefix()}s`, address: "a:1" });
    const impatient = rejection(registration.update({ metadata: tooLarge }, { signal: AbortSignal.timeout(1) }));
    await registration.update({ metadata: "next" });
    assert.equal(JSON.parse((await client.kv.get(registration.key))!.value).Metadata, "next");
    await impatient;
    await registration.close();
  });

  test("an instance deregisters without rewriting its metadata", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registration = await new Registry(client).register({ service, address: "a:1", metadata: "x".repeat(1000) });
    const { modRevision } = (await client.kv.get(registration.key))!;
    await registration.close();
    await using history = client.watch(registration.key, { startRevision: modRevision });
    const sizes: number[] = [];
    for await (const { events } of history) {
      for (const event of events) if (event.type === "put") sizes.push(event.kv.value.length);
      if (events.at(-1)?.type === "delete") break;
    }
    assert(sizes[0]! > 1000 && sizes.at(-1)! < 500, `${sizes}`);
  });
});

eachTarget((world) => {
  test("calls after close(), and concurrent drain() and resume(), all settle", async () => {
    const client = await world.connect();
    const registration = await new Registry(client).register({ service: `${world.prefix()}s`, address: "a:1" });
    const draining = registration.drain().catch((error: Error) => assert.match(error.message, /resumed concurrently/));
    await Promise.all([draining, registration.resume()]);
    assert.notEqual(await client.kv.get(registration.key), undefined);
    const closing = registration.close();
    for (const late of [registration.resume(), registration.update({ weight: 2 })]) {
      assert((await rejection(late)) instanceof ClosedError);
    }
    await closing;
    assert.equal(await client.kv.get(registration.key), undefined);
  });
});

// Uses a dedicated server, because auth affects all clients.
eachTarget((world) => {
  test("an update without write permission is rejected, and the instance stays registered", async () => {
    const root = await world.connect();
    const { users, roles } = root.auth;
    await users.add("root", "root");
    await users.grantRole("root", "root");
    await users.add("service", "service");
    await roles.add("service");
    await roles.grantPermission("service", "readwrite", { prefix: "" });
    await users.grantRole("service", "service");
    await root.auth.enable();
    const admin = await world.connect({ credentials: { username: "root", password: "root" } });
    const client = await world.connect({ credentials: { username: "service", password: "service" } });
    const registration = await new Registry(client).register({ service: "s", address: "a:1" });
    const allow = async (kind: "read" | "readwrite"): Promise<void> => {
      await admin.auth.roles.revokePermission("service", { prefix: "" });
      await admin.auth.roles.grantPermission("service", kind, { prefix: "" });
    };
    await allow("read");
    const error = await rejection(registration.update({ weight: 2 }));
    assert(error instanceof QuorateError && error.code === "PERMISSION_DENIED", String(error));
    assert.deepEqual([registration.state, registration.weight], ["registered", 1]);
    await allow("readwrite");
    await registration.update({ weight: 3 });
    await registration.close();
    await admin.auth.disable();
  });
});
