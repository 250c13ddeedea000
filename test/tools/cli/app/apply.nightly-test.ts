// `app apply` and `app export`: environments, confirmations, the stored declaration, and roles that were edited by hand.
import assert from "node:assert/strict";
import { copyFileSync, existsSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { AlarmRequest_AlarmAction, AlarmType } from "../../../../proto/gen/etcdserverpb/rpc.ts";
import { Mutex } from "../../../../recipes/index.ts";
import { rpcMethods } from "../../../../sdk/for-recipes.ts";
import { lockNameOf } from "../../../../tools/cli/app/namespace-lock.ts";
import { waitFor } from "../../../support/wait.ts";
import { runInProcess } from "../run-program.ts";
import { type AppCluster, appClusters, connectWith } from "./app-cluster.ts";

const shop = `applications:
  api: { calls: [billing], queues: [mails], config: [config/shop] }
  worker: { queues: [mails], schedules: [jobs/nightly], config: [config/shop] }
`;

/** The cluster of the running test. */
let cluster: AppCluster;
const clusters = appClusters();

function testEach(title: string, body: () => Promise<void>): void {
  for (const [kind, getCluster] of clusters) {
    test(`${kind}: ${title}`, async () => {
      cluster = await getCluster();
      await body();
    });
  }
}

const apply = (namespace: string, file: string, flags = "") =>
  cluster.run(`app apply -f - --namespace=${namespace} --output=${cluster.dir} ${flags}`.trim(), file);
async function mustApply(namespace: string, file: string, flags = ""): Promise<void> {
  const { status, stderr } = await apply(namespace, file, flags);
  assert.equal(status, 0, stderr);
}
const exported = async (namespace: string) =>
  JSON.parse(await cluster.must(`app export --namespace=${namespace} -w json`)).applications;
const fileOf = (name: string): string => join(cluster.dir, `${name}.context.json`);
/** Changes whenever a user, a role, a key or a file does. */
async function stateOf(): Promise<unknown> {
  const { header, revision } = await cluster.root.auth.status();
  const files = readdirSync(cluster.dir).map((name) => readFileSync(join(cluster.dir, name), "utf8"));
  return [header.revision, revision, files];
}
async function assertUnchanged(status: number, message: RegExp, ...args: Parameters<typeof apply>): Promise<void> {
  const before = await stateOf();
  const result = await apply(...args);
  assert.match(result.stderr, message);
  assert.deepEqual([result.status, await stateOf()], [status, before]);
}

testEach("one file provisions two environments, and applying it again changes nothing", async () => {
  await assertUnchanged(
    10,
    /create staging\/api\n {2}\+ read staging\/services\/billing\/\*/,
    "staging/",
    shop,
    "--dry-run",
  );
  for (const namespace of ["staging/", "production/"]) await mustApply(namespace, shop);
  for (const flags of ["", "--dry-run", "--prune"]) await assertUnchanged(0, /No changes/, "staging/", shop, flags);
  if (process.platform !== "win32") assert.equal(statSync(fileOf("staging-api")).mode & 0o777, 0o600);
  await using api = await connectWith(fileOf("staging-api"));
  await api.kv.put("mails/a", "");
  await using outside = api.clone({ namespace: "" });
  for (const key of ["production/mails/a", ".quorate/apps/staging/api"])
    await assert.rejects(outside.kv.get(key), { code: "PERMISSION_DENIED" });
  assert.deepEqual(await exported("production/"), {
    api: { calls: ["billing"], config: ["config/shop"], queues: ["mails"] },
    worker: { config: ["config/shop"], schedules: ["jobs/nightly"], queues: ["mails"] },
  });
  await assertUnchanged(0, /No changes/, "staging/", await cluster.must("app export --namespace=production/"));
  const forgotten = await cluster.run("app export");
  assert.match(forgotten.stderr, /all are in other namespaces; set --namespace to one of .*staging\//);
  assert.deepEqual([forgotten.status, forgotten.stdout.length], [1, 0]);
  for (const command of ["app export", "app apply -f - --dry-run"]) {
    const args = [...command.split(" "), `--context=${fileOf("staging-api")}`];
    assert.match((await runInProcess(args, { input: shop })).stderr, /log in as a user with the root role/);
  }
});

testEach("nothing is taken away, shared by accident or deleted without a confirmation", async () => {
  await mustApply("c/", shop);
  const narrower = shop.replace("calls: [billing], ", "");
  await assertUnchanged(1, /c\/api loses read access to c\/services\/billing.*--yes/s, "c/", narrower);
  const clash = `${shop}  other: { locks: [mails] }`;
  await assertUnchanged(1, /c\/other gets readwrite access to c\/mails\/\*, which overlaps/, "c/", clash);
  const onlyApi = shop.replace(/ {2}worker.*\n/, "");
  await assertUnchanged(0, /Not in the file, and kept: c\/worker\n/, "c/", onlyApi);
  await assertUnchanged(1, /c\/worker is deleted.*--yes/s, "c/", onlyApi, "--prune");
  await assertUnchanged(10, /delete c\/worker/, "c/", onlyApi, "--prune --dry-run --yes");
  // The applications of another namespace are not this file's, although their names start with its namespace.
  await assertUnchanged(0, /No changes/, "", "applications: {}", "--prune --yes");
  await mustApply("c/", onlyApi, "--prune --yes");
  assert.deepEqual(Object.keys(await exported("c/")), ["api"]);
  assert.equal(await cluster.root.kv.get(".quorate/apps/c/worker"), undefined);
});

testEach("a mistake in one application is found before another is created", async () => {
  writeFileSync(fileOf("m-second"), '{"version":1,"endpoints":["127.0.0.1:1"]}');
  await cluster.must("user add m/taken:pw");
  for (const [second, status, message] of [
    ["second: {}", 1, /is not the file of m\/second/],
    ["taken: {}", 1, /a user of that name exists/],
    ["first-a/b: {}", 1, /is nested with/],
    ["first/a: {}", 1, /is also the file of m\/first-a/],
    ["b: { keys: [services] }", 128, /overlaps with the service registry/],
  ] as const)
    await assertUnchanged(status, message, "m/", `applications: { first-a: {}, ${second} }`);
});

testEach(
  "a role that was edited by hand is exported as it is, and apply restores it after a confirmation",
  async () => {
    const file = "applications: { api: { locks: [a], counters: [b] } }";
    await mustApply("h/", file);
    const { roles } = cluster.root.auth;
    await roles.grantPermission("app:h/api", "read", { prefix: "shared/" });
    for (const keys of ["h/b", { prefix: "h/services/api/" }]) await roles.revokePermission("app:h/api", keys);
    const { stdout, stderr } = await cluster.run("app export --namespace=h/ -w json");
    assert.match(stderr, /adds a permission.*has changed since it was declared/s);
    const ranges = [
      { access: "readwrite", prefix: "b/" },
      { access: "read", prefix: "shared/", absolute: true },
    ];
    assert.deepEqual(JSON.parse(stdout.toString()).applications, { api: { locks: ["a"], ranges } });
    await assertUnchanged(1, /\+ readwrite h\/b\n.*loses read access to shared\/\*/s, "h/", file);
    const credentials = readFileSync(fileOf("h-api"), "utf8");
    await mustApply("h/", file, "--yes");
    assert.deepEqual(await exported("h/"), { api: { locks: ["a"], counters: ["b"] } });
    assert.equal(readFileSync(fileOf("h-api"), "utf8"), credentials);
  },
);

testEach("a stored declaration grants nothing, and without one an application is exported as ranges", async () => {
  await cluster.must(`app create api --namespace=r/ --queues=mails --output=${fileOf("r-api")}`);
  const { kv, auth } = cluster.root;
  const key = ".quorate/apps/r/api";
  const stored = { version: 1, namespace: "r/", servicePrefix: "services/", uses: { queues: ["mails"] } };
  assert.deepEqual(JSON.parse((await kv.get(key))!.value), stored);
  const mails = { access: "readwrite", prefix: "mails/" };
  for (const value of [{ ...stored, uses: { keys: ["secrets"] } }, { ...stored, version: 2 }, "{"]) {
    await kv.put(key, typeof value === "string" ? value : JSON.stringify(value));
    assert.deepEqual(await exported("r/"), { api: { ranges: [mails] } });
  }
  await kv.delete(key);
  await auth.roles.grantPermission("app:r/api", "write", { from: "r/n", to: "r/p" });
  await auth.roles.grantPermission("app:r/api", "read", "r/one");
  await auth.roles.grantPermission("app:r/api", "read", { from: "z" });
  const ranges = [
    mails,
    { access: "write", from: "n", to: "p" },
    { access: "read", key: "one" },
    { access: "read", from: "z", absolute: true },
  ];
  assert.deepEqual(await exported("r/"), { api: { ranges } });
  const listed = await cluster.must("app list --namespace=r/");
  await assertUnchanged(0, /Not in the file, and kept: r\/api/, "r/", "applications: {}", "--prune --yes");
  await mustApply("r/", await cluster.must("app export --namespace=r/"));
  assert.equal(await cluster.must("app list --namespace=r/"), listed);
  await cluster.must("app delete api --namespace=r/");
  assert.equal(await kv.get(key), undefined);
});

testEach("a pending file does not bring back revoked credentials", async () => {
  const file = "applications: { api: {} }";
  await mustApply("p/", file);
  const leaked = readFileSync(fileOf("p-api"), "utf8");
  await cluster.must("app revoke api --namespace=p/");
  await cluster.must(`app reissue api --namespace=p/ --output=${fileOf("p-api")} --yes`);
  copyFileSync(fileOf("p-api"), fileOf("p-deployed"));
  writeFileSync(`${fileOf("p-api")}.pending`, leaked);
  await mustApply("p/", file);
  assert.equal(existsSync(`${fileOf("p-api")}.pending`), false);
  assert.notEqual(readFileSync(fileOf("p-api"), "utf8"), leaked);
  await using deployed = await connectWith(fileOf("p-deployed"));
  await deployed.kv.put("services/api/a", "");
});

testEach("commands that run at once leave files that work", async () => {
  const file = "applications: { api: { keys: [a, b, c] }, worker: { keys: [d] } }";
  const assertWorks = async (name: string): Promise<void> => {
    await using client = await connectWith(fileOf(`t-${name}`));
    await client.kv.put(`services/${name}/a`, "");
  };
  await Promise.all([apply("t/", file), apply("t/", file), apply("t/", file)]);
  for (const name of ["api", "worker"]) await assert.doesNotReject(assertWorks(name));
  await assertUnchanged(0, /No changes/, "t/", file);
  const reissue = () => cluster.must(`app reissue api --namespace=t/ --output=${fileOf("t-api")} --yes`);
  await Promise.all([reissue(), reissue(), reissue()]);
  await assert.doesNotReject(assertWorks("api"));
});

/** Holds the lock of a namespace, starts an apply, and runs `meanwhile` while that waits. */
async function applyAfter(meanwhile: () => Promise<unknown>, namespace: string, file: string, flags = "") {
  const mutex = new Mutex(cluster.root, lockNameOf(namespace));
  await using lock = await mutex.acquire();
  let hasEnded = false;
  const waiting = apply(namespace, file, flags).finally(() => (hasEnded = true));
  await waitFor("the command waits or ends", async () => hasEnded || (await mutex.inspect()).waiters.length > 0);
  await meanwhile();
  assert.equal(hasEnded, false, "the command waits for the lock");
  await lock.release();
  const result = await waiting;
  assert.equal((await mutex.inspect()).holder, undefined);
  return result;
}

testEach("a command waits for the lock of its own namespace", async () => {
  const file = "applications: { api: {} }";
  const { status, stderr } = await applyAfter(() => mustApply("l/nested/", file), "l/", file);
  assert.match(stderr, /Waiting for another command/);
  assert.deepEqual([status, existsSync(fileOf("l-api"))], [0, true]);
});

testEach("a difference that is outdated is not applied", async () => {
  await mustApply("d/", "applications: { api: {} }");
  const grant = () => cluster.root.auth.roles.grantPermission("app:d/api", "readwrite", "d/other");
  const { status, stderr } = await applyAfter(grant, "d/", "applications: { api: { keys: [a] } }");
  assert.match(stderr, /another command has changed these applications/);
  assert.deepEqual([status, await exported("d/")], [7, { api: { ranges: [{ access: "readwrite", key: "other" }] } }]);
});

testEach("an application of another namespace is not taken over", async () => {
  await mustApply("o/eu/", "applications: { api: {} }");
  await assertUnchanged(1, /application in the namespace "o\/eu\/"/, "o/", "applications: { eu/api: {} }", "--yes");
});

testEach("ranges that start at the same key are narrowed one by one", async () => {
  const forms = ["key: a", "prefix: a", "from: a, to: c"];
  const declare = (writable: number): string => {
    const ranges = forms.map((keys, index) => `{ access: ${index < writable ? "readwrite" : "read"}, ${keys} }`);
    return `applications: { api: { ranges: [${ranges.join()}] } }`;
  };
  for (let writable = forms.length; writable >= 0; writable--) {
    await mustApply("s/", declare(writable), "--yes");
    const { permissions } = await cluster.root.auth.roles.get("app:s/api");
    const types = permissions.filter(({ key }) => key === "s/a").map(({ type }) => type);
    assert.deepEqual(types.sort(), forms.map((_, index) => (index < writable ? "readwrite" : "read")).sort());
  }
});

testEach("the difference shows a range without an end in words", async () => {
  const ranges = '{ access: read, prefix: "", absolute: true }, { access: read, from: z, absolute: true }';
  const file = `applications: { api: { ranges: [${ranges}] } }`;
  await assertUnchanged(10, /\+ read \*\n {2}\+ read \[z, <open ended>\n/, "e/", file, "--dry-run");
});

async function whileFull<Result>(work: () => Promise<Result>): Promise<Result> {
  const { memberId } = (await cluster.root.auth.status()).header;
  const alarm = { action: AlarmRequest_AlarmAction.ACTIVATE, alarm: AlarmType.NOSPACE, memberID: BigInt(memberId) };
  await cluster.root.raw.call(rpcMethods.maintenance.alarm, alarm);
  try {
    return await work();
  } finally {
    await cluster.must("alarm disarm");
  }
}

testEach("permissions can be changed while the store is full", async () => {
  await mustApply("f/", "applications: { api: { keys: [a] } }");
  const { status, stderr } = await whileFull(() => apply("f/", "applications: { api: {} }", "--yes"));
  assert.match(stderr, /failed to lock the applications.*failed to store the declaration/s);
  assert.deepEqual([status, await exported("f/")], [0, { api: {} }]);
});

testEach("no credentials are written while the store is full", async () => {
  await mustApply("g/", "applications: { api: {} }");
  const stateOf = async () => [
    readdirSync(cluster.dir),
    readFileSync(fileOf("g-api"), "utf8"),
    await cluster.must("app list --namespace=g/"),
  ];
  const before = await stateOf();
  const results = await whileFull(() =>
    Promise.all([
      ...[1, 2].map(() => apply("g/", "applications: { api: { keys: [a] }, worker: {} }")),
      cluster.run(`app create other --namespace=g/ --output=${fileOf("g-other")}`),
      cluster.run(`app reissue api --namespace=g/ --output=${fileOf("g-api")} --yes`),
    ]),
  );
  assert.deepEqual(await stateOf(), before);
  for (const { status, stderr } of results) {
    assert.match(stderr, /failed to lock the applications.*nothing was changed/s);
    assert.equal(status, 1);
  }
  await using api = await connectWith(fileOf("g-api"));
  await api.kv.put("services/api/a", "");
});

testEach("commands that are confirmed in advance all succeed when they run at once", async () => {
  const create = (name: string, namespace: string) =>
    cluster.must(`app create ${name} --queues=mails --yes --namespace=${namespace} --output=${fileOf(`all-${name}`)}`);
  const names = ["a", "b", "c", "d"];
  await Promise.all(names.map((name) => create(name, "c/")));
  await Promise.all(names.map(() => create("same", "c/")));
  const file = "applications: { e: { queues: [mails] }, f: { queues: [mails] } }";
  await Promise.all([create("g", "c/"), ...names.map(() => mustApply("c/", file, "--yes"))]);
  for (const path of [...[...names, "same", "g"].map((name) => `all-${name}`), "c-e", "c-f"].map(fileOf)) {
    await using client = await connectWith(path);
    await client.kv.put("mails/x", "");
  }
});

testEach("a confirmed command shows the difference that it finds after the wait", async () => {
  await mustApply("y/", "applications: { api: {} }");
  const grant = () => cluster.root.auth.roles.grantPermission("app:y/api", "readwrite", "y/other");
  const { status, stdout, stderr } = await applyAfter(grant, "y/", "applications: { api: { keys: [a] } }", "--yes");
  assert.match(stderr, /y\/api loses readwrite access to y\/other/);
  assert.deepEqual(JSON.parse(String(stdout)).applications[0].revoked, [{ type: "readwrite", keys: "y/other" }]);
  assert.deepEqual([status, await exported("y/")], [0, { api: { keys: ["a"] } }]);
});

testEach("every file is applied, and files that contradict each other change nothing", async () => {
  const [a, b] = [join(cluster.dir, "a,1.yaml"), join(cluster.dir, "b.yaml")];
  writeFileSync(a, "applications: { a: { keys: [a] }, both: {} }");
  writeFileSync(b, "applications: { b: {}, both: {} }");
  const flags = `-f ${a} -f ${b} --prune --yes`;
  await mustApply("m/", "applications: { c: {} }", flags);
  assert.deepEqual(await exported("m/"), { a: { keys: ["a"] }, b: {}, both: {}, c: {} });
  await assertUnchanged(3, /a,1.yaml: it declares a differently than stdin/, "m/", "applications: { a: {} }", flags);
  await assertUnchanged(128, /stdin can be read only once/, "m/", "applications: {}", "-f -");
});

testEach("a likely slip is reported, and applied as it is written", async () => {
  const slips = [
    ["api: { calls: [billing search] }", /"billing search" in calls .*missing comma/],
    ["api: { calls: ['billing,search'] }", /"billing,search" in calls .*separator/],
    ["api: { calls: [billing，search] }", /separator/],
    ["api: { calls: [“billing”] }", /quotation mark/],
    ["api: { calls: [billing\u200b] }", /invisible/],
    ["api: { calls: [services/billing] }", /service prefix/],
    ["api: { keys: [w/data] }", /namespace/],
    ["api: { ranges: [{ access: read, prefix: data/* }] }", /not a wildcard/],
    ["api worker: {}", /"api worker"/],
    ["x-common: {}", /top level/],
  ] as const;
  for (const [entry, message] of slips) {
    const { status, stdout, stderr } = await apply("w/", `applications: { ${entry} }`, "--dry-run");
    assert.match(stderr, message);
    assert.deepEqual([status, JSON.parse(String(stdout)).warnings.length], [10, 1], entry);
  }
  assert.deepEqual(JSON.parse(String((await apply("w/", shop, "--dry-run")).stdout)).warnings, []);
  const { stderr } = await cluster.run(`app create api --namespace=w/ --calls=a;b --output=${fileOf("w-api")}`);
  assert.match(stderr, /separator/);
  assert.deepEqual(await exported("w/"), { api: { calls: ["a;b"] } });
});

testEach("a role that was granted by hand is reported, and never revoked", async () => {
  const file = "applications: { api: {} }";
  await mustApply("x/", file);
  await cluster.root.auth.users.grantRole("x/api", "root");
  const notice = /x\/api also has the role root.*quorate user revoke-role x\/api root/;
  const dryRun = await apply("x/", file, "--dry-run");
  assert.deepEqual([dryRun.status, JSON.parse(String(dryRun.stdout)).applications[0].otherRoles], [0, ["root"]]);
  assert.match(String((await apply("x/", file, "--dry-run -w simple")).stdout), notice);
  assert.match((await apply("x/", "applications: { api: { keys: [a] } }", "--prune --yes")).stderr, notice);
  for (const command of [`create api --yes --output=${fileOf("x-api")}`, "export", "list"])
    assert.match((await cluster.run(`app ${command} --namespace=x/`)).stderr, notice, command);
  assert.deepEqual((await cluster.root.auth.users.get("x/api")).roles, ["app:x/api", "root"]);
});
