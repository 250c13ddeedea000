// A registration that ends and a list that stops being updated must be reported, even if nothing listens for it.
import assert from "node:assert/strict";
import { Registry } from "../../recipes/index.ts";
import { simulate } from "../support/simulation.ts";
import { sleep, waitFor } from "../support/wait.ts";

simulate("a registration that is replaced emits a process warning unless it has a listener", async (world) => {
  const register = async () => new Registry(await world.connect()).register({ service: "s", address: "a:1", id: "x" });
  const observed = (await register()).on("close", () => undefined);
  const unobserved = await register();
  await waitFor("the first is replaced", () => observed.state === "replaced");
  assert.deepEqual(world.warnings, []);
  const last = await register();
  await waitFor("the second is replaced", () => unobserved.state === "replaced");
  await last.close();
  assert.deepEqual(world.warnings, [
    "QuorateRegistryWarning: failed to keep s registered at a:1: services/s/x was replaced by another process",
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
