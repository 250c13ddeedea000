// Discovery across a snapshot restore, which rolls values back and raises the revision to trillions.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { quorate, startLocalSite } from "../../robustness/disaster/local-site.ts";
import { lenientLiveness } from "../../sdk/harness.ts";
import type { Store } from "../../support/each-store.ts";
import { outage } from "../../support/outage.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";
import { startConsul } from "./consul-support.ts";
import { connectWithProxy, goValue, newestModifyIndex, type Reply, startDiscovery } from "./http-support.ts";

const path = "/v1/kv/config/color";
const indexOf = ({ headers }: Reply): bigint => BigInt(headers.get("x-consul-index")!);

test("instances that a restore loses stay listed, together with older ones that it brings back", async (t) => {
  await using site = await startLocalSite(tempDir(t));
  await using client = await connect({ ...site.clientOptions, ...lenientLiveness });
  await client.kv.put("services/web/old", goValue("old:80"));
  await quorate("snapshot", "save", site.snapshot, `--endpoints=${site.endpoint}`, "--user=root:secret");
  await client.kv.delete("services/web/old");
  const { id: leaseId } = await client.lease.grant({ ttl: "1h" });
  for (const key of ["web/a", "web/b", "db/c"])
    await client.kv.put(`services/${key}`, goValue(`${key.at(-1)}:80`), { leaseId });
  await using discovery = await startDiscovery(client, { losses: { share: 0.5, keepMs: 600_000 } });
  await using resolver = await new Registry(client).resolve("db");
  const { revision } = resolver;
  const hosts = (service: string): string[] => discovery.view.instances(service).map(({ host }) => host);
  await site.destroy();
  await site.restore(["--max-session-ttl=0s"]);
  await waitFor("both read the restored store", () => hosts("web").includes("old") && resolver.revision > revision);
  assert.deepEqual([hosts("web"), hosts("db"), resolver.endpoints.length], [["a", "b", "old"], ["c"], 1]);
});

test("Consul indexes across a restore", async (t) => {
  await using site = await startLocalSite(tempDir(t));
  await quorate("auth", "disable", `--endpoints=${site.endpoint}`, "--user=root:secret");
  const store = { endpoint: site.endpoint } as Store;
  let oldIndex: bigint;
  {
    await using world = await startConsul(store);
    await world.client.kv.put("config/color", "blue");
    for (const key of ["config/app/a", "config/app/b"]) await world.client.kv.put(key, "1");
    await quorate("snapshot", "save", site.snapshot, `--endpoints=${site.endpoint}`);
    await world.client.kv.put("config/color", "red");
    oldIndex = indexOf(await world.discovery.get(path));
  }
  await site.destroy();
  // The revision of a restore in 2041, a few revisions before the indexes wrap around.
  const bump = 596_046 * (2 ** 25 - 1) - 20;
  await site.restore(["--max-session-ttl=0s", `--bump-revision=${bump}`, "--mark-compacted"]);
  await using world = await startConsul(store);
  const { client, discovery } = world;

  await t.test("a KV index from before the restore does not hide a value that was rolled back", async () => {
    const reply = await discovery.get(`${path}?raw&index=${oldIndex}&wait=1ms`);
    assert.deepEqual([reply.text, indexOf(reply) > oldIndex], ["blue", true]);
  });

  await t.test("a KV query blocks until the key changes", async () => {
    await client.kv.put("config/color", "green");
    const first = await discovery.get(path);
    const unchanged = await discovery.get(`${path}?index=${newestModifyIndex(first)}&wait=1ms`);
    assert.equal(indexOf(unchanged), indexOf(first));
    const blocked = [indexOf(first), newestModifyIndex(first)].map((one) => discovery.get(`${path}?raw&index=${one}`));
    const isBlocked = async () => (await discovery.get("/metrics")).text.includes("_blocking_queries 2\n");
    await waitFor("the queries block", isBlocked);
    await client.kv.put("config/color", "yellow");
    for (const next of await Promise.all(blocked)) {
      assert.deepEqual([next.text, indexOf(next) > indexOf(first)], ["yellow", true]);
    }
  });

  await t.test("a query with index 1 does not block", async () => {
    // Nothing advances this clock, so a query that blocks never returns.
    await using frozen = await startConsul(store, {}, { clock: new VirtualClock() });
    for (const one of [path, "/v1/health/service/db"]) {
      assert.equal((await frozen.discovery.get(`${one}?index=1`)).status, 200);
    }
  });

  await t.test("fields fit in 32 bits, and X-Consul-Index keeps rising while they wrap around", async () => {
    await using other = await startConsul(store);
    const [prefix, service] = ["/v1/kv/config/app/?recurse", "/v1/health/service/db"];
    const isBlocked = async () => (await other.discovery.get("/metrics")).text.includes("_blocking_queries 3\n");
    const fields: number[] = [];
    for (let round = 0; round < 5; round++) {
      const [keys, health] = [await discovery.get(prefix), await discovery.get(service)];
      const paths = [`${prefix}&index=${keys.index}`, `${prefix}&index=${newestModifyIndex(keys)}`];
      const ownIndex = round === 0 ? (await other.discovery.get(service)).index : health.index;
      const blocked = [...paths, `${service}?index=${ownIndex}`].map((one) => other.discovery.get(one));
      await waitFor("the queries block", isBlocked);
      for (const key of ["x", "y", "z"]) await client.kv.put(key, "");
      await client.kv.put(`config/app/${round}`, "1");
      await client.kv.put(`services/db/${round}`, goValue(`10.0.1.${round}:80`));
      const replies = await Promise.all(blocked);
      assert.deepEqual(
        replies.map(({ json }) => json.length),
        [round + 3, round + 3, round + 1],
      );
      await waitFor("both servers have the instance", () => discovery.view.instances("db").length === round + 1);
      for (const { index, text } of replies) {
        assert(index > Math.max(keys.index, health.index, 2 ** 31));
        for (const [, digits] of text.matchAll(/(?:Create|Modify)Index":(\d+)/g)) fields.push(Number(digits));
      }
    }
    assert(
      fields.every((index) => index > 0 && index < 2 ** 31),
      String(fields),
    );
    assert(Math.max(...fields) > newestModifyIndex(await discovery.get(prefix)), "the fields have wrapped around");
  });

  await t.test("the end of self-preservation raises the index of a service", async () => {
    const clock = new VirtualClock();
    await using cut = await connectWithProxy(site.endpoint);
    const own = cut.client;
    const { id: leaseId } = await own.lease.grant({ ttl: "1h" });
    for (const host of [1, 2, 3, 4])
      await own.kv.put(`services/web/${host}`, goValue(`10.0.0.${host}:80`), { leaseId });
    await using preserving = await startDiscovery(own, { clock, losses: { share: 0.5, keepMs: 60_000 } });
    const { view } = preserving;
    await outage(cut.proxy, view, () => client.lease.revoke(leaseId));
    await waitFor("the instances are preserved", () => view.service("web").preserved.size === 4);
    const before = view.indexOf("web");
    await clock.advance(61_000);
    assert.deepEqual([view.instances("web"), view.indexOf("web") > before], [[], true]);
  });
});
