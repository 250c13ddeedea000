// Discovery across a snapshot restore, which rolls values back and raises the revision to trillions.
import assert from "node:assert/strict";
import { test } from "node:test";
import { quorate, startLocalSite } from "../../robustness/disaster/local-site.ts";
import type { Store } from "../../support/each-store.ts";
import { outage } from "../../support/outage.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { startConsul } from "./consul-support.ts";
import { connectWithProxy, goValue, type Reply, startDiscovery } from "./http-support.ts";

const path = "/v1/kv/config/color";
const indexOf = ({ headers }: Reply): bigint => BigInt(headers.get("x-consul-index")!);

test("Consul indexes across a restore", async (t) => {
  await using site = await startLocalSite(tempDir(t));
  await quorate("auth", "disable", `--endpoints=${site.endpoint}`, "--user=root:secret");
  const store = { endpoint: site.endpoint } as Store;
  let oldIndex: bigint;
  {
    await using world = await startConsul(store);
    await world.client.kv.put("config/color", "blue");
    await quorate("snapshot", "save", site.snapshot, `--endpoints=${site.endpoint}`);
    await world.client.kv.put("config/color", "red");
    oldIndex = indexOf(await world.discovery.get(path));
  }
  await site.destroy();
  // The revision of a restore in 2041.
  await site.restore(["--max-session-ttl=0s", "--bump-revision=20000000000000", "--mark-compacted"]);
  await using world = await startConsul(store);
  const { client, discovery } = world;

  await t.test("a KV index from before the restore does not hide a value that was rolled back", async () => {
    const reply = await discovery.get(`${path}?raw&index=${oldIndex}&wait=1ms`);
    assert.deepEqual([reply.text, indexOf(reply) > oldIndex], ["blue", true]);
  });

  await t.test("a KV query blocks until the key changes", async () => {
    await client.kv.put("config/color", "green");
    const first = await discovery.get(path);
    assert(first.text.includes(`"ModifyIndex":${indexOf(first)}}`), first.text);
    let hasReturned = false;
    const blocked = discovery.get(`${path}?raw&index=${indexOf(first)}`).finally(() => (hasReturned = true));
    const isBlocked = async () => (await discovery.get("/metrics")).text.includes("_blocking_queries 1\n");
    await waitFor("the query blocks or returns", async () => hasReturned || (await isBlocked()));
    await client.kv.put("config/color", "yellow");
    const next = await blocked;
    assert.deepEqual([next.text, indexOf(next) > indexOf(first)], ["yellow", true]);
  });

  await t.test("the end of self-preservation raises the index of a service", async () => {
    const clock = new VirtualClock();
    await using cut = await connectWithProxy(site.endpoint);
    const own = cut.client;
    const { id: leaseId } = await own.lease.grant({ ttl: "1h" });
    for (const host of [1, 2, 3, 4]) await own.kv.put(`web/${host}`, goValue(`10.0.0.${host}:80`), { leaseId });
    await using preserving = await startDiscovery(own, { clock, losses: { share: 0.5, keepMs: 60_000 } });
    const { view } = preserving;
    await outage(cut.proxy, view, () => client.lease.revoke(leaseId));
    await waitFor("the instances are preserved", () => view.service("web").kept.size === 4);
    const before = view.indexOf("web");
    await clock.advance(61_000);
    assert.deepEqual([view.instances("web"), view.indexOf("web") > before], [[], true]);
  });
});
