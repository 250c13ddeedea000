// Generates histories of pauses, resumes, starts, shutdowns and crashes in virtual time. Work that did not happen must be
// reported, and work that was stopped must stay stopped.
import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once as nextEvent } from "node:events";
import { createRandom, type SeededRandom } from "../../../lib/seeded-random.ts";
import { JobHandle, type RecipeDiagnostics, runOnce, startSchedule, startSingleton } from "../../../recipes/index.ts";
import type { QuorateError } from "../../../sdk/index.ts";
import { isLongRun } from "../../support/iterations.ts";
import { searchSeed } from "../../support/seed.ts";
import { type SimulatedClient, type Simulation, simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";

const name = "job";
const slotMs = 5000;
const options = { session: { ttl: "6s" } } as const;
/** The time within which an order takes effect, and by which clocks may differ. */
const slackMs = 100;

interface Instance extends SimulatedClient {
  /** Whether the history has begun to stop it. */
  isStopping: boolean;
  stop(): Promise<unknown>;
}

interface Pause {
  readonly fromMs: number;
  untilMs: number;
}

/** Drives the instances of one job. `launch` starts the job in a new process, and returns how to stop it. */
class History {
  readonly pauses: Pause[] = [];
  readonly steps: string[] = [];
  readonly #instances: Instance[] = [];
  readonly #simulation: Simulation;
  readonly #random: SeededRandom;
  readonly #launch: (instance: Instance) => () => Promise<unknown>;

  constructor(simulation: Simulation, random: SeededRandom, launch: (instance: Instance) => () => Promise<unknown>) {
    this.#simulation = simulation;
    this.#random = random;
    this.#launch = launch;
  }

  async start(): Promise<void> {
    const instance: Instance = { ...(await this.#simulation.start()), isStopping: false, stop: async () => undefined };
    instance.stop = this.#launch(instance);
    this.#instances.push(instance);
  }

  /** Takes random steps, and ends unpaused with at least one instance. */
  async play({ canPause }: { readonly canPause: boolean }): Promise<void> {
    const operator = await this.#simulation.connect();
    const job = new JobHandle(operator, name);
    const togglePause = async (): Promise<void> => {
      const open = this.pauses.find(({ untilMs }) => untilMs === Number.POSITIVE_INFINITY);
      if (open !== undefined) {
        open.untilMs = operator.clock.wallMs();
        assert(await job.resume());
      } else if (canPause && (await job.inspect()) !== undefined) {
        assert(await job.pause());
        this.pauses.push({ fromMs: operator.clock.wallMs(), untilMs: Number.POSITIVE_INFINITY });
      }
    };
    const kinds = ["start", "start", "toggle", "toggle", "toggle", "close", "signal", "crash", "close all"] as const;
    for (let step = 0; step < 24; step++) {
      await sleep(this.#random.below(9000));
      const kind = kinds[this.#random.below(kinds.length)]!;
      this.steps.push(`${operator.clock.wallMs()} ${kind}`);
      if (kind === "toggle") await togglePause();
      else if (kind === "start") await this.start();
      else for (const instance of this.#instances.splice(0, kind === "close all" ? 99 : 1)) this.#end(instance, kind);
    }
    if (this.pauses.at(-1)?.untilMs === Number.POSITIVE_INFINITY) await togglePause();
    await this.start();
  }

  /** A supervisor that sends a signal kills the process later, whether it has stopped or not. */
  #end(instance: Instance, kind: string): void {
    instance.isStopping = kind !== "crash";
    if (instance.isStopping) void instance.stop();
    else instance.process.kill();
    if (kind === "signal") void sleep(slackMs + this.#random.below(1500)).then(() => instance.process.kill());
  }

  /** With a negative margin, a time at the edge of a pause is not in it. */
  isPaused(timeMs: number, marginMs: number): boolean {
    return this.pauses.some(({ fromMs, untilMs }) => fromMs - marginMs <= timeMs && timeMs <= untilMs + marginMs);
  }
}

/** Waits in the instance's process, so that it never ends after a crash. Returns whether it was not aborted. */
async function work({ client }: Instance, ms: number, signal: AbortSignal): Promise<boolean> {
  const done = new Promise((resolve) => client.clock.setTimer(ms, () => resolve(undefined)));
  if (!signal.aborted) await Promise.race([done, nextEvent(signal, "abort")]);
  return !signal.aborted;
}

function listen<Name extends keyof RecipeDiagnostics>(
  channel: Name,
  listener: (message: RecipeDiagnostics[Name]) => void,
): Disposable {
  const onMessage = (message: unknown): void => listener(message as RecipeDiagnostics[Name]);
  subscribe(channel, onMessage);
  return { [Symbol.dispose]: () => void unsubscribe(channel, onMessage) };
}

const seeds = (count: number): number[] =>
  Array.from({ length: isLongRun ? 10 * count : count }, (_, index) => searchSeed() * 1000 + index);

for (const seed of seeds(12)) {
  const missed = (["latest", "none", "all"] as const)[seed % 3]!;
  const retryInterrupted = seed % 2 === 0;
  const title = `each slot ran, was reported or fell into a pause: ${missed}, retry ${retryInterrupted}, seed ${seed}`;
  simulate(title, async (simulation) => {
    const random = createRandom(seed);
    const runs: { readonly slot: number; readonly atMs: number; readonly instance: Instance; isDone: boolean }[] = [];
    const reported: number[] = [];
    let skipped = 0;
    using _skips = listen("quorate:job", ({ event, count }) => void (skipped += event === "skipped" ? count : 0));
    const history = new History(simulation, random.fork("steps"), (instance) => {
      const { client } = instance;
      const job = startSchedule(
        client,
        name,
        "*/5 * * * * *",
        async ({ scheduledAt, signal }) => {
          const run = { slot: scheduledAt.getTime(), atMs: client.clock.wallMs(), instance, isDone: false };
          runs.push(run);
          run.isDone = await work(instance, isCalm ? 0 : [10, 3000, 4500, 12_000][random.below(4)]!, signal);
        },
        { ...options, missed, retryInterrupted, gracePeriod: 1000 },
      );
      job.on("warning", () => undefined);
      job.on("failure", (error, slot) => {
        assert.equal((error as QuorateError).code, "RUN_INTERRUPTED");
        reported.push(slot!.getTime());
      });
      return () => job.close();
    });
    let isCalm = false;
    await history.start();
    await waitFor("the first run", () => runs.length > 0);
    await history.play({ canPause: true });
    isCalm = true;
    await sleep(40_000);
    const faults: string[] = [];
    const unrun: number[] = [];
    for (let slot = runs[0]!.slot; slot < runs.at(-1)!.slot; slot += slotMs) {
      const own = runs.filter((run) => run.slot === slot);
      const reports = reported.filter((each) => each === slot).length;
      const crashes = own.filter(({ instance }) => !instance.isStopping).length;
      if (own.length === 0 && reports === 0) unrun.push(slot);
      if (own.length > 0 && missed !== "all" && history.isPaused(slot, -slackMs)) faults.push(`${slot} of a pause ran`);
      if (own.some(({ atMs }) => history.isPaused(atMs, -slackMs))) faults.push(`${slot} started during a pause`);
      if (own.length > 1 && !retryInterrupted) faults.push(`${slot} ran twice`);
      if (own.length > 0 && !own.at(-1)!.isDone && reports !== 1)
        faults.push(`${slot} was cut short with ${reports} reports`);
      if (retryInterrupted && reports > 0 && crashes < 3) faults.push(`${slot} was abandoned after ${crashes} crashes`);
    }
    const lost = missed === "all" ? unrun : unrun.filter((slot) => !history.isPaused(slot, slackMs));
    if (lost.length > skipped) faults.push(`${lost.length} slots were lost, and only ${skipped} reported`);
    assert.deepEqual(faults, [], `${faults.join("\n")}\n${history.steps.join("\n")}`);
  });
}

for (const seed of seeds(3)) {
  simulate(
    `a singleton runs unless it is paused, and each of its failures is reported: seed ${seed}`,
    async (simulation) => {
      const random = createRandom(seed);
      const runs: { readonly instance: Instance; readonly fromMs: number; lastMs: number; isOver: boolean }[] = [];
      let [thrown, reported, isCalm] = [0, 0, false];
      const history = new History(simulation, random.fork("steps"), (instance) => {
        const { client } = instance;
        const task = async ({ signal }: { readonly signal: AbortSignal }): Promise<void> => {
          const run = { instance, fromMs: client.clock.wallMs(), lastMs: client.clock.wallMs(), isOver: false };
          runs.push(run);
          while (await work(instance, 1000, signal)) {
            run.lastMs = client.clock.wallMs();
            if (history.isPaused(run.lastMs, -slackMs)) assert.fail("it runs during a pause");
            if (isCalm || random.below(15) > 0) continue;
            [thrown, run.isOver] = [thrown + 1, true];
            throw new RangeError("broken");
          }
          run.isOver = true;
        };
        const job = startSingleton(client, name, task, options);
        job.on("failure", (error) => void (error instanceof RangeError ? (reported += 1) : faults.push(error)));
        return () => job.close();
      });
      const faults: unknown[] = [];
      await history.start();
      await history.play({ canPause: true });
      isCalm = true;
      await sleep(40_000);
      assert.deepEqual([faults, reported], [[], thrown]);
      assert.deepEqual(
        runs.filter(({ fromMs }) => history.isPaused(fromMs, -slackMs)),
        [],
      );
      assert(runs.every((run, index) => index === 0 || runs[index - 1]!.lastMs <= run.fromMs + slackMs));
      assert.equal(runs.filter(({ isOver, instance }) => !isOver && !instance.process.isDead).length, 1);
    },
  );

  simulate(`a one-time task counts as complete only if a run of it finished: seed ${seed}`, async (simulation) => {
    const random = createRandom(seed);
    const finished = new Set<string>();
    const faults: string[] = [];
    const history = new History(simulation, random.fork("steps"), (instance) => {
      const { client } = instance;
      const runAll = async (): Promise<void> => {
        for (let index = 0; index < 12; index++) {
          const task = `${name}/${index}`;
          const body = async ({ signal }: { readonly signal: AbortSignal }): Promise<void> => {
            if ((await client.kv.get(task)) !== undefined) faults.push(`${task} ran after its completion`);
            // A task that is told to stop returns as if it had finished.
            if (await work(instance, 8000, signal)) finished.add(task);
          };
          await runOnce(client, task, body, options);
          if (!finished.has(task)) faults.push(`${task} counts as complete, but never finished`);
        }
      };
      runAll().catch((error: unknown) => instance.isStopping || faults.push(String(error)));
      return () => client.close();
    });
    await history.start();
    await history.play({ canPause: false });
    await waitFor("all tasks", () => finished.size === 12, 200_000, 500);
    assert.deepEqual(faults, []);
  });
}
