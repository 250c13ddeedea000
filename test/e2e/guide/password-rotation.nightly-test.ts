// Runs the guide's password rotation on PostgreSQL under continuous queries, in every order of its steps.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { pathToFileURL } from "node:url";
import { connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { installPackages } from "../../support/npm-packages.ts";
import { pgPackage, requiresPostgres, startPostgres } from "../../support/postgres.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { blockWith, createProject } from "./js-examples.ts";

const packages = [pgPackage, "zod@4.7.4"];
const example = blockWith("configuration-sources.md", "new pg.Pool");
/** Twice the size of a pool, so that some queries always wait for a connection. */
const workers = 20;

interface Database {
  readonly port: number;
  query(sql: string): Promise<{ rowCount: number }>;
}

/** `role` sets the new password in PostgreSQL. `user` and `password` write those keys. */
type Step = "role" | "user" | "password";

function replace(source: string, part: string | RegExp, replacement: string): string {
  const result = source.replace(part, replacement);
  assert.notEqual(result, source, `the example contains ${part}`);
  return result;
}

async function startExample(t: TestContext, source: string, endpoint: string) {
  // PostgreSQL checks a password only on connect, so long-lived connections would hide an outdated one.
  const reconnecting = replace(source, "...db,", "...db, maxUses: 3,");
  const program = `${replace(reconnecting, "http://127.0.0.1:2379", endpoint)}\nexport { client, pool };`;
  const app = await import(pathToFileURL(join(await createProject(t, packages, program), "main.mjs")).href);
  const failures: string[] = [];
  const counts: number[] = Array(workers).fill(0);
  let isRunning = true;
  const running = counts.map(async (_, worker) => {
    while (isRunning) {
      await app.query("SELECT pg_sleep(0.02)").catch((error: Error) => failures.push(error.message));
      counts[worker]!++;
    }
  });
  return {
    config: app.config,
    failures,
    /** Waits until each worker has finished its pending query and two more, which replaces every connection. */
    async runQueries() {
      const before = [...counts];
      await waitFor("every worker makes progress", () => counts.every((count, i) => count >= before[i]! + 3));
    },
    async [Symbol.asyncDispose]() {
      isRunning = false;
      await Promise.all(running);
      t.diagnostic(`${failures.length} of ${counts.reduce((a, b) => a + b)} queries failed`);
      await app.config.close();
      await Promise.all([app.pool.end(), app.client.close()]);
    },
  };
}

/** Rotates to a new password of `user`, checks that the example converges, and returns the errors of its queries. */
async function rotate(t: TestContext, db: Database, source: string, user: string, steps: readonly Step[], gapMs = 0) {
  await db.query("ALTER ROLE orders_a PASSWORD 'old-secret'; ALTER ROLE orders_b PASSWORD NULL");
  await using server = await startTestServer();
  await using client = await connect(server.endpoint);
  const put = (name: string, value: unknown) => client.kv.put(`config/orders/db/${name}`, String(value));
  const initial = { host: "127.0.0.1", port: db.port, database: "postgres", user: "orders_a", password: "old-secret" };
  for (const [name, value] of Object.entries(initial)) await put(name, value);
  await using app = await startExample(t, source, server.endpoint);
  const { config, failures } = app;
  const next = { ...initial, user, password: "new-secret" };

  for (const step of steps) {
    if (step === "role") await db.query(`ALTER ROLE ${user} PASSWORD '${next.password}'`);
    else {
      const { revision } = await put(step, next[step]);
      const isProcessed = () => config.rejection?.revision === revision || config.current.db[step] === next[step];
      await waitFor("the key is applied or rejected", isProcessed);
    }
    if (step === steps.at(-1)) break;
    await Promise.all([app.runQueries(), sleep(gapMs)]);
  }
  await waitFor("the new password is applied", () => config.current.db.password === next.password);
  assert.deepEqual([config.current.db, config.state, config.rejection], [next, "live", undefined]);
  await app.runQueries();

  const failedDuringRotation = failures.length;
  if (user !== initial.user) {
    const connections = "SELECT FROM pg_stat_activity WHERE usename = 'orders_a'";
    await waitFor("the old pool is closed", async () => (await db.query(connections)).rowCount === 0);
    await db.query("ALTER ROLE orders_a PASSWORD NULL");
  }
  await app.runQueries();
  assert.deepEqual(failures.slice(failedDuringRotation), [], "no query fails after the rotation");
  return failures;
}

const ordersOf = (steps: readonly Step[]): Step[][] =>
  steps.length === 0
    ? [[]]
    : steps.flatMap((step, i) => ordersOf(steps.toSpliced(i, 1)).map((rest) => [step, ...rest]));

const mutants = [
  ["a new pool that is not tested", /await next\.query.*/, /password authentication failed/],
  ["an old pool that is not drained", /while \(old\.waitingCount.*/, /timeout exceeded/],
] as const;

test("password rotation on PostgreSQL", requiresPostgres(), async (t) => {
  const pg = createRequire(import.meta.url)(join(await installPackages(packages), "node_modules/pg"));
  await using postgres = await startPostgres(tempDir(t), {
    "pg_hba.conf": "host all postgres 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n",
  });
  const db = new pg.Client(postgres.url);
  await db.connect();
  await using _connection = { [Symbol.asyncDispose]: () => db.end() };
  await db.query("CREATE ROLE orders_a LOGIN; CREATE ROLE orders_b LOGIN");

  for (const steps of ordersOf(["role", "user", "password"])) {
    await t.test(`with two roles, no query fails: ${steps.join(", ")}`, async (t) => {
      assert.deepEqual(await rotate(t, db, example, "orders_b", steps), []);
    });
  }

  for (const steps of ordersOf(["role", "password"])) {
    await t.test(`with one role, queries recover: ${steps.join(" 1.5 s before ")}`, async (t) => {
      const failures = await rotate(t, db, example, "orders_a", steps, 1_500);
      for (const failure of failures) assert.match(failure, /password authentication failed/);
    });
  }

  for (const [name, line, expected] of mutants) {
    await t.test(`the checker catches ${name}`, async (t) => {
      const failures = await rotate(t, db, replace(example, line, ""), "orders_b", ["role", "user", "password"]);
      assert.match(failures.join("\n"), expected);
    });
  }
});
