// Clients that keep running while their cluster is restored from a snapshot. A restored etcd keeps its cluster ID; our
// member gets a new one, which its clients follow. test/robustness/disaster covers the default restore.
import assert from "node:assert/strict";
import { appendFileSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, type TestContext, test } from "node:test";
import { clusterSource, loadConfig, Mutex, openSession, Registry, Topic } from "../../recipes/index.ts";
import { type Client, type ClientOptions, connect, type QuorateError, type StandardSchema } from "../../sdk/index.ts";
import { Mirror } from "../../tools/cli/mirror/mirror.ts";
import { fastArgs, fastClient, lenientLiveness } from "../sdk/harness.ts";
import { Faults } from "../support/faults.ts";
import { isEtcdOnly, type Target, targets } from "../support/server-under-test.ts";
import { waitFor } from "../support/wait.ts";
import { goValue, startDiscovery } from "../tools/discovery/http-support.ts";

const bump = ["--bump-revision=1000000", "--mark-compacted"];
const credentials = { username: "root", password: "secret" };
const schema: StandardSchema = { "~standard": { version: 1, vendor: "test", validate: (value) => ({ value }) } };
const configOf = (client: Client) =>
  loadConfig({ schema, sources: [clusterSource(client, { prefix: "config/" })], timeout: "1m" });
const shows = (config: object, color: string) => () => JSON.stringify(config) === JSON.stringify({ color });

async function setUp(t: TestContext, target: Target, { hasAuth = false } = {}) {
  const server = await target.start({ args: [...fastArgs, "--bcrypt-cost=4"] });
  const directory = mkdtempSync(join(tmpdir(), "quorate-restore-"));
  const path = join(directory, "snapshot.db");
  const clients: Client[] = [];
  t.after(async () => {
    await Promise.all(clients.map((client) => client.close()));
    await server.kill();
    await server.dispose();
    rmSync(directory, { recursive: true });
  });
  const open = async (options: Partial<ClientOptions> = {}): Promise<Client> => {
    const client = await connect({
      endpoints: server.endpoint,
      ...fastClient,
      ...lenientLiveness,
      ...(hasAuth ? { credentials } : {}),
      ...options,
    });
    clients.push(client);
    return client;
  };
  await using admin = await open();
  if (hasAuth) {
    await admin.auth.users.add(credentials.username, credentials.password);
    await admin.auth.users.grantRole(credentials.username, "root");
    await admin.auth.enable();
    // Later tokens then contain a Raft index that the restored cluster does not reach.
    for (let count = 0; count < 100; count++) await admin.kv.put("filler", "");
  }
  await admin.kv.put("config/color", "saved");
  const save = async (): Promise<void> => {
    await using client = await open();
    for await (const chunk of client.maintenance.snapshot()) appendFileSync(path, chunk.blob);
  };
  const restore = (flags: readonly string[] = []): Promise<void> => {
    const ours = flags.length === 0 ? "--exact" : "--max-session-ttl=0s";
    return server.restore(path, target.name === "quorate" ? [...flags, ours] : flags);
  };
  return { server, open, save, restore };
}

for (const target of targets().filter(({ name }) => name === "etcd" || !isEtcdOnly)) {
  describe(`restoring ${target.name}`, { concurrency: 3 }, () => {
    for (const hasAuth of [true, false]) {
      const auth = hasAuth ? "with auth" : "without auth";

      test(`config returns to the restored value, ${auth}`, async (t) => {
        const { open, save, restore } = await setUp(t, target, { hasAuth });
        await save();
        const client = await open({ liveness: { probeAfter: 500, deadAfter: 1000 } });
        await (await open()).kv.put("config/color", "undone");
        await using config = await configOf(client);
        await restore(bump);
        await waitFor("the restored value is shown", shows(config, "saved"));
        assert.equal(config.state, "live");
      });

      test(`a client that rejects the store warns once, stays lost and is not live, ${auth}`, async (t) => {
        const { server, open, save, restore } = await setUp(t, target, { hasAuth });
        const warnings: string[] = [];
        const onWarning = ({ name, message }: Error): void => {
          if (name === "QuorateClusterWarning" && message.includes(server.endpoint)) warnings.push(message);
        };
        process.on("warning", onWarning);
        t.after(() => void process.off("warning", onWarning));
        await save();
        await using writer = await open();
        await writer.kv.put("config/color", "undone");
        await writer.close();
        const client = await open({ storeReplacedPolicy: "reject", liveness: { probeAfter: 500, deadAfter: 1000 } });
        await using config = await configOf(client);
        await restore();
        await waitFor("the config retries", () => config.state === "retrying");
        const statuses: string[] = [];
        client.on("state", (status) => statuses.push(status));
        const failures = (): number => client.inspect().endpoints[0]!.failures;
        const before = failures();
        await waitFor("the member is checked again", () => failures() > before);
        assert.deepEqual([client.state, statuses], ["rejected", []]);
        assert.equal(warnings.length, 1);
        assert.match(warnings[0]!, /restart the process, or connect with storeReplacedPolicy: "follow"/);
      });
    }

    for (const [kind, options] of [
      ["deadlines", () => ({ timeout: 1000 })],
      ["signals", () => ({ signal: AbortSignal.timeout(1000) })],
    ] as const) {
      test(`requests that time out by ${kind} lead to a new login`, async (t) => {
        const { open, save, restore } = await setUp(t, target, { hasAuth: true });
        const client = await open();
        await client.kv.get("config/color");
        await save();
        await restore(bump);
        await waitFor("a read succeeds", () =>
          client.kv.get("config/color", options()).then(
            (kv) => kv?.value === "saved",
            (error: QuorateError) => {
              assert.match(error.code, /^(TIMEOUT|ABORTED|UNAVAILABLE|CLUSTER_MISMATCH)$/);
              return false;
            },
          ),
        );
      });
    }

    test("a watch for puts reports the restored value", async (t) => {
      const { open, save, restore } = await setUp(t, target);
      const client = await open();
      await save();
      await client.kv.put("config/color", "undone");
      await using watch = client.watch("config/color", { only: "put" });
      await watch.ready;
      await restore(bump);
      const { value: batch } = await watch.next();
      assert.equal(batch?.kind, "resync");
      assert.deepEqual(
        batch.events.map((event) => event.type === "put" && event.kv.value),
        ["saved"],
      );
    });

    test("config accepts lower revisions when its client follows the store", async (t) => {
      const { open, save, restore } = await setUp(t, target);
      const client = await open({ storeReplacedPolicy: "follow" });
      await save();
      await client.kv.put("config/color", "undone");
      await using config = await configOf(client);
      await restore();
      await waitFor("the restored value is shown", shows(config, "saved"));
      assert.equal(config.revision, client.revision);
    });

    for (const previous of ["its own", "its predecessor's"]) {
      test(`a registration overwrites ${previous} restored record`, async (t) => {
        const { open, save, restore } = await setUp(t, target);
        const client = await open();
        const instance = { service: "web", id: "a", address: "10.0.0.1:80", metadata: { state: "saved" } };
        const register = (by: Client) => new Registry(by, { session: { ttl: "1m" } }).register(instance);
        let registration = await register(client);
        await save();
        if (previous !== "its own") {
          const predecessor = registration;
          registration = await register(await open());
          // Otherwise it would claim the restored record as its own and replace its successor.
          await predecessor.close();
        }
        await registration.update({ metadata: { state: "current" } });
        await restore(bump);
        const reader = await open();
        await waitFor("the record is current", async () =>
          /current/.test((await reader.kv.get("services/web/a"))?.value ?? ""),
        );
      });
    }

    test("a registration overwrites its restored record if its watch missed the undone write", async (t) => {
      const { open, save, restore } = await setUp(t, target);
      using faults = new Faults();
      const client = await open({ dial: faults.dial });
      const registry = new Registry(client, { session: { ttl: "1m" } });
      const registration = await registry.register({ service: "web", id: "a", address: "10.0.0.1:80" });
      // From then on, a resync reports only what differs from the last event, which the restored record does not.
      await waitFor("the watch knows the record", () => client.inspect().watches.some((w) => w.keysKnown === 1));
      await save();
      const stalled = faults.stallStream("Watch/Watch");
      await registration.update({ metadata: { state: "current" } });
      await stalled;
      await restore(bump);
      const reader = await open();
      await waitFor("the record is current", async () =>
        /current/.test((await reader.kv.get("services/web/a"))?.value ?? ""),
      );
    });

    test("discovery serves the restored address, and the revision of the service rises", async (t) => {
      const { open, save, restore } = await setUp(t, target);
      const client = await open();
      await client.kv.put("services/web/a", goValue("10.0.0.1:80"));
      await save();
      await client.kv.put("services/web/a", goValue("10.0.0.2:80"));
      await using catalog = await new Registry(client).openCatalog();
      // A stale view ends blocking queries early, so a slow restore would decide the response.
      await using discovery = await startDiscovery(client, { staleAfterMs: Number.POSITIVE_INFINITY });
      const { revision } = catalog;
      let changedRevision = 0n;
      catalog.on("change", ({ deltas }) => (changedRevision = deltas.get("web")?.revision ?? changedRevision));
      const { index } = await discovery.get("/v1/health/service/web");
      await restore(bump);
      const { json } = await discovery.get(`/v1/health/service/web?index=${index}&wait=30s`);
      assert.equal(json[0].Service.Address, "10.0.0.1");
      await waitFor("the revision rises", () => changedRevision > revision);
    });

    test("a lock that was acquired after the snapshot is lost", async (t) => {
      const { open, save, restore } = await setUp(t, target);
      const client = await open();
      const session = await openSession(client, { ttl: "1m" });
      await save();
      const lock = await new Mutex(client, "lock", { session }).acquire();
      await restore(bump);
      await waitFor("the holder is notified", () => lock.lost !== undefined);
      assert((await new Mutex(await open(), "lock").acquire()).token > lock.token);
    });

    test("a topic reader fails if its position is ahead of the store", async (t) => {
      const { open, save, restore } = await setUp(t, target);
      const client = await open({ storeReplacedPolicy: "follow" });
      await save();
      await client.kv.put("config/color", "undone");
      await using reader = new Topic(client, "news").read({ signal: t.signal });
      await reader.ready;
      await restore();
      await assert.rejects(reader.next(), { code: "FUTURE_REVISION", message: /is ahead of store revision/ });
    });

    // Leases and mirrors end when the cluster ID changes, so only a restored etcd can keep them.
    if (target.name !== "etcd") return;

    test("keepalives that time out lead to a new login", async (t) => {
      const { open, save, restore } = await setUp(t, target, { hasAuth: true });
      const client = await open();
      const lease = await client.lease.open({ ttl: "30s" });
      await save();
      await restore(bump);
      const { deadlineMs } = lease;
      await waitFor("the lease is renewed", () => lease.deadlineMs > deadlineMs);
    });

    test("make-mirror copies the restored value", async (t) => {
      const { open, save, restore } = await setUp(t, target);
      const source = await open();
      const destination = await (await setUp(t, target)).open();
      await save();
      await source.kv.put("config/color", "undone");
      const stop = new AbortController();
      const prefix = Buffer.from("config/");
      const mirror = new Mirror({
        source,
        destination,
        prefix,
        destinationPrefix: prefix,
        startRevision: 0n,
        maxOperations: 128,
        deletesOthers: false,
        signal: stop.signal,
        log: () => undefined,
      });
      const ended = assert.rejects(mirror.run(), { name: "AbortError" });
      const has = (value: string) => async () => (await destination.kv.get("config/color"))?.value === value;
      await waitFor("the initial copy is complete", has("undone"));
      await restore(bump);
      await waitFor("the restored value is copied", has("saved"));
      stop.abort();
      await ended;
    });
  });
}
