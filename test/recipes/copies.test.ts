// Two copies of the package in one process, as Next.js bundles them for instrumentation.ts and for the routes. One copy
// creates the client, and both use it.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { compileFunction } from "node:vm";
import * as grpc from "@grpc/grpc-js";
import { transformSync } from "esbuild";
import * as modules from "../../recipes/everything.ts";
import { startTestServer, type TestServer } from "../../server/testing/index.ts";
import { clientPackageDir } from "../support/built.ts";
import { Faults } from "../support/faults.ts";
import { repositoryRoot } from "../support/paths.ts";
import { waitFor } from "../support/wait.ts";

type Package = typeof modules;

const bundlePath = join(clientPackageDir, "index.js");
const bundle = readFileSync(bundlePath, "utf8");
const { version } = JSON.parse(readFileSync(join(repositoryRoot, "package.json"), "utf8")) as { version: string };

function load(source: string): Package {
  const module = { exports: {} };
  const run = compileFunction(source, ["module", "exports", "require", "__filename", "__dirname"]);
  run(module, module.exports, createRequire(bundlePath), bundlePath, dirname(bundlePath));
  return module.exports as Package;
}

const minify = (source: string): string => transformSync(source, { minify: true, format: "cjs" }).code;

const first = load(bundle);
const second = load(minify(bundle));

const schema = { "~standard": { version: 1, vendor: "test", validate: (value: unknown) => ({ value }) } } as const;
const credentials = { username: "root", password: "secret" };

async function startServer(): Promise<TestServer> {
  const server = await startTestServer();
  await using admin = await modules.connect(server.clientOptions);
  await admin.auth.users.add("root", credentials.password);
  await admin.auth.roles.add("root");
  await admin.auth.users.grantRole("root", "root");
  await admin.auth.enable();
  return server;
}

test("instanceof recognizes the errors of another copy, and only their own classes", async () => {
  assert.doesNotMatch(String(second.TimeoutError), /^class\s+_?TimeoutError/, "the minifier renames classes");
  const classesOf = (copy: Package) =>
    Object.entries(copy).filter(([name]) => name.endsWith("Error")) as [string, new (...args: unknown[]) => Error][];
  assert(classesOf(first).length > 10);
  for (const [created, type] of classesOf(first)) {
    const error: unknown = Object.create(type.prototype);
    const matching = classesOf(second).filter(([, other]) => error instanceof other);
    assert.deepEqual(new Set(matching.map(([name]) => name)), new Set([created, "QuorateError"]));
  }
  for (const value of [undefined, null, "TIMEOUT", new Error("other"), { name: "TimeoutError", code: "TIMEOUT" }]) {
    assert(!((value as unknown) instanceof second.QuorateError));
  }
});

test("an application's subclass of an error has only its own instances", () => {
  class SlowCheckout extends first.TimeoutError {}
  assert(new SlowCheckout("slow") instanceof SlowCheckout);
  assert(new SlowCheckout("slow") instanceof second.TimeoutError);
  assert(!(new first.TimeoutError("slow") instanceof SlowCheckout));
});

for (const lost of ["acquisition", "release"] as const) {
  test(`a lost response to the ${lost} of a lock neither fails the call nor leaves the lock held`, async () => {
    await using server = await startServer();
    using faults = new Faults();
    // The faults are errors of the unbundled modules, so those create the client.
    await using client = await modules.connect({ ...server.clientOptions, credentials, dial: faults.dial });
    const loseResponse = (): void => faults.holdResponse("KV/Txn").drop();
    if (lost === "acquisition") loseResponse();
    await new second.Mutex(client, "lock").runExclusive(() => lost === "release" && loseResponse());
    assert.equal(faults.drops, 1);
    assert.deepEqual(await client.kv.keys({ prefix: "lock/" }), []);
  });
}

test("lock calls of both copies succeed and exclude each other while the store restarts", async () => {
  await using server = await startServer();
  await using client = await first.connect({ ...server.clientOptions, credentials });
  const failures: unknown[] = [];
  let [calls, holders, isDone] = [0, 0, false];
  const work = async (copy: Package): Promise<void> => {
    while (!isDone) {
      const hold = async (): Promise<void> => {
        assert.equal(++holders, 1);
        await setImmediate();
        holders--;
      };
      await new copy.Mutex(client, "lock")
        .runExclusive(hold, { timeout: "20s" })
        .catch((error) => failures.push(error));
      calls++;
    }
  };
  const workers = [first, second, second, second].map(work);
  try {
    for (let restart = 0; restart < 5 && failures.length === 0; restart++) {
      await server.crash();
      const wanted = calls + 20;
      await waitFor("the calls continue", () => calls >= wanted || failures.length > 0);
    }
  } finally {
    isDone = true;
    await Promise.all(workers);
  }
  assert.deepEqual(failures, []);
  assert.deepEqual(await client.kv.keys({ prefix: "lock/" }), []);
});

test("a client has one default session, and one queue of local holders", async () => {
  await using server = await startServer();
  await using client = await first.connect({ ...server.clientOptions, credentials });
  await using _held = await new first.Mutex(client, "a").acquire();
  await using _other = await new second.Mutex(client, "b").acquire();
  assert.equal((await client.lease.list()).length, 1);
  const waiting = new second.Mutex(client, "a").acquire({ timeout: 50 });
  await assert.rejects(waiting, { code: "TIMEOUT", message: /this process holds it/ });
});

test("a session, locks and transactions of one copy work with the recipes of the other", async () => {
  await using server = await startServer();
  await using client = await first.connect({ ...server.clientOptions, credentials });
  await using session = await first.openSession(client);
  const locks = [new first.Mutex(client, "a", { session }), new second.Mutex(client, "b", { session })];
  await using both = await second.acquireLocks(locks);
  assert.equal(await new second.Mutex(client, "a", { session }).tryAcquire(), undefined);
  const txn = client
    .txn()
    .if(second.compare("data").missing())
    .then(second.op.put("data", 1, { codec: second.jsonCodec() }));
  assert.equal((await both.commit(txn)).succeeded, true);
  assert.equal((await client.lease.list()).length, 1);
});

test("a configuration loads from the sources of another copy, and copies its releases", async () => {
  await using server = await startServer();
  await using client = await first.connect({ ...server.clientOptions, credentials });
  const staging = new first.ConfigReleases(client, "staging");
  await staging.publish({ port: 80 });
  await new second.ConfigReleases(client, "production").copy(staging);
  await using config = await second.loadConfig({ schema, sources: [first.releaseSource(client, "production")] });
  assert.deepEqual(config.current, { port: 80 });
});

test("the gRPC resolver of one copy keeps the authorities of the other", async (t) => {
  await using server = await startServer();
  await using client = await first.connect({ ...server.clientOptions, credentials });
  await using _instance = await new first.Registry(client).register({
    service: "store",
    address: new URL(server.endpoint).host,
  });
  using _a = first.registerGrpcResolver(grpc, new first.Registry(client), { authority: "a" });
  using _b = second.registerGrpcResolver(grpc, new second.Registry(client), { authority: "b" });
  const channel = new grpc.Channel("quorate://a/store", grpc.credentials.createInsecure(), {});
  t.after(() => channel.close());
  const { READY, TRANSIENT_FAILURE } = grpc.connectivityState;
  await waitFor("the channel has connected", () =>
    [READY, TRANSIENT_FAILURE].includes(channel.getConnectivityState(true)),
  );
  assert.equal(channel.getConnectivityState(false), READY);
});

test("the objects of another version are rejected with both versions", async (t) => {
  const other = load(bundle.replaceAll(JSON.stringify(version), '"99.0.0"'));
  await using server = await startServer();
  await using client = await first.connect({ ...server.clientOptions, credentials });
  await using own = await other.connect({ ...server.clientOptions, credentials });
  await using session = await first.openSession(client);
  const body = (): void => undefined;
  const uses: { readonly [name: string]: () => unknown } = {
    Barrier: () => new other.Barrier(client, "x"),
    ConfigReleases: () => new other.ConfigReleases(client, "x"),
    Counter: () => new other.Counter(client, "x"),
    DoubleBarrier: () => new other.DoubleBarrier(client, "x", { count: 1 }),
    Election: () => new other.Election(client, "x"),
    Mutex: () => new other.Mutex(client, "x"),
    Queue: () => new other.Queue(client, "x"),
    ReadWriteLock: () => new other.ReadWriteLock(client, "x"),
    Registry: () => new other.Registry(client),
    Semaphore: () => new other.Semaphore(client, "x", { permits: 1 }),
    SharedValue: () => new other.SharedValue(client, "x"),
    Topic: () => new other.Topic(client, "x"),
    acquireLocks: () => other.acquireLocks([new other.Mutex(own, "x"), new first.Mutex(client, "y")]),
    clusterSource: () => other.clusterSource(client, { key: "x" }),
    listConfigs: () => other.listConfigs(client),
    loadConfig: () => other.loadConfig({ schema, sources: [first.clusterSource(client, { key: "x" })] }),
    openSession: () => other.openSession(client),
    registerGrpcResolver: () => other.registerGrpcResolver(grpc, new first.Registry(client)),
    releaseSource: () => other.releaseSource(client, "x"),
    runOnce: () => other.runOnce(client, "x", body),
    defaultSession: () => other.defaultSession(client),
    startSchedule: () => other.startSchedule(client, "x", "0 3 * * *", body),
    startShards: () => other.startShards(client, "x", { shards: 1 }, body),
    watchShards: () => other.watchShards(client, "x"),
    startSingleton: () => other.startSingleton(client, "x", body),
    "a condition": () => own.txn().if(first.compare("x").missing()),
    "an operation": () => own.txn().then(first.op.get("x")),
    "a session": () => new other.Mutex(own, "x", { session }),
    "a source of releases": () => new other.ConfigReleases(own, "x").copy(new first.ConfigReleases(client, "y")),
  };
  for (const [name, use] of Object.entries(uses)) {
    await t.test(name, () =>
      assert.rejects(
        async () => use(),
        (error) => {
          assert(error instanceof first.QuorateError, String(error));
          assert.equal(error.code, "VERSION_MISMATCH");
          return error.message.includes(version) && error.message.includes("99.0.0");
        },
      ),
    );
  }
  // Each version works with its own client.
  await new other.Mutex(own, "x").runExclusive(body);
});
