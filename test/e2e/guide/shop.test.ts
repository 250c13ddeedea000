// Runs the guide's example shop as real processes.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { launchNode } from "../../support/process.ts";
import { waitFor } from "../../support/wait.ts";

const program = join(repositoryRoot, "dist", "recipes", "examples", "main.js");

interface Instance {
  readonly service: string;
  readonly url: string;
  readonly pid: number;
}

test("the shop takes orders, survives process crashes, reloads its configuration and shuts down gracefully", async () => {
  const main = launchNode([program], { stderr: "inherit", cleanupSignal: "SIGTERM" });
  const instances = (): readonly Instance[] =>
    [...main.output.matchAll(/(\w+) is listening on (\S+) \(process (\d+)\)/g)].map(
      ([, service = "", url = "", pid]) => ({
        service,
        url,
        pid: Number(pid),
      }),
    );
  try {
    await waitFor("all services are listening", () => instances().length === 4);
    const shops = instances().filter(({ service }) => service === "shop");
    const order = async ({ url }: Instance): Promise<{ number: number; price: number }> => {
      const response = await fetch(`${url}/orders/apple`, { method: "POST" });
      assert.equal(response.status, 200, await response.clone().text());
      return (await response.json()) as { number: number; price: number };
    };
    assert.deepEqual(await order(shops[0]!), { number: 1, price: 100 });
    assert.deepEqual(await order(shops[1]!), { number: 2, price: 101 });

    const victim = instances().find(({ service }) => service === "prices");
    process.kill(victim!.pid, "SIGKILL");
    process.kill(shops[0]!.pid, "SIGKILL");
    assert.deepEqual(await order(shops[1]!), { number: 3, price: 102 });
    assert.deepEqual(await order(shops[1]!), { number: 4, price: 103 });

    await using client = await connect(/connecting to (\S+)/.exec(main.output)![1]!);
    await client.kv.put("config/shop/discountPercent", "50");
    await waitFor("the discount is applied", async () => (await order(shops[1]!)).price < 100);
    await waitFor("all orders are shipped and counted", async () => {
      const { shipped } = JSON.parse((await client.kv.get("shop/report"))?.value ?? "{}") as { shipped?: number };
      return shipped === Number((await client.kv.get("shop/numbers"))?.value);
    });
    await client.close();

    main.signal("SIGTERM");
    assert.deepEqual(await main.closed, [0, null]);
    assert.match(main.output, /shutdown complete\n$/);
  } finally {
    await main.stop();
  }
});
