// Runs the guide's fencing pattern on PostgreSQL, in every order of the statements of two and three holders. A holder may
// be paused anywhere, so the lock excludes no order. Each statement is atomic, so there are no other interleavings.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { startTestServer } from "../../../server/testing/index.ts";
import { installPackages } from "../../support/npm-packages.ts";
import { pgPackage, requiresPostgres, startPostgres } from "../../support/postgres.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { blockWith, createProject, runProject } from "./js-examples.ts";
import { guidePages } from "./pages.ts";

interface Database {
  query(sql: string, values?: unknown[]): Promise<{ rows: { balance: number }[] }>;
}

const column = blockWith("fencing.md", "ADD COLUMN fence");
const program = blockWith("fencing.md", "function deposit");
const deposit = /^async function deposit.*?^}/ms.exec(program)![0];
const statementsPerHolder = deposit.split("db.query(").length - 1;
/** The first token in a new cluster, and in one that was restored ten years after 2020. */
const firstTokens = [2n, 30_000n * 86_400n * 3_650n];

/** Returns every sequence in which each holder's index occurs `remaining[index]` times. */
function interleavings(remaining: readonly number[]): number[][] {
  if (remaining.every((count) => count === 0)) return [[]];
  return remaining.flatMap((count, holder) =>
    count === 0 ? [] : interleavings(remaining.with(holder, count - 1)).map((rest) => [holder, ...rest]),
  );
}

const createTable = (db: Database, alteration: string) =>
  db.query(`DROP TABLE IF EXISTS accounts; CREATE TABLE accounts (id int PRIMARY KEY, balance int);
    INSERT INTO accounts VALUES (42, 0); ${alteration}`);

const balanceOf = async (db: Database) => (await db.query("SELECT balance FROM accounts")).rows[0]!.balance;

/** Starts a deposit, which executes one statement for each `step()`. */
function startHolder(db: Database, source: string, amount: number, token: bigint) {
  let resume = (): void => undefined;
  let onPaused = (): void => undefined;
  const query: Database["query"] = async (sql, values) => {
    await new Promise<void>((resolve) => {
      resume = resolve;
      onPaused();
    });
    return db.query(sql, values);
  };
  const running: Promise<void> = new Function("db", `return ${source}`)({ query })(42, amount, token);
  const result = running.then(
    () => ({ deposited: amount, error: undefined }),
    (error: unknown) => ({ deposited: 0, error }),
  );
  const step = () => {
    const paused = new Promise<void>((resolve) => (onPaused = resolve));
    resume();
    return Promise.race([paused, result]);
  };
  return { step, result };
}

/** The balance must be the sum of the successful deposits, and the newest holder must succeed. */
async function findViolations(db: Database, alteration: string, source: string): Promise<string[]> {
  const violations: string[] = [];
  await createTable(db, alteration);
  const orders = [2, 3].flatMap((holders) => interleavings(Array(holders).fill(statementsPerHolder)));
  assert.equal(orders.length, 6 + 90);
  for (const firstToken of firstTokens) {
    for (const order of orders) {
      await db.query("UPDATE accounts SET balance = 0, fence = DEFAULT");
      const holders = Array.from(new Set(order), (_, i) => startHolder(db, source, 10 ** i, firstToken + BigInt(i)));
      for (const index of order) await holders[index]!.step();
      const results = await Promise.all(holders.map(({ result }) => result));
      const expected = results.reduce((sum, { deposited }) => sum + deposited, 0);
      if ((await balanceOf(db)) !== expected) violations.push(`${order}: lost update`);
      const { error } = results.at(-1)!;
      if (error !== undefined) violations.push(`${order}: the newest holder failed: ${error}`);
    }
  }
  return violations;
}

const checksOnlyWrites = deposit
  .replace(/UPDATE.*RETURNING balance/, "SELECT balance FROM accounts WHERE id = $1 AND fence <= $2")
  .replace(" WHERE id = $1 AND fence = $2", ", fence = $2 WHERE id = $1 AND fence <= $2");

const mutants = [
  ["a token that only the write stores", column, checksOnlyWrites, /lost update/],
  ["a 32-bit column", column.replace("bigint", "integer"), deposit, /out of range/],
  ["a column without a default", column.replace(" NOT NULL DEFAULT 0", ""), deposit, /newest holder failed.*stale/],
  ["an unchecked read", column, deposit.replace(" AND fence <= $2", ""), /newest holder failed.*stale/],
  ["an unchecked write", column, deposit.replace("AND fence = $2", "AND fence >= $2"), /lost update/],
  ["an ignored row count", column, deposit.replace("write.rowCount === 0", "false"), /lost update/],
] as const;

test("fencing on PostgreSQL", requiresPostgres(), async (t) => {
  const pg = createRequire(import.meta.url)(join(await installPackages([pgPackage]), "node_modules/pg"));
  await using postgres = await startPostgres(tempDir(t));
  const db = new pg.Client({ connectionString: postgres.url, options: "-c synchronous_commit=off" });
  await db.connect();
  await using _connection = { [Symbol.asyncDispose]: () => db.end() };

  await t.test("no interleaving loses an update or rejects the newest holder", async () => {
    assert.deepEqual(await findViolations(db, column, deposit), []);
  });

  for (const [name, alteration, source, expected] of mutants) {
    await t.test(`the checker catches ${name}`, async (t) => {
      const violations = await findViolations(db, alteration, source);
      t.diagnostic(`${violations.length} violations`);
      assert.match(violations.join("\n"), expected);
    });
  }

  await t.test("the example runs with a real lock", async (t) => {
    await using server = await startTestServer();
    await createTable(db, column);
    const dir = await createProject(t, [pgPackage], program.replace("http://127.0.0.1:2379", server.endpoint));
    await runProject(dir, { DATABASE_URL: postgres.url });
    assert.equal(await balanceOf(db), 10);
  });
});

test("every page that fences in SQL shows the checked statements", () => {
  const statementsOf = (text: string) => text.match(/(ALTER|UPDATE|SELECT) [^"`;\n]*\bfence\b[^"`;\n]*/g);
  for (const { path, text } of guidePages()) {
    const statements = statementsOf(text);
    if (statements !== null) assert.deepEqual(statements, statementsOf(column + deposit), path);
  }
});
