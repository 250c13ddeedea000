// Workers of this build and of fed7ff8b, whose tokens are revisions, share a queue and a row that the guide's statements fence.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import * as current from "../../../recipes/everything.ts";
import { blockWith } from "../../e2e/guide/js-examples.ts";
import { installPackages } from "../../support/npm-packages.ts";
import { pgPackage, requiresPostgres, startPostgres } from "../../support/postgres.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { transpileCommit } from "./old-build.ts";

type Build = typeof current;
type Handler = (item: current.QueueItem) => unknown;

const depositSource = /^async function deposit.*?^}/ms.exec(blockWith("fencing.md", "function deposit"))![0];

/** Runs a worker of each build until `count` new items are acknowledged or dead, and returns the number of dead letters. */
async function drain(endpoint: string, builds: readonly Build[], count: number, maxAttempts: number, handle: Handler) {
  await using clients = new AsyncDisposableStack();
  const open = async ({ connect, Queue }: Build) =>
    new Queue(clients.use(await connect(endpoint)), "deposits", { retry: { maxAttempts, backoff: 500 } });
  const queue = await open(current);
  await queue.addAll(Array.from({ length: count }, (_, index) => String(index)));
  for (const build of builds)
    clients.use((await open(build)).consume(handle, { concurrency: 8 })).on("failure", () => undefined);
  const isDrained = async () => {
    const { ready, delayed, claimed } = await queue.inspect();
    return ready + delayed + claimed === 0;
  };
  await waitFor("the queue is drained", isDrained, 300_000, 50);
  const letters = await queue.deadLetters.list();
  for (const { id } of letters) await queue.deadLetters.discard(id);
  return letters.length;
}

test("the tokens of a queue across an upgrade", requiresPostgres(), async (t) => {
  const dir = tempDir(t);
  transpileCommit("fed7ff8b", dir);
  const previous: Build = await import(pathToFileURL(join(dir, "dist/recipes/everything.js")).href);
  await using server = await quorateTarget().start();
  const { endpoint } = server;
  const pg = createRequire(import.meta.url)(join(await installPackages([pgPackage]), "node_modules/pg"));
  await using postgres = await startPostgres(tempDir(t));
  const db = new pg.Pool({ connectionString: postgres.url, options: "-c synchronous_commit=off" });
  await using _pool = { [Symbol.asyncDispose]: () => db.end() };
  await db.query(`CREATE TABLE accounts (id int PRIMARY KEY, balance int);
    INSERT INTO accounts SELECT generate_series(0, 799), 0; ${blockWith("fencing.md", "ADD COLUMN fence")}`);
  const deposit = new Function("db", `return ${depositSource}`)(db);

  /** Deposits 1 to each account, or twice in a row to some, and returns how many have arrived and how many were given up. */
  async function makeDeposits(build: Build, count: number, maxAttempts = 1000) {
    await db.query("UPDATE accounts SET balance = 0");
    // Handlers that return together have their next items claimed together.
    let gate: Promise<unknown> | undefined;
    const handle: Handler = async ({ value, token }) => {
      await deposit(Number(value) - (Number(value) % 20 === 1 ? 1 : 0), 1, token);
      await (gate ??= sleep(10).then(() => (gate = undefined)));
    };
    const deadLetters = await drain(endpoint, [build], count, maxAttempts, handle);
    const { rows } = await db.query("SELECT sum(balance)::int AS arrived FROM accounts");
    return { arrived: rows[0].arrived, deadLetters };
  }

  await t.test("the previous build loses deposits", async () => {
    const { arrived, deadLetters } = await makeDeposits(previous, 800);
    t.diagnostic(`${arrived} of 800 arrived`);
    assert(arrived < 800 && deadLetters === 0);
  });

  await t.test("this build takes over the rows, and loses none", async () => {
    assert.deepEqual(await makeDeposits(current, 800), { arrived: 800, deadLetters: 0 });
  });

  await t.test("after a rollback, the database rejects every worker until the fence is reset", async () => {
    assert.deepEqual(await makeDeposits(previous, 1, 3), { arrived: 0, deadLetters: 1 });
    await db.query("UPDATE accounts SET fence = 0");
    assert.deepEqual(await makeDeposits(previous, 1, 3), { arrived: 1, deadLetters: 0 });
  });

  await t.test("workers of both builds that do not fence share a queue", async () => {
    const handled: number[] = [];
    const builds = new Set<unknown>();
    const deadLetters = await drain(endpoint, [previous, current], 2000, 1, (item) => {
      handled.push(Number(item.value));
      builds.add(item.constructor);
    });
    assert.deepEqual({ deadLetters, builds: builds.size }, { deadLetters: 0, builds: 2 });
    assert.deepEqual(
      handled.sort((a, b) => a - b),
      Array.from({ length: 2000 }, (_, index) => index),
    );
  });
});
