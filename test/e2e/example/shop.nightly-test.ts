// Runs the example shop as real processes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ConfigReleases } from "../../../recipes/index.ts";
import { isAlive } from "../../support/process.ts";
import { waitFor } from "../../support/wait.ts";
import { startShop } from "./running-shop.ts";

test("the shop takes orders, survives a crash, applies a release and shuts down gracefully", async () => {
  await using shop = await startShop();
  const { client, main } = shop;
  const first = await Promise.all([shop.order("apple"), shop.order("apple")]);
  assert.deepEqual(
    first.sort((a, b) => a.number - b.number),
    [100, 101].map((price, index) => ({ number: index + 1, price })),
  );
  const release = await new ConfigReleases(client, "config/prices").publish({ discountPercent: 50 }, { wait: true });
  assert.equal(release.state, "released");

  const victim = shop.pids("prices")[0]!;
  process.kill(victim, "SIGKILL");
  await waitFor("the instance has exited", () => !isAlive(victim));
  assert.deepEqual(await shop.order("apple"), { number: 3, price: 51 });
  assert.deepEqual(await shop.order("apple"), { number: 4, price: 51.5 });
  await waitFor("all orders are reported", async () => (await client.kv.get("report"))?.value === '{"shipped":4}');
  await client.close();

  main.signal("SIGTERM");
  assert.deepEqual(await main.closed, [0, null], main.output);
  assert.match(main.output, /shutdown complete\n$/);
  assert.doesNotMatch(main.output, /permission denied/);
});
