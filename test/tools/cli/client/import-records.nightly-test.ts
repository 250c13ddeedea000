// Imports the export of every recipe into every kind of place. The import must be refused with nothing written, or leave
// the recipe as it was exported. The checks know nothing of the table of records.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import {
  Barrier,
  Counter,
  DoubleBarrier,
  Mutex,
  Queue,
  ReadWriteLock,
  Registry,
  Semaphore,
  Topic,
} from "../../../../recipes/index.ts";
import { type Client, connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { callApi } from "../../console/api-client.ts";
import { startConsole } from "../../console/console.ts";
import { runInProcess } from "../run-program.ts";
import { type RecipeCase, recipeCases } from "./recipe-states.ts";

async function startCluster(t: TestContext) {
  const server = await startTestServer();
  const { endpoint } = server;
  const clients: Client[] = [];
  t.after(() => Promise.all(clients.map((client) => client.close())).then(() => server.close()));
  const open = async (namespace = "") =>
    clients.at(clients.push(await connect({ endpoints: endpoint, namespace })) - 1)!;
  const client = await open();
  const run = (args: readonly string[], input = "") => runInProcess([...args, `--endpoints=${endpoint}`], { input });
  const exportAll = async (...flags: string[]) => (await run(["export", "", ...flags])).stdout.toString();
  const entries = async (...flags: string[]) => entriesOf(await exportAll(...flags));
  const clear = () => client.kv.delete({ from: "\0" });
  return { endpoint, client, open, run, exportAll, entries, clear };
}

type Cluster = Awaited<ReturnType<typeof startCluster>>;

/** The lines of the keys that have no lease. */
const entriesOf = (file: string): string[] =>
  file.split("\n").filter((line) => line.startsWith('{"key"') && !line.endsWith('"leased":"yes"}'));
const fileOf = (entries: readonly string[]): string => `${entries.join("\n")}\n{"end":${entries.length}}\n`;
const keyOf = (entry: string): string => JSON.parse(entry).key;
const plainEntry = '{"key":"0-first","value":"plain"}';

/** Returns whether the file was imported. A refusal must name the flag, and must have written nothing. */
async function tryImport(target: Cluster, entries: readonly string[], ...flags: string[]): Promise<boolean> {
  const before = await target.entries();
  const file = fileOf([plainEntry, ...entries]);
  const dryRun = await target.run(["import", "-", "--dry-run", ...flags], file);
  const { status, stderr } = await target.run(["import", "-", ...flags], file);
  assert.equal(dryRun.status, status, "the dry run predicts the result");
  if (status === 0) {
    for (const entry of await target.entries())
      if (entry.includes("0-first")) await target.client.kv.delete(keyOf(entry));
    return true;
  }
  assert.deepEqual([status, /Nothing was written.*--plain-only/.test(stderr)], [3, true], stderr);
  assert.deepEqual(await target.entries(), before);
  return false;
}

async function advanceTo(recipe: RecipeCase, cluster: Cluster, mark: string, steps: number, namespace = "") {
  const client = await cluster.open(namespace);
  const exports: string[][] = [];
  for (let step = 1; step <= steps; step++) {
    await recipe.advance(client, "app/x", mark, step);
    exports.push(await cluster.entries());
  }
  await client.close();
  return exports;
}

for (const [title, recipe] of Object.entries(recipeCases)) {
  test(`importing ${title}`, async (t) => {
    const [source, target] = [await startCluster(t), await startCluster(t)];
    const [older, newer] = (await advanceTo(recipe, source, "staging", 2, "env/")) as [string[], string[]];
    const verify = async (namespace: string, name: string) => {
      await using client = await connect({ endpoints: target.endpoint, namespace });
      await recipe.verify(client, name, "staging", 2);
    };

    await t.test("changes nothing where it was exported, and does not return it to an earlier state", async () => {
      assert.equal(await tryImport(source, newer), true);
      if (await tryImport(source, older)) assert.deepEqual(await source.entries(), newer);
    });

    await t.test("works in an empty place, also after an interruption at any key", async () => {
      for (let written = 0; written < newer.length; written++) {
        await target.clear();
        for (const entry of newer.slice(0, written)) await target.client.kv.put(keyOf(entry), JSON.parse(entry).value);
        assert.equal(await tryImport(target, newer), recipe.isTiedToCluster !== true, `after ${written} keys`);
        if (recipe.isTiedToCluster) return;
        assert.deepEqual(await target.entries(), newer);
      }
      await verify("env/", "app/x");
    });

    await t.test("does not replace or join the state of another environment", async () => {
      await target.clear();
      const client = await target.open("env/");
      for (const step of [1, 2, 3]) {
        await recipe.advance(client, "app/x", "production", step);
        for (const entries of [older, newer]) assert.equal(await tryImport(target, entries), false, `step ${step}`);
      }
      // A namespace can end anywhere in the key of a record.
      for (const namespace of ["env/app/", "env/app/x/", "env/services/app/x/"]) {
        const relative = await source.entries(`--namespace=${namespace}`);
        // What tells the items of Go's layout from plain keys is outside these namespaces.
        if (relative.length === 0 || title.includes("Go's layout")) continue;
        assert.equal(await tryImport(target, relative, `--namespace=${namespace}`), false, namespace);
      }
      await client.close();
    });

    await t.test("is refused under another name or namespace, or works there", async () => {
      const relative = await source.entries("--namespace=env/");
      await target.clear();
      if (await tryImport(target, relative, "--namespace=other/"))
        await assert.doesNotReject(verify("other/", "app/x"));
      await target.clear();
      // The keys of the registry have its prefix before the name.
      if (await tryImport(target, relative, "--add-prefix=copy/"))
        await assert.doesNotReject(title.includes("instance") ? verify("copy/", "app/x") : verify("", "copy/app/x"));
    });

    await t.test("writes none of its keys with --plain-only", async () => {
      await target.clear();
      assert.equal((await target.run(["import", "-", "--plain-only"], fileOf([plainEntry, ...newer]))).status, 0);
      assert.deepEqual(await target.entries(), [plainEntry]);
    });

    await t.test("is not done by plain values, in a file or in the console", async () => {
      await using server = await startConsole({ endpoints: source.endpoint });
      for (const key of newer.map(keyOf)) {
        assert.equal(await tryImport(source, [JSON.stringify({ key, value: "typed" })]), false, key);
        const revision = Number((await source.client.kv.get(key))!.modRevision);
        const put = { key, value: { text: "typed", encoding: "utf-8" }, revision };
        assert.equal((await callApi(server, "/keys/put", { body: put })).status, 400, key);
        assert.equal((await callApi(server, "/keys/delete", { body: { key, revision } })).status, 400, key);
      }
      assert.deepEqual(await source.entries(), newer);
    });
  });
}

test("the leased keys of recipes are not imported without their leases", async (t) => {
  const [source, target] = [await startCluster(t), await startCluster(t)];
  const { client } = source;
  await using _mutex = await new Mutex(client, "mutex").acquire();
  await using _reader = await new ReadWriteLock(client, "rw").read.acquire();
  await using _permit = await new Semaphore(client, "semaphore", { permits: 2 }).acquire();
  await using _entered = await new DoubleBarrier(client, "double", { count: 1 }).enter();
  await using _instance = await new Registry(client).register({ service: "billing", address: "192.0.2.1:80" });
  await new Topic(client, "topic").publish("message");
  await new Counter(client, "counter").add(1);
  const queue = new Queue(client, "queue", { idRetention: "1h" });
  await queue.addAll(["done", "held"], { id: (value) => value });
  await (await queue.take()).done();
  await using _item = await queue.take();
  const { id: leaseId } = await client.lease.grant({ ttl: "60s" });
  // The key of a Go client's lock, and the turn of a contending writer.
  for (const key of ["go/694d7a3c2b1e0f05", `counter/receipts/turns/${leaseId.toString(16)}-0123456789abcdef`])
    await client.kv.put(key, "", { leaseId });

  const leased = (await source.exportAll()).split("\n").filter((line) => line.endsWith('"leased":"yes"}'));
  assert(leased.length >= 10);
  for (const entry of leased) assert.equal(await tryImport(target, [entry], "--leased"), false, entry);
  assert.equal(await tryImport(target, leased), true);
  assert.deepEqual(await target.entries(), []);
});

test("keys that only have the names of records are plain", async (t) => {
  const cluster = await startCluster(t);
  await new Barrier(cluster.client, "barrier").hold();
  const keys = [
    ...["app/current", "app/known-secrets", "app/releases/0000000001", "app/history/0000000001"],
    ...["app/reports/schemas/a", "app/reports/verdicts/0000000001", "app/published/count", "library/readers/a"],
    ...["stats/counts/a", "metrics/00100/0000000000000001", "a/__cache/12345", "b//ids/1", "b//poison/1"],
    ...["c//job/history", "c//job/control/pause", "c//shards/ids/a", "s/.registry/instances/a", "barrier"],
  ];
  const values = ["v1", "3", "12 5", '{"version":1,"values":{}}', '{"pattern":"* * * * *"}', '{"host":"a","pid":1}'];
  await using server = await startConsole({ endpoints: cluster.endpoint });
  for (const value of values) {
    const entries = keys.sort().map((key) => JSON.stringify({ key, value }));
    assert.equal(await tryImport(cluster, entries, "--plain-only"), true);
    assert.deepEqual(await cluster.entries(), entries);
    for (const key of keys) {
      const revision = Number((await cluster.client.kv.get(key))!.modRevision);
      const put = { key, value: { text: "typed", encoding: "utf-8" }, revision };
      assert.equal((await callApi(server, "/keys/put", { body: put })).status, 200, key);
    }
    assert.equal(await tryImport(cluster, entries), true);
  }
});

test("a role on the prefix of a singleton imports its records", async (t) => {
  const { client, run } = await startCluster(t);
  const { users, roles } = client.auth;
  await roles.add("worker");
  await roles.grantPermission("worker", "readwrite", { prefix: "jobs/one/" });
  for (const name of ["root", "worker"]) {
    await users.add(name, "password");
    await users.grantRole(name, name);
  }
  await client.auth.enable();
  const entry = JSON.stringify({ key: "jobs/one//job/history", value: '{"kind":"singleton","results":[]}' });
  const { status, stderr } = await run(["import", "-", "--user=worker:password"], fileOf([entry]));
  assert.equal(status, 0, stderr);
});

test("items are not imported over their retained IDs, or beside the state of Go's layout", async (t) => {
  const cluster = await startCluster(t);
  const retaining = new Queue(cluster.client, "retaining", { idRetention: "24h" });
  await retaining.add("a", { id: "a" });
  const earlier = await cluster.entries();
  await (await retaining.take()).done();
  assert.equal(await tryImport(cluster, earlier), false);

  await new Queue(cluster.client, "go", { keyLayout: "go" }).add("own", { delay: "1h" });
  assert.equal(await tryImport(cluster, ['{"key":"go/00100/0000000000000001","value":"foreign"}']), false);
});

test("a refusal names the commands for a configuration, and no value", async (t) => {
  const [source, target] = [await startCluster(t), await startCluster(t)];
  const recipe = recipeCases["a configuration"]!;
  await recipe.advance(source.client, "releases/api", "staging", 1);
  await recipe.advance(target.client, "releases/api", "production", 1);
  const { stderr } = await target.run(["import", "-"], await source.exportAll());
  assert.match(stderr, /configuration releases\/api.*`quorate config copy`.*`quorate config rollback`/);
  assert.doesNotMatch(stderr, /staging1|production1/);
});

test("an import stops at a recipe that another client has created since the preview", async (t) => {
  const [source, target] = [await startCluster(t), await startCluster(t)];
  const recipe = recipeCases["a configuration"]!;
  await advanceTo(recipe, source, "staging", 3);
  await using server = await startConsole({ endpoints: target.endpoint });
  const request = { format: "jsonl", text: await source.exportAll() };
  const { revision } = (await callApi<{ revision: number }>(server, "/keys/import-preview", { body: request })).body;
  const [own] = await advanceTo(recipe, target, "production", 1);
  assert.equal((await callApi(server, "/keys/import", { body: { ...request, revision } })).status, 409);
  assert.deepEqual(await target.entries(), own);
});

test("the console deletes a whole recipe by its prefix, and a part of one only after a confirmation", async (t) => {
  const cluster = await startCluster(t);
  await advanceTo(recipeCases["a configuration"]!, cluster, "production", 2);
  await using server = await startConsole({ endpoints: cluster.endpoint });
  const remove = async (prefix: string, withRecords?: boolean) =>
    (await callApi(server, "/keys/delete-batch", { body: { prefix, revision: 1000, withRecords } })).status;
  assert.equal(await remove("app/x/history/"), 400);
  assert.equal(await remove("app/x/history/", true), 200);
  assert.equal(await remove("app/x/"), 200);
  assert.deepEqual(await cluster.entries(), []);
});
