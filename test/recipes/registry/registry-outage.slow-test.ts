// Registry tests with an unavailable or full store, and with missing permissions.

import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import {
  ConfigError,
  clusterSource,
  defaultSession,
  loadConfig,
  openSession,
  Registry,
} from "../../../recipes/index.ts";
import { AuthError, type QuorateError, TimeoutError } from "../../../sdk/index.ts";
import { rejection } from "../../sdk/harness.ts";
import { simulate } from "../../support/simulation.ts";
import { waitFor } from "../../support/wait.ts";
import { eachTarget, isSettled } from "../support.ts";

// Uses a dedicated server, because a full store rejects all writes.
eachTarget((world) => {
  test("an instance can deregister while the store is out of space", async () => {
    const client = await world.connect();
    const service = `${world.prefix()}s`;
    const registration = await new Registry(client).register({ service, address: "a:1" });
    const memberId = (await client.cluster.list()).members[0]!.id;
    await client.maintenance.raiseAlarm({ memberId, alarm: "NOSPACE" });
    try {
      await registration.drain();
      assert.equal(await client.kv.get(registration.key), undefined);
    } finally {
      await client.maintenance.disarmAlarm({ memberId, alarm: "NOSPACE" });
    }
    await registration.close();
  });
});

// Uses a dedicated server, because auth affects all clients.
eachTarget((world) => {
  test("a missing read permission rejects immediately", async () => {
    const root = await world.connect();
    await root.auth.users.add("root", "root");
    await root.auth.users.grantRole("root", "root");
    await root.auth.users.add("guest", "guest");
    await root.auth.enable();
    const guest = await world.connect({ credentials: { username: "guest", password: "guest" } });
    const error = await rejection(new Registry(guest).resolve("s"));
    assert(error instanceof AuthError && error.code === "PERMISSION_DENIED", String(error));
    await assert.rejects(new Registry(guest).register({ service: "s", address: "127.0.0.1:1" }), {
      code: "PERMISSION_DENIED",
      message: /needs readwrite permission on prefix "services\/s\/"; add `registers: \["s"\]` to /,
    });
    const schema = z.object({ port: z.number() });
    const sources = [clusterSource(guest, { prefix: "config/" })];
    const refusal = await rejection(loadConfig({ schema, sources }));
    assert(refusal instanceof ConfigError && refusal.code === "CONFIG_UNAVAILABLE", String(refusal));
    assert.match(refusal.message, /failed to read cluster config\/\*: .*permission denied/);
    const again = await world.connect({ credentials: { username: "root", password: "root" } });
    await again.auth.disable();
  });
});

simulate("deregistering during an outage is reported as unconfirmed and completes later", async (world) => {
  const cut = await world.start();
  const direct = await world.connect();
  const service = "s";
  const session = await openSession(cut.client, { ttl: "60s" });
  const registry = new Registry(cut.client, { session });
  const [drained, closed] = await Promise.all(["a:1", "b:1"].map((address) => registry.register({ service, address })));
  cut.proxy.refuse();
  const updating = drained!.update({ metadata: "never stored" });
  const errors = await Promise.all([rejection(drained!.drain()), rejection(closed!.close())]);
  for (const error of errors) {
    assert.deepEqual([error.name, (error as QuorateError).outcome], ["TimeoutError", "unknown"]);
    assert.match(error.message, /no confirmation from the cluster, retrying in the background: .*127\.0\.0\./);
  }
  assert.deepEqual([drained!.state, closed!.state], ["drained", "closed"]);
  cut.proxy.heal();
  await updating;
  await waitFor("both are gone", async () => (await direct.kv.count({ prefix: `services/${service}` })) === 0);
  assert.equal(session.state, "held");
  await drained!.close();
});

simulate("register() reports an unknown outcome if its key may be left behind", async (world) => {
  const direct = await world.connect();
  const { client, faults, proxy } = await world.start();
  await defaultSession(client);
  const held = faults.holdResponse("KV/Txn");
  const registering = new Registry(client).register({ service: "s", address: "a:1", timeout: "1s" });
  await held.reached;
  proxy.blackhole();
  await assert.rejects(registering, { code: "TIMEOUT", outcome: "unknown" });
  assert.equal(await direct.kv.count({ prefix: "services/" }), 1);
});

simulate("register() and resolve() time out with the cause", async (world) => {
  const cut = await world.start();
  const service = "s";
  const registry = new Registry(cut.client);
  cut.proxy.refuse();
  await waitFor("it is cut off", () => cut.client.state !== "connected");
  const registering = await rejection(registry.register({ service, address: "a:1", timeout: "300ms" }));
  assert(registering instanceof TimeoutError, String(registering));
  assert.match(registering.message, /after 300 ms waiting for the registration of .* at a:1: .*127\.0\.0\./);
  const resolving = await rejection(registry.resolve(service, { timeout: "300ms" }));
  assert(resolving instanceof TimeoutError, String(resolving));
  assert.match(resolving.message, /after 300 ms waiting for the endpoints of .*: .*127\.0\.0\./);
});

simulate("without a timeout, calls wait indefinitely and emit a warning", async (world) => {
  const cut = await world.start();
  const service = "s";
  const registry = new Registry(cut.client);
  const { warnings } = world;
  cut.proxy.refuse();
  const registering = registry.register({ service, address: "a:1" });
  const resolving = registry.resolve(service);
  await waitFor("both say that they wait", () => warnings.length === 2);
  for (const warning of warnings)
    assert.match(warning, /^QuorateWaitingWarning: still waiting for .* after \d+ s: .*127\.0\.0\./);
  assert(!(await isSettled(registering)) && !(await isSettled(resolving)));
  cut.proxy.heal();
  await using resolver = await resolving;
  await using registration = await registering;
  await waitFor("it is seen", () => resolver.endpoints.length === 1);
  assert.equal(registration.state, "registered");
});

simulate("a registration timeout reports the failing health check", async (world) => {
  const client = await world.connect();
  const run = (): never => {
    throw new Error("no database");
  };
  const options = { service: "s", address: "a:1", check: { run, interval: 10 }, timeout: 100 };
  const error = await rejection(new Registry(client).register(options));
  assert(error instanceof TimeoutError, String(error));
  assert.match(error.message, /after 100 ms waiting for the health check of .*: no database/);
});
