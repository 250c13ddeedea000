// Runs one scenario with one list of choices, and checks that nothing is left: rule 4.
import { getEventListeners } from "node:events";
import { globalClock } from "../../../../lib/time/global-clock.ts";
import { sharedProcessRef } from "../../../../lib/time/keep-process-alive.ts";
import { runIsolated } from "../recipes/app.ts";
import { Actor } from "./actor.ts";
import { type Context, lockPrefix } from "./call.ts";
import { Injector } from "./injector.ts";
import { Ledger } from "./ledger.ts";
import { lockName, type Scenario } from "./scenarios.ts";
import { isShardDefinition } from "./shards.ts";
import { Stage } from "./stage.ts";

export interface CaseResult {
  readonly violations: ReadonlyMap<string, string>;
  readonly extensions: readonly string[];
}

export interface CaseOptions {
  readonly onLine?: ((line: string) => void) | undefined;
  /** The most watchers, keys, timers and listeners of the guard against late joins. */
  readonly maxGuard?: number;
}

/** Longer than any timeout, backoff or TTL that can delay a cleanup. */
const cleanupMs = 60_000;
/** How long the timers of unused streams and connections may last. A caller's timeout, if left behind, lasts longer. */
const lingerMs = 12_000;
/** A guard must last as long as its session. Idle time is slow to simulate, so only cases with one fault wait for this. */
const veryLateMs = 120_000;

export async function runCase(
  scenario: Scenario,
  choices: readonly string[],
  { onLine, maxGuard = 4 }: CaseOptions = {},
): Promise<CaseResult> {
  const stage = new Stage(onLine);
  const { cluster, network } = stage;
  const injector = new Injector(stage, choices);
  const run = async (): Promise<void> => {
    await cluster.bootstrap(network.serve);
    await cluster.until(1000, () => network.services.has(stage.member.life!.process));
    const [subject, rival] = [new Actor(stage, "subject", injector), new Actor(stage, "rival")];
    await cluster.finish(
      play({ stage, injector, subject, rival, ledger: new Ledger(stage) }, scenario, maxGuard),
      3_600_000,
    );
  };
  // Stack traces are slow to capture, and only a replay needs them.
  const { stackTraceLimit } = Error;
  if (onLine === undefined) Error.stackTraceLimit = 0;
  const failure = await runIsolated(cluster, run, (warning) => stage.log?.(warning));
  Error.stackTraceLimit = stackTraceLimit;
  stage.check(failure === undefined, "the run fails or hangs", `${failure}`);
  stage.check(injector.remaining.length === 0, "a choice never takes effect", `${injector.remaining}`);
  return { violations: stage.violations, extensions: injector.extensions };
}

async function play(context: Context, scenario: Scenario, maxGuard: number): Promise<void> {
  const { stage, injector, ledger, subject } = context;
  const processRefs = new Set<object>();
  // `runIsolated` restores these. The recipes use the system clock only to keep the process alive.
  globalClock.setTimer = sharedProcessRef.hold = () => {
    const timer = { cancel: () => void processRefs.delete(timer) };
    processRefs.add(timer);
    return timer;
  };
  await subject.openSession();
  await stage.sleep(5);
  const idleListeners = subject.sessionListeners;
  // The liveness check of the connection starts with the first renewal.
  const idleTimers = subject.timers.size + 1;
  const leftAfterCalls = (): Leftovers => {
    const hasGuard = injector.injected.some((kind) => kind !== "abort") || injector.arrivals > 0;
    const guard = hasGuard ? maxGuard : 0;
    const ofWatchers = stage.watchers > 0 ? guard : 0;
    const keys = stage.truth.live().filter(({ key }) => key !== "data" && key !== lockName && !isShardDefinition(key));
    return {
      "a key": keys.filter(({ key, lease }) => key.startsWith(lockPrefix) || lease === 0n).length,
      "a key of the guard": keys.filter(({ key }) => !key.startsWith(lockPrefix)).length - maxGuard,
      "a watcher": stage.watchers - guard,
      "a request": injector.awaited.size,
      "a timer that keeps the process alive": processRefs.size,
      "a listener on the session": subject.sessionListeners - idleListeners - ofWatchers,
      "a listener on a caller's signal": subject.signals.flatMap((signal) => getEventListeners(signal, "abort")).length,
    };
  };
  injector.isEnabled = true;
  await scenario(context);
  stage.log?.("all calls have ended");
  // The cleanup after one arrival can lose a request of its own.
  for (let arrivals = -1; arrivals < injector.arrivals;) {
    await expectNothing(context, leftAfterCalls);
    const maxTimers = idleTimers + (stage.watchers > 0 ? maxGuard : 0);
    await expectNothing(context, () => ({ "a timer": subject.timers.size - maxTimers }), lingerMs);
    arrivals = injector.arrivals;
    await injector.step(injector.injected.length === 1 ? veryLateMs : 0);
  }
  injector.isEnabled = false;
  ledger.verify();
  for (const session of subject.sessions) await session.close();
  await expectNothing(context, () => ({ "a watcher of a closed session": stage.watchers }));
  await subject.client.close();
  stage.member.life!.process.pause();
  await expectNothing(
    context,
    () => ({ "a timer of a closed client": subject.timers.size + processRefs.size }),
    lingerMs,
  );
}

/** By kind, how many more there are than allowed. */
type Leftovers = Record<string, number>;

async function expectNothing(
  { stage, injector, subject }: Context,
  count: () => Leftovers,
  withinMs = cleanupMs,
): Promise<void> {
  const isClean = (): boolean => injector.outages.length === 0 && Object.values(count()).every((excess) => excess <= 0);
  const startMs = stage.nowMs;
  let endMs = startMs + withinMs;
  do {
    await stage.sleep(Math.min(10 + stage.nowMs - startMs, 700));
    // A client must keep retrying during an outage, so its time for the cleanup starts afterwards.
    if (injector.outages.length > 0) endMs = stage.nowMs + withinMs;
  } while (!isClean() && stage.nowMs < endMs);
  stage.log?.(
    `${stage.watchers} watchers, timers of [${[...subject.timers].map(({ delayMs }) => Math.round(delayMs))}] ms`,
  );
  for (const [kind, excess] of Object.entries(count()))
    stage.check(excess <= 0, `rule 4: ${kind} is left`, `${excess} too many`);
}
