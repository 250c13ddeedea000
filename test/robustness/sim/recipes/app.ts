// A simulated application process with one SDK client, and the interface of the workloads that run in it.
import { syncBuiltinESMExports } from "node:module";
import os from "node:os";
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import { globalClock } from "../../../../lib/time/global-clock.ts";
import { sharedProcessRef } from "../../../../lib/time/keep-process-alive.ts";
import { Client, type ClientOptions, QuorateError } from "../../../../sdk/index.ts";
import { Faults } from "../../../support/faults.ts";
import type { Change } from "../../linearizability/operation.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { SimProcess } from "../sim-process.ts";
import { pick } from "../world.ts";
import type { ClientNetwork } from "./client-network.ts";

/** Creates the state that the processes of one run share. The recipes under test share nothing but the cluster. */
export type Workload = (cluster: SimCluster) => {
  /** Runs in each application process. It must return soon after the faults have ended. */
  run(app: App): Promise<unknown>;
  /** Runs in a new process once all others have returned from `run`. They keep their clients and sessions. */
  verify(app: App): Promise<void>;
};

export const hostNames = ["a", "b", "c"] as const;

/** Starts a process whose clock runs at `rate`, and returns the options that make a client part of it. */
export function startProcess(network: ClientNetwork, random: SeededRandom, rate = 1) {
  const { world, fail } = network.cluster;
  const { scheduler } = world;
  const onUncaught = (error: unknown): void => fail("uncaught exception in a client", error);
  const startMs = random.below(1_000_000);
  const process = new SimProcess({ scheduler, rate, startMs, random, onUncaught, endsTurns: true });
  process.wallOffsetMs = scheduler.nowMs - startMs;
  const faults = new Faults(network.dialFrom(process));
  const own = random.fork("client");
  const bytes = (count: number): Buffer => Buffer.from(Array.from({ length: count }, () => own.below(256)));
  return { process, faults, options: { clock: process.clock, random: { next: own.next, bytes }, dial: faults.dial } };
}

/** Runs a scenario with the clients cut off from the real process, and returns the first violation. */
export async function runIsolated(
  cluster: SimCluster,
  scenario: () => Promise<void>,
  onWarning = cluster.trace.line.bind(cluster.trace),
) {
  const replacements = [
    // Recipes store these two, and their lengths affect when a member starts a new WAL segment.
    [process, "pid", 1],
    [os, "hostname", () => "host"],
    [process, "emitWarning", (warning: unknown) => onWarning(String(warning))],
    // A crashed client would keep the real process alive forever.
    [sharedProcessRef, "hold", () => ({ cancel: () => undefined })],
    [globalClock, "setTimer", () => ({ cancel: () => undefined })],
  ] as const;
  const originals = replacements.map(([object, name]) => [object, name, Reflect.get(object, name)] as const);
  const install = (values: typeof originals): void => {
    for (const [object, name, value] of values)
      Object.defineProperty(object, name, { value, configurable: true, writable: true });
    syncBuiltinESMExports();
  };
  install([...replacements]);
  try {
    return await cluster.run(scenario);
  } finally {
    install(originals);
  }
}

/** Whether an outage explains the error. Any other error of a recipe is a violation. */
export function isOutage(error: unknown): boolean {
  if (!(error instanceof QuorateError)) return false;
  // A publisher that times out while it waits for its rollout has applied its write, and so cannot retry.
  const codes = ["LOCK_LOST", "LEADERSHIP_LOST", "SESSION_LOST", "NO_SPACE", "TIMEOUT"];
  // These are retryable, but an outage does not cause them.
  if (["NO_INSTANCES", "REMOVED", "STALE", "CONFIG_UNAVAILABLE"].includes(error.code)) return false;
  return error.retryable || error.outcome === "unknown" || codes.includes(error.code);
}

export class App {
  /** The machine, which outlives its processes. */
  readonly host: string;
  readonly process: SimProcess;
  readonly faults: Faults;
  readonly client: Client;
  readonly random: SeededRandom;
  /** Options for every recipe. The TTL is short, so that sessions expire during faults. */
  readonly options = { session: { ttl: "4s" } } as const;
  /** A fault that strikes at the next {@link App.dwell}. */
  failpoint: (() => void) | undefined;
  /** Whether a fault has reset connections of this host while the process was running. */
  wasReset = false;
  wasPaused = false;
  readonly #cluster: SimCluster;
  /** Resolves when the current idle period ends. */
  #idleEnd: Promise<void> | undefined;

  constructor(host: string, network: ClientNetwork, random: SeededRandom, options: ClientOptions) {
    this.host = host;
    this.random = random;
    this.#cluster = network.cluster;
    // Clock rates vary as much as those of the members, and wall clocks differ by up to three seconds.
    const started = startProcess(network, random, 0.96 + random.next() * 0.085);
    this.process = started.process;
    this.process.wallOffsetMs += random.below(3000);
    this.faults = started.faults;
    this.client = new Client({ ...options, ...started.options });
  }

  pick<T>(choices: readonly T[]): T {
    return pick(this.random, choices);
  }

  /** Sleeps for a random time of up to `maxMs`. */
  sleep(maxMs: number): Promise<void> {
    return new Promise((resolve) => this.process.clock.setTimer(this.random.next() * maxMs, resolve));
  }

  /** Marks the moment at which a fault does the most harm, such as between a holder's read and its write. */
  dwell(maxMs = 300): Promise<void> {
    const { failpoint } = this;
    this.failpoint = undefined;
    if (this.#cluster.world.isFaultPhase()) failpoint?.();
    return this.sleep(maxMs);
  }

  /** Starts no step of {@link App.repeat} for a while, and resolves when they resume. */
  idle(durationMs: number): Promise<void> {
    this.#idleEnd = new Promise((resolve) => this.process.clock.setTimer(durationMs, resolve));
    return this.#idleEnd;
  }

  /** Calls `step`, with pauses of up to `pauseMs`, until the faults end. */
  async repeat(pauseMs: number, step: () => Promise<unknown>): Promise<void> {
    const pause = (): Promise<void> => this.sleep(pauseMs).then(() => this.#idleEnd);
    for (await pause(); this.#cluster.world.isFaultPhase(); await pause())
      await step().catch((error: unknown) => {
        if (!isOutage(error)) throw error;
      });
  }

  /** Calls `call` until an outage no longer fails it. */
  async retry<T>(call: () => Promise<T>): Promise<T> {
    for (; ; await this.sleep(500))
      try {
        return await call();
      } catch (error) {
        if (!isOutage(error)) throw error;
      }
  }

  /** Calls `assertion` until it passes. Throws its error after `attempts`, of which there are about two per second. */
  async eventually(assertion: () => unknown, attempts = 120): Promise<void> {
    for (let attempt = 1; ; attempt++, await this.sleep(1000))
      try {
        await assertion();
        return;
      } catch (error) {
        if (attempt === attempts) throw error;
      }
  }
}

/** Every change that the cluster has made under a prefix, in order. */
export const changesOf = ({ world }: SimCluster, prefix: string): (Change & { readonly revision: number })[] =>
  [...world.truth.changes.values()].flatMap(({ revision, changes }) =>
    changes.filter(({ keyValue }) => keyValue.key.startsWith(prefix)).map((change) => ({ ...change, revision })),
  );

/** Every value that was put under a prefix, in order. */
export const valuesOf = (cluster: SimCluster, prefix: string): string[] =>
  changesOf(cluster, prefix).flatMap(({ kind, keyValue }) => (kind === "put" ? [keyValue.value] : []));
