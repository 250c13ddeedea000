// Tables of the commands that etcdctl does not have.
import assert from "node:assert/strict";
import { test } from "node:test";
import stringWidth from "string-width";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { fittedTable } from "../../../../tools/cli/printers/fitted-table.ts";
import { searchSeed } from "../../../support/seed.ts";
import { runInProcess } from "../run-program.ts";

const widthOf = (text: string): number => Math.max(...text.split("\n").map((line) => stringWidth(line)));

test("text is aligned to the left, and numbers to the right", () => {
  const rows = [
    ["a", "1.5 MiB"],
    ["longer", "2 B"],
  ];
  assert.match(
    fittedTable(["Name", "Size"], rows),
    /│ NAME {3}│ {4}SIZE │\n.*\n│ a {6}│ 1\.5 MiB │\n│ longer │ {5}2 B │/,
  );
});

test("any table fits any terminal, and drops no text", () => {
  const random = createRandom(searchSeed());
  const letters = ["x", "y", "z", "订", "😀"];
  const word = (): string => letters[random.below(letters.length)]!.repeat(1 + random.below(random.below(5) ? 8 : 60));
  const cell = (): string => Array.from({ length: random.below(6) }, word).join(" ");
  for (let round = 0; round < 100; round++) {
    const headings = Array.from({ length: 1 + random.below(7) }, (_, column) => `Head ${column}`);
    const rows = Array.from({ length: 1 + random.below(3) }, () => headings.map(cell));
    const width = 20 + random.below(180);
    const table = fittedTable(headings, rows, width);
    assert(widthOf(table) <= width, table);
    for (const letter of letters) assert.equal(table.split(letter).length, rows.join().split(letter).length, table);
    if (table.startsWith("┌")) assert.equal(new Set(table.trim().split("\n").map(widthOf)).size, 1, table);
  }
});

test("only a terminal's tables are fitted, and etcdctl's never are", async () => {
  await using server = await startTestServer();
  const run = async (line: string, columns?: number): Promise<string> =>
    `${(await runInProcess([`--endpoints=${server.endpoint}`, "-w=table", ...line.split(" ")], { columns })).stdout}`;
  const key = "k".repeat(150);
  await run(`put ${key} v -w=simple`);
  assert.match(await run(`history ${key}`), /│ v +│/);
  assert(widthOf(await run(`history ${key}`)) > 70);
  assert(widthOf((await run(`history ${key}`, 70)).replace(/^[A-Z].*\.$/gm, "")) <= 70);
  assert.equal(await run("member list", 40), await run("member list"));
});

test("the help fits a narrow terminal", async () => {
  for (const line of ["--help", "job --help", "job run --help"]) {
    const { stdout } = await runInProcess(line.split(" "), { columns: 80 });
    assert(widthOf(`${stdout}`) <= 80, `${stdout}`);
  }
});
