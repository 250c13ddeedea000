// Follows docs/guide/tutorial.md step by step, with its own commands and ports. It fails if the page has a block that no step uses.
import assert from "node:assert/strict";
import { existsSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { isRefused } from "../../recipes/support.ts";
import type { TestProcess } from "../../support/process.ts";
import { waitFor } from "../../support/wait.ts";
import { tutorialPage } from "./pages.ts";
import { codeBlocksOf, runIn, startIn, timeoutMs } from "./shell.ts";
import { patternOf } from "./terminal.ts";

/** Takes the page's blocks in order, and acts on them. */
class Reader {
  readonly #project: string;
  readonly #blocks: string[];
  readonly #started: TestProcess[] = [];
  readonly dataDir: string;

  constructor(t: TestContext, project: string) {
    this.#project = project;
    // The page's own directory may hold a developer's data.
    this.dataDir = join(project, "members");
    this.#blocks = codeBlocksOf(tutorialPage()).map((code) => code.replaceAll("/tmp/quorate-shop", this.dataDir));
    t.after(() => Promise.all(this.#started.map((program) => program.kill())));
  }

  get unread(): readonly string[] {
    return this.#blocks;
  }

  next(): string {
    return this.#blocks.shift() ?? assert.fail("the tutorial has fewer blocks than the test expects");
  }

  /** Saves the next block under the name in the command that follows it. */
  save(): void {
    const source = this.next();
    writeFileSync(join(this.#project, /\w+\.mts/.exec(this.#blocks[0]!)![0]), source);
  }

  start(command = this.next()): TestProcess {
    const program = startIn(this.#project, command);
    this.#started.push(program);
    return program;
  }

  /** Runs a command in the project, and returns its output. */
  async run(command = this.next()): Promise<string> {
    return (await runIn(this.#project, command)).stdout;
  }

  /** Waits until `program` prints the next block, after the first `from` characters of its output. */
  async sees(program: TestProcess, from = 0): Promise<void> {
    const pattern = patternOf(this.next(), "m");
    await program.waitForOutput(() => pattern.test(program.output.slice(from)));
  }
}

async function pressCtrlC(program: TestProcess): Promise<void> {
  program.signal("SIGINT");
  await program.closed;
}

const pidOf = (orders: TestProcess): string => /ready \(process (\d+)\)/.exec(orders.output)![1]!;
const linesOf = (program: TestProcess): string[] => program.output.split("\n").slice(0, -1);
const isOrder = (line: string): boolean => /^order \d+ costs/.test(line);

/** Waits until the loop has placed `count` more orders, and returns them. */
async function nextOrders(loop: TestProcess, count: number): Promise<string[]> {
  const before = linesOf(loop).length;
  const placed = (): string[] => linesOf(loop).slice(before).filter(isOrder);
  await loop.waitForOutput(() => placed().length >= count);
  return placed();
}

/** Steps 1 to 4. */
async function startShop(reader: Reader) {
  const firstMember = reader.start();
  await waitFor("the server listens", async () => !firstMember.isRunning || !(await isRefused(2379)), timeoutMs);
  assert(firstMember.isRunning, firstMember.output);

  await reader.run();
  reader.save();
  const prices = reader.start();
  await reader.sees(prices);

  reader.save();
  const ordersCommand = reader.next();
  const startOrders = async (): Promise<TestProcess> => {
    const orders = reader.start(ordersCommand);
    await orders.waitForOutput(/orders is ready.*\n/);
    return orders;
  };
  const leader = await startOrders();
  await reader.sees(leader);
  const standby = await startOrders();

  reader.save();
  const web = reader.start();
  await reader.sees(web);
  const loop = reader.start();
  await reader.sees(loop);
  const processIds = linesOf(loop).map((line) => /process (\d+)/.exec(line)?.[1]);
  assert.deepEqual(new Set(processIds), new Set([leader, standby].map(pidOf)), "the instances take turns");
  assert.doesNotMatch(standby.output, /leader/);
  return { firstMember, prices, leader, standby, startOrders, web, loop };
}

type Shop = Awaited<ReturnType<typeof startShop>>;

/** Step 5. */
async function changeConfiguration(reader: Reader, { prices, loop }: Shop): Promise<void> {
  await reader.run();
  await reader.sees(loop);
  await reader.run();
  await prices.waitForOutput(/Warning/);
  for (const order of await nextOrders(loop, 2)) assert.match(order, /costs 12 EUR/);
  await reader.run();
  await reader.sees(loop);
}

/** Steps 6 and 7. Returns the instances of `orders` that run afterwards, with the leader first. */
async function deployAndKill(reader: Reader, { leader, standby, startOrders, loop }: Shop) {
  await pressCtrlC(leader);
  await reader.sees(standby);
  const newLeader = await startOrders();
  await pressCtrlC(standby);
  await newLeader.waitForOutput("leader:");
  const survivor = await startOrders();
  await nextOrders(loop, 2);
  assert.deepEqual(
    linesOf(loop).filter((line) => !isOrder(line)),
    [],
    "no order fails in a deploy",
  );

  await reader.run(reader.next().replace("PID", pidOf(newLeader)));
  await nextOrders(loop, 2);
  await reader.sees(survivor);
  return [survivor, await startOrders()] as const;
}

/** Step 9. Returns the new members. */
async function growCluster(reader: Reader, { firstMember, loop }: Shop): Promise<TestProcess[]> {
  const members = [reader.start(), reader.start()];
  const listMembers = reader.next();
  const expected = reader.next().trimEnd().split("\n");
  await waitFor(
    "all members vote",
    async () => {
      const listed = await reader.run(listMembers);
      return expected.every((line) => patternOf(line, "m").test(listed));
    },
    60_000,
  );
  // The loop places at most one order per second, so this covers the 5 s that the page tells its reader to wait.
  await nextOrders(loop, 7);
  await pressCtrlC(firstMember);
  await reader.sees(loop, loop.output.length);
  assert.equal(await reader.run(), reader.next());
  return members;
}

/** Follows the tutorial in `project`, which the README's commands have prepared. */
export async function followTutorial(t: TestContext, project: string): Promise<void> {
  const reader = new Reader(t, project);
  const shop = await startShop(reader);
  await changeConfiguration(reader, shop);
  const orders = await deployAndKill(reader, shop);

  const consoleUrl = /<(http:.*)>/.exec(tutorialPage().text)![1]!;
  assert.match(await (await fetch(consoleUrl)).text(), /<title>Quorate/);
  // In a pipe, the default output is JSON.
  const explanation = await reader.run(`${reader.next().trim()} --write-out simple`);
  assert.match(explanation, patternOf(reader.next(), "m"));
  assert.match(explanation, new RegExp(`pid ${pidOf(orders[0])}\\).* is the leader`));

  const members = await growCluster(reader, shop);
  for (const program of [shop.loop, shop.web, ...orders, shop.prices, ...members]) await pressCtrlC(program);
  await reader.run();
  assert(!existsSync(reader.dataDir));
  assert.deepEqual(reader.unread, []);

  const numbers = linesOf(shop.loop)
    .filter(isOrder)
    .map((line) => line.split(" ")[1]);
  assert.deepEqual(numbers, [...new Set(numbers)], "no number appears twice");
}
