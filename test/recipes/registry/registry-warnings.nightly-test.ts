// A registration that ends and a list that stops being updated must be reported, even if nothing listens for it.
import assert from "node:assert/strict";
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import { mock } from "node:test";
import { Registry } from "../../../recipes/index.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";

simulate("a registration that is replaced emits a process warning unless it has a listener", async (world) => {
  const register = async () => new Registry(await world.connect()).register({ service: "s", address: "a:1", id: "x" });
  const observed = (await register()).on("state", () => undefined);
  const unobserved = await register();
  await waitFor("the first is replaced", () => observed.state === "replaced");
  assert.deepEqual(world.warnings, []);
  const last = await register();
  await waitFor("the second is replaced", () => unobserved.state === "replaced");
  await Promise.all([observed.close(), unobserved.close(), last.close()]);
  assert.deepEqual(world.warnings, [
    "QuorateRegistryWarning: failed to keep s registered at a:1: services/s/x was replaced by another process; it registers again when the ID is free",
  ]);
});

simulate("a resolver and a catalog that lose their permission emit one process warning each", async (world) => {
  const root = await world.connect();
  const reader = await world.start();
  const registry = new Registry(reader.client);
  await registry.resolve("s");
  await registry.openCatalog();
  (await registry.resolve("observed")).on("warning", () => undefined);
  await root.auth.users.add("root", undefined);
  await root.auth.users.grantRole("root", "root");
  await root.auth.enable();
  reader.proxy.cut();
  await sleep(60_000);
  assert.deepEqual(world.warnings.map((warning) => warning.split(": ").slice(0, 2).join(": ")).sort(), [
    "QuorateRegistryWarning: failed to update the catalog",
    "QuorateRegistryWarning: failed to update the instances of s",
  ]);
});

simulate("a registration warns if a URL would change its name", async (world) => {
  const registry = new Registry(await world.connect());
  const changed = ["userService", "shop/Billing", "büro"];
  for (const service of [...changed, "user-service", "user_service", "Shop/billing", "shop.Billing"]) {
    await registry.register({ service, address: "a:1" });
  }
  const names = world.warnings.map((warning) => /^\w+: (\S+) .*serviceHosts/.exec(warning)?.[1]);
  assert.deepEqual(names, changed);
});

simulate("a registration warns once each time that its host loses the address", async (world) => {
  let address = "10.0.0.1";
  const interfaces = mock.method(os, "networkInterfaces", () => ({ eth0: [{ address }] }));
  syncBuiltinESMExports();
  const warningsAfter = async (next: string): Promise<number> => {
    address = next;
    await sleep(30_000);
    return world.warnings.length;
  };
  try {
    const registry = new Registry(await world.connect());
    const registration = await registry.register({ service: "s", address, port: 80 });
    await registry.register({ service: "nat", address: "192.0.2.1:80" });
    const counts: number[] = [];
    for (const last of [1, 2, 3, 1, 2, 1]) counts.push(await warningsAfter(`10.0.0.${last}`));
    assert.deepEqual(counts, [0, 1, 1, 1, 2, 2]);
    assert.match(world.warnings[0]!, /s is registered at 10.0.0.1:80, but this host no longer has/);
    await registration.close();
    assert.equal(await warningsAfter("10.0.0.2"), 2);
  } finally {
    interfaces.mock.restore();
    syncBuiltinESMExports();
  }
});

simulate("NO_INSTANCES counts the unhealthy and drained instances, for every pair of states", async (world) => {
  const registry = new Registry(await world.connect());
  const states = ["unhealthy", "unhealthy-persistent", "drained", "closed"];
  for (const pair of states.flatMap((first) => states.map((second) => [first, second]))) {
    const service = pair.join("_");
    await using early = await registry.resolve(service);
    for (const [index, state] of pair.entries()) {
      const instance = { service, address: `a:${index + 1}`, id: String(index) };
      if (state === "unhealthy-persistent") {
        await registry.persistent.add({ ...instance, checks: [{ ttl: "10s" }] });
        continue;
      }
      let isHealthy = true;
      const registration = await registry.register({ ...instance, check: { run: () => assert(isHealthy) } });
      isHealthy = false;
      await waitFor("it is unhealthy", () => registration.state === "unhealthy", 120_000, 1000);
      await sleep(1000);
      if (state === "drained") await registry.drain(registration);
      if (state === "closed") await registration.close();
    }
    await sleep(1000);
    await using late = await registry.resolve(service);
    const count = (state: string) => pair.filter((each) => each.startsWith(state)).length;
    const counts = ["drained", "unhealthy"].filter(count).map((state) => `${count(state)} ${state}`);
    const message = new RegExp(counts.length === 0 ? "has no instances" : `instances: ${counts.join(", ")};`);
    for (const resolver of [early, late]) assert.throws(() => resolver.pick(), { code: "NO_INSTANCES", message });
  }
});
