// npm run tool -- tenants [--members 3]
// Staging takes all that it can of a secure cluster. Production must see no error, the members must stay within their
// memory budget, and root must be able to find and stop staging with the commands of docs/operations/quotas.md.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import yargs from "yargs";
import { Mutex, Registry } from "../../../recipes/index.ts";
import { type ClientOptions, clientOptionsFromEnv, connect } from "../../../sdk/index.ts";
import { anonymousRssBytes, mebibyte, peakAnonymousRssBytes } from "../../server/limits/process-usage.ts";
import { launch } from "../../support/process.ts";
import { SecureCluster } from "../../support/secure-cluster.ts";
import { sleep, waitFor } from "../../support/wait.ts";

const budgetBytes = 256 * mebibyte;
const { members } = yargs(process.argv.slice(2))
  .options({ members: { type: "number", default: 3, describe: "Size of the cluster" } })
  .strict()
  .parseSync();

await using cluster = new SecureCluster();
const credentialsOf = (app: string): string => join(cluster.dir, `${app}.json`);
const inMebibytes = (bytes: number): number => Math.round(bytes / mebibyte);
const report = (step: string): void =>
  console.log(
    `${Math.round(performance.now() / 1000)} s: ${step}; anonymous RSS: ${cluster.pids.map((pid) => inMebibytes(anonymousRssBytes(pid))).join(", ")} MiB`,
  );

/** Production's instances alternate between its certificate and a user with a password. */
function optionsOf(number: number): Omit<ClientOptions, "endpoints"> {
  if (number % 2 === 0) return clientOptionsFromEnv({}, { QUORATECTL_CONTEXT: credentialsOf("production") });
  const read = (name: string): Buffer => readFileSync(join(cluster.dir, "no-user", `${name}.pem`));
  const tls = { ca: read("ca"), cert: read("cert"), key: read("key") };
  return { tls, credentials: { username: "production-password", password: "secret" } };
}

/** Does what a new instance of a service does, with default settings. It knows one member, so failover hides nothing. */
async function runInstance(number: number): Promise<void> {
  const endpoints = cluster.endpoints[Math.floor(number / 2) % members]!;
  await using client = await connect({ ...optionsOf(number), endpoints });
  await using _registration = await new Registry(client).register({
    service: "production",
    address: `127.0.0.1:${1024 + number}`,
  });
  const key = `production/instances/${number}`;
  const { revision } = await client.kv.put(key, "x".repeat(100_000));
  for await (const _ of client.watch(key, { startRevision: revision })) break;
  await new Mutex(client, "production-lock").runExclusive(async () => assert(await client.kv.get(key)));
  await client.kv.delete(key);
}

async function findAndStopStaging(): Promise<void> {
  console.log(await cluster.must("top --clients -w table"));
  const [first] = JSON.parse(await cluster.must("top --clients")).users;
  assert.equal(first.user, "staging");
  for (const resource of ["connections", "watchers", "waiters", "streams", "leases"])
    assert(first.exhausted.includes(resource), resource);
  const doctor = await cluster.run("doctor -w simple");
  console.log(doctor.stdout.toString());
  assert.notEqual(doctor.status, 0);
  assert.match(doctor.stdout.toString(), /user "staging" has exhausted/);
  for (const { stderr } of cluster.members) assert.match(stderr, /user share exhausted.*staging/);

  await cluster.must("app delete staging");
  const isGone = async (): Promise<boolean> => {
    const { users } = JSON.parse(await cluster.must("top --clients"));
    return users.every(
      ({ user, connections }: { user: string; connections: number }) => user !== "staging" || connections === 0,
    );
  };
  await waitFor("staging has no connections", isGone, 120_000, 3000);
}

await cluster.start(members, [`--memory-budget-bytes=${budgetBytes}`]);
await cluster.must(
  `app create production --keys production --locks production-lock --output ${credentialsOf("production")}`,
);
await cluster.must(`app create staging --keys staging --output ${credentialsOf("staging")}`);
// Members require a certificate. This one names no user, so its connections have none until they log in.
await cluster.must(`cert issue no-user --output ${join(cluster.dir, "no-user")}`);
await cluster.must("user add production-password:secret");
const [role] = JSON.parse(await cluster.must("user get production -w json")).roles;
await cluster.must(`user grant-role production-password ${role}`);
await cluster.must("quota set staging/ --max-bytes 50MiB --max-keys 10000");
await cluster.must("rate-limit set staging --requests-per-second 1000 --write-bytes-per-second 1MiB");
report("the cluster is idle");

const production = { isRunning: true, instances: 0, slowestMs: 0, errors: [] as string[] };
const deploying = (async () => {
  while (production.isRunning) {
    const startMs = performance.now();
    await runInstance(production.instances++).catch((error: unknown) => {
      production.errors.push(String(error));
      report(`instance ${production.instances - 1} failed: ${error}`);
    });
    production.slowestMs = Math.max(production.slowestMs, Math.round(performance.now() - startMs));
    await sleep(1000);
  }
})();

const stagingProgram = join(import.meta.dirname, "staging.ts");
const staging = cluster.endpoints.map((endpoint) =>
  launch(process.execPath, [stagingProgram, credentialsOf("staging"), endpoint], { stderr: "inherit" }),
);
try {
  const peakBytes = await peakAnonymousRssBytes(cluster.pids, async () => {
    await Promise.all(staging.map((load) => load.waitForOutput("holding", 900_000)));
    await sleep(10_000);
    report("staging holds all that it can");
    await findAndStopStaging();
    await sleep(15_000);
    report("staging is deleted and keeps connecting");
    console.log(await cluster.must("top --clients -w table"));
  });
  production.isRunning = false;
  await deploying;
  console.log(`peak anonymous RSS: ${inMebibytes(peakBytes)} of ${inMebibytes(budgetBytes)} MiB`);
  console.log(
    `production: ${production.instances} instances, ${production.errors.length} errors, slowest ${production.slowestMs} ms`,
  );
  assert.deepEqual(production.errors, []);
  assert(peakBytes <= budgetBytes, "a member exceeded its memory budget");
  console.log("passed");
} finally {
  production.isRunning = false;
  await Promise.all(staging.map((load) => load.kill()));
}
