// The data directory lock is exclusive across processes, containers and machines, and is released when its holder dies.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { lstatSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { DataDirLockedError, type LockPlatform, lockDir } from "../../../server/lifecycle/datadir/dir-lock.ts";
import { launch, type TestProcess } from "../../support/process.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";

const program = `
  import { lockDir } from ${JSON.stringify(new URL("../../../server/lifecycle/datadir/dir-lock.ts", import.meta.url).href)};
  import { systemClock } from ${JSON.stringify(new URL("../../../lib/time/system-clock.ts", import.meta.url).href)};
  setInterval(() => undefined, 1000);
  try {
    await lockDir(process.argv[1], { clock: systemClock, onLost: () => process.exit(5) });
    console.log("has it");
  } catch (error) {
    console.log(error.message);
    process.exit();
  }
`;

interface Contender {
  readonly child: TestProcess;
  /** "has it", or the error message. */
  readonly word: string;
}

/** Starts a process that tries to lock the directory and holds the lock until it is killed. */
async function contend(t: TestContext, folder: string, around: readonly string[] = []): Promise<Contender> {
  const command = [...around, process.execPath, "--input-type=module", "-e", program, folder];
  const child = launch(command[0]!, command.slice(1), { stderr: "inherit" });
  t.after(() => child.kill());
  await child.waitForOutput("\n");
  return { child, word: child.stdout.trim() };
}

async function kill({ child }: Contender): Promise<void> {
  child.signal("SIGKILL");
  await child.closed;
}

test("the lock is exclusive, and is available as soon as its holder dies", async (t) => {
  const folder = tempDir(t);
  for (let round = 0; round < 3; round++) {
    const first = await contend(t, folder);
    assert.equal(first.word, "has it");
    const second = await contend(t, folder);
    assert.match(second.word, new RegExp(`is in use by process ${first.child.pid}$`));
    const here = lockDir(folder, { clock: systemClock, onLost: assert.fail });
    await assert.rejects(here, DataDirLockedError);
    await kill(first);
  }
  const lock = await lockDir(folder, { clock: systemClock, onLost: assert.fail });
  await assert.rejects(lockDir(folder, { clock: systemClock, onLost: assert.fail }), /this process/);
  assert.match((await contend(t, folder)).word, new RegExp(`in use by process ${process.pid}$`));
  await lock.release();
  await lock.release();
  assert.equal((await contend(t, folder)).word, "has it");
});

test("a damaged data file of the lock is replaced, without admitting a second holder", async (t) => {
  const folder = tempDir(t);
  const take = () => lockDir(folder, { clock: systemClock, onLost: assert.fail });
  const path = join(folder, "holder", "data.mdb");
  const holder = await contend(t, folder);
  const intact = readFileSync(path);
  // LMDB does not read the last byte of a meta page.
  const damage = (page: number): void => {
    const bytes = Buffer.from(intact);
    bytes[((page + 1) * bytes.length) / 2 - 1] = 1;
    writeFileSync(path, bytes, { flag: "r+" });
  };
  damage(0);
  await assert.rejects(take(), new RegExp(`in use by process ${holder.child.pid}$`));
  assert(readFileSync(path).equals(intact));
  await kill(holder);
  damage(1);
  await (await take()).release();
  assert(readFileSync(path).equals(intact));
});

test("a deleted data file of the lock is replaced, without admitting a second holder", async (t) => {
  const folder = tempDir(t);
  const take = () => lockDir(folder, { clock: systemClock, onLost: assert.fail });
  const holder = await contend(t, folder);
  rmSync(join(folder, "holder", "data.mdb"));
  await assert.rejects(take(), new RegExp(`in use by process ${holder.child.pid}$`));
  await kill(holder);
  await (await take()).release();
});

test("exactly one of many concurrent processes acquires the lock", async (t) => {
  const folder = tempDir(t);
  for (let round = 0; round < 3; round++) {
    const all = await Promise.all(Array.from({ length: 8 }, () => contend(t, folder)));
    assert.equal(all.filter(({ word }) => word === "has it").length, 1, all.map(({ word }) => word).join("\n"));
    const late = await contend(t, folder);
    assert.match(late.word, /in use by process/);
    await Promise.all(all.filter(({ word }) => word === "has it").map(kill));
  }
});

test("the lock is exclusive across containers with equal process IDs", async (t) => {
  const container = ["unshare", "--pid", "--fork", "--mount-proc", "--kill-child"];
  if (spawnSync(container[0]!, [...container.slice(1), "true"]).status !== 0) {
    t.skip("requires unshare and PID namespaces");
    return;
  }
  const folder = tempDir(t);
  const first = await contend(t, folder, container);
  assert.equal(first.word, "has it");
  for (let i = 0; i < 3; i++) {
    assert.match((await contend(t, folder, container)).word, /in use by process 1$/);
    assert.match((await contend(t, folder)).word, /in use by process 1$/);
  }
  await kill(first);
  // The process in the container dies shortly after its parent.
  let next = await contend(t, folder, container);
  for (let tries = 0; next.word !== "has it" && tries < 100; tries++) next = await contend(t, folder, container);
  assert.equal(next.word, "has it");
});

test("the lock uses only regular files", async (t) => {
  const folder = tempDir(t);
  const lock = await lockDir(folder, { clock: systemClock, onLost: assert.fail });
  for (const name of readdirSync(folder, { recursive: true }) as string[]) {
    const kind = lstatSync(join(folder, name));
    assert(kind.isFile() || kind.isDirectory(), `${name} is neither file nor folder`);
  }
  await lock.release();
});

/** Simulates a machine that cannot see the OS locks of other machines. */
const machineCalled = (machine: string): LockPlatform => ({
  machine,
  isShared: () => true,
  take: async () => ({ release: async () => undefined }),
});

test("the OS lock is released even if the heartbeat file cannot be cleared", async (t) => {
  const dir = tempDir(t);
  const release = t.mock.fn(async () => undefined);
  const platform = { ...machineCalled("a"), take: async () => ({ release }) };
  const lock = await lockDir(dir, { clock: new VirtualClock(), platform, onLost: assert.fail });
  rmSync(dir, { recursive: true });
  await assert.rejects(lock.release(), { code: "ENOENT" });
  assert.equal(release.mock.callCount(), 1);
});

test("another machine takes the lock only after the holder's heartbeats stop", async (t) => {
  const folder = tempDir(t);
  const clock = new VirtualClock();
  const lost: string[] = [];
  const lockOn = (machine: string) =>
    lockDir(folder, {
      clock,
      platform: machineCalled(machine),
      onLost: (error) => lost.push(`${machine}: ${error.message}`),
    });
  const outcomeOf = async (taking: Promise<unknown>): Promise<string> => {
    let outcome = "";
    taking.then(
      () => (outcome = "has it"),
      (error: unknown) => (outcome = String((error as Error).message)),
    );
    for (let waitedMs = 0; outcome === "" && waitedMs < 60_000; waitedMs += 100) await clock.advance(100);
    return outcome;
  };

  const first = await lockOn("a");
  assert.match(await outcomeOf(lockOn("b")), /in use by process \d+ on /);
  assert.match(await outcomeOf(lockOn("c")), /in use by process \d+ on /);
  await first.release();
  assert.equal(await outcomeOf(lockOn("b")), "has it", "it was given back");

  // Pause "b" by giving it a clock that does not advance.
  const still = new VirtualClock();
  const frozenFolder = tempDir(t);
  await lockDir(frozenFolder, {
    clock: still,
    platform: machineCalled("b"),
    onLost: (error) => lost.push(error.message),
  });
  const startedMs = clock.nowMs();
  const taking = lockDir(frozenFolder, { clock, platform: machineCalled("a"), onLost: assert.fail });
  assert.equal(await outcomeOf(taking), "has it");
  assert(clock.nowMs() - startedMs >= 8000, "it was waited for");
  assert.deepEqual(lost, []);
  await still.advance(2000);
  assert.equal(lost.length, 1, "the process whose lock was taken over is notified");
});

test("an otherwise idle process waits for the timeout of a holder that died while locking", (t) => {
  const folder = tempDir(t);
  writeFileSync(join(folder, "door"), "");
  const idleProgram = program.replace(/setInterval.*/, "");
  const { stdout } = spawnSync(process.execPath, ["--input-type=module", "-e", idleProgram, folder], {
    encoding: "utf8",
  });
  assert.equal(stdout.trim(), "has it");
});
