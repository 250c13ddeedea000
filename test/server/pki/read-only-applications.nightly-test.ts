// The read-only flags of `quorate app create`, checked with the credentials that it writes.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { z } from "zod";
import { clusterSource, connectService, loadConfig, startShards, watchShards } from "../../../recipes/index.ts";
import { type Client, clientOptionsFromEnv, connect } from "../../../sdk/index.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { asRoot, ManagedCluster } from "./managed-cluster.ts";

const schema = z.object({ price: z.coerce.number().default(-1) });
const denied = { code: "PERMISSION_DENIED" };

async function setUp(cluster: ManagedCluster, namespace: string) {
  const { founder } = await cluster.init();
  const scope = namespace === "" ? [] : [`--namespace=${namespace}`];
  /** Rejects with the command's messages if it fails, as it does without a confirmation that it needs. */
  const create = async (name: string, ...flags: string[]) => {
    const path = join(cluster.dir, `${name}.json`);
    const args = [`--pki-dir=${founder.pki.path}`, ...scope, "app", "create", name, `--output=${path}`, ...flags];
    const { status, stderr } = await runInProcess(args);
    if (status !== 0) throw new Error(stderr);
    return clientOptionsFromEnv({}, { QUORATECTL_CONTEXT: path });
  };
  return { create, put: (key: string, value: string) => asRoot(founder, "put", namespace + key, value) };
}

/** Returns the allowed operations on a key: `r`, `w`, both or neither. */
async function accessTo(client: Client, key: string): Promise<string> {
  const letterOf = (letter: string, call: Promise<unknown>) =>
    call.then(
      () => letter,
      (error) => (error.code === denied.code ? "" : Promise.reject(error)),
    );
  return (await letterOf("r", client.kv.get(key))) + (await letterOf("w", client.kv.delete(key)));
}

for (const namespace of ["", "staging/"]) {
  test(`--plain-config allows every form of clusterSource and no write, in the namespace "${namespace}"`, async () => {
    await using cluster = new ManagedCluster();
    const { create, put } = await setUp(cluster, namespace);
    const options = await create("shop", "--plain-config=config/shop");
    const [prefix, key] = [{ prefix: "config/shop/" }, { key: "config/shop" }];
    for (const [index, forms] of [[prefix], [key], [prefix, key]].entries()) {
      await using service = await connectService({
        name: "shop",
        connection: options,
        config: (client) =>
          loadConfig({ schema, sources: forms.map((form) => clusterSource(client, { required: false, ...form })) }),
      });
      await put("config/shop/price", String(index));
      await put("config/shop", JSON.stringify({ price: index }));
      await waitFor("the change is loaded", () => service.config.current.price === index);
      await assert.rejects(service.client.kv.put("config/shop", "{}"), denied);
      await assert.rejects(service.client.kv.put("config/shop/price", "0"), denied);
    }
    await create("search", "--plain-config=config/shop");
    await assert.rejects(create("ci", "--keys=config/shop"), /overlaps with \S*config\/shop\/\* of/);
    await create("billing", "--keys=data");
    await assert.rejects(create("spy", "--plain-config=data"), /gets read access to \S*data\/\*, which overlaps/);
  });

  test(`--calls-shards allows calls, but no write and no read of data, in the namespace "${namespace}"`, async () => {
    await using cluster = new ManagedCluster();
    const { create } = await setUp(cluster, namespace);
    // Neither a member after its caller nor a caller after its member needs confirmation.
    await create("early", "--calls-shards=jobs/accounts");
    await using member = await connect(await create("worker", "--locks=jobs/accounts"));
    await using caller = await connect(await create("gateway", "--calls-shards=jobs/accounts"));
    await using server = createServer((_, response) => response.end("owner")).listen(0, "127.0.0.1");
    await once(server, "listening");
    const address = `127.0.0.1:${(server.address() as AddressInfo).port}`;
    await using view = await watchShards(caller, "jobs/accounts");
    await using shards = startShards(member, "jobs/accounts", { shards: ["acme"], address }, ({ signal }) =>
      once(signal, "abort"),
    );
    await shards.waitForJoin();
    assert.equal((await view.waitForOwner("acme")).address, address);
    assert.equal(await (await view.fetch("acme", "/")).text(), "owner");
    await assert.rejects(view.waitForOwner("unknown"), { code: "NOT_FOUND" });
    await assert.rejects(view.fetch("unknown", "/"), { code: "NOT_FOUND" });
    await assert.rejects(view.add("globex"), denied);
    await assert.rejects(view.remove("acme"), denied);
    await assert.rejects(caller.kv.get("jobs/accounts/cursors/acme"), denied);

    await assert.rejects(create("second", "--locks=jobs/accounts"), /overlaps with \S*jobs\/accounts\/\* of \S*worker/);
    await assert.rejects(create("wide", "--keys=jobs"), /overlaps with \S*accounts\/\/shards\/\* of \S*gateway/);
    await assert.rejects(create("nested", "--calls-shards=jobs/accounts/eu"), /overlaps with .* of \S*worker/);
  });
}

test("any two flags grant the union of their permissions, whatever the role had before", async () => {
  await using cluster = new ManagedCluster();
  const { create } = await setUp(cluster, "");
  const keys = ["a", "a/x", "a/b/x", "a//shards/count", "a/current", "ab"];
  const expected: Record<string, string[]> = {
    "--plain-config=a": ["r", "r", "r", "r", "r", ""],
    "--calls-shards=a": ["", "", "", "r", "", ""],
    "--config=a": ["", "", "", "", "r", ""],
    "--locks=a": ["", "rw", "rw", "rw", "rw", ""],
    "--keys=a/b": ["", "", "rw", "", "", ""],
    "--values=a": ["rw", "rw", "rw", "rw", "rw", ""],
  };
  await using client = await connect(await create("shop"));
  for (const first of ["--plain-config=a", "--calls-shards=a"]) {
    for (const second of Object.keys(expected).reverse()) {
      await create("shop", "--yes", first, second);
      const union = keys.map((_, at) => [expected[first]![at], expected[second]![at]].sort().at(-1));
      assert.deepEqual(await Promise.all(keys.map((key) => accessTo(client, key))), union, `${first} ${second}`);
    }
  }
  await create("shop", "--yes", "--locks=a");
  await assert.rejects(create("shop", "--plain-config=a"), /loses readwrite access to a\/\*/);
});
