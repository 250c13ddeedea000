// One simulation run: start a cluster, run clients under faults, let the cluster converge without faults, and check the
// recorded history.
import type { InitialPeer } from "../../../server/datadir/identity.ts";
import { assert } from "../../../server/lib/assert.ts";
import { createRandom, type Random } from "../../../server/lib/random.ts";
import type { Operation } from "../linearizability/operation.ts";
import { runAdministrator, userOfClient } from "./auth-workload.ts";
import { ClientConnection } from "./client-connection.ts";
import { createCommon, LeaseHolder, runKvClient } from "./clients.ts";
import { announceExit } from "./connection-faults.ts";
import { Convergence } from "./convergence.ts";
import { drawFaultProfile, type FaultProfile, type Favourite } from "./fault-profile.ts";
import { JoinScenario } from "./join-scenario.ts";
import { Nemesis } from "./nemesis.ts";
import { Network } from "./network.ts";
import { Oracle } from "./oracle.ts";
import { watchQuorums } from "./quorum-watch.ts";
import { Scheduler } from "./scheduler.ts";
import { SimMember, type SimMemberOptions } from "./sim-member.ts";
import { Trace } from "./trace.ts";
import { checkRun } from "./verdict.ts";
import { WatchingClient } from "./watchers.ts";
import type { World } from "./world.ts";

/** Counters of one run. */
export interface RunCounts {
  readonly operations: number;
  readonly acknowledgedWrites: number;
  readonly applied: number;
  readonly messages: number;
  readonly watchEvents: number;
  readonly leases: number;
  readonly events: number;
  readonly simulatedMs: number;
  readonly faults: { readonly [kind: string]: number };
  readonly probes: { readonly [probe: string]: number };
  readonly traceHash: number;
}

export interface RunResult {
  readonly seed: number;
  readonly failure: string | undefined;
  readonly counts: RunCounts;
}

export interface RunOptions {
  /** Receives the trace, line by line, for debugging a seed. */
  readonly onLine?: (line: string) => void;
  /** The kind of fault to make frequent. Default: random. */
  readonly favourite?: Favourite | undefined;
}

class Violation extends Error {
  override readonly name = "Violation";
}

/** Limits for bootstrap and convergence, in simulation time. */
const beginMsMax = 60_000;

export class Simulation {
  readonly #seed: number;
  readonly #random: Random;
  readonly #scheduler = new Scheduler();
  readonly #profile: FaultProfile;
  readonly #world: World;
  readonly #network: Network;
  readonly #trace: Trace;
  readonly #history: Operation[] = [];
  readonly #holders: LeaseHolder[] = [];
  readonly #watchers: WatchingClient[] = [];
  readonly #joinScenario: JoinScenario | undefined;
  #nemesis: Nemesis | undefined;
  #lastId = 0n;
  #phase: "begin" | "storm" | "calm" | "over" = "begin";
  #failure: Error | undefined;

  constructor(seed: number, options: RunOptions = {}) {
    this.#seed = seed;
    this.#random = createRandom(seed);
    this.#profile = drawFaultProfile(this.#random.fork("weather"), options.favourite);
    const scheduler = this.#scheduler;
    this.#network = new Network(scheduler, this.#random.fork("network"), this.#profile.network);
    const fail = (what: string, cause?: unknown): void => this.#fail(what, cause);
    const truth = new Oracle(
      () => scheduler.nowMs,
      (what) => fail(what),
      () => this.#trace.note("write refused by accounts"),
    );
    const members = new Map<bigint, SimMember>();
    const door = new ClientConnection({
      scheduler,
      random: this.#random.fork("door"),
      onOperation: (operation) => {
        this.#history.push(operation);
        this.#trace.onOperation(operation);
      },
      onSerializableRead: (operation) => this.#trace.onSerializableRead(operation),
      note: (probe) => this.#trace.note(probe),
      onViolation: fail,
    });
    const exits = this.#random.fork("exits");
    const onExit = (member: SimMember): void => {
      // The other exits are silent, as when the whole machine fails.
      if (exits.below(3) > 0) announceExit(this.#world, exits, member);
    };
    this.#world = {
      scheduler,
      profile: this.#profile,
      network: this.#network,
      truth,
      door,
      members,
      isFaultPhase: () => this.#phase === "storm",
      hooks: { onVote: undefined, onExit },
      note: (probe) => this.#trace.note(probe),
    };
    this.#trace = new Trace(this.#world, fail, options.onLine);
    if (options.favourite !== "join") return;
    this.#joinScenario = new JoinScenario({
      world: this.#world,
      random: this.#random.fork("join"),
      addMember: (id, installed) => this.#addMember(id, [], [], installed),
      log: (line) => this.#trace.line(line),
      fail,
    });
    this.#world.joinScenario = this.#joinScenario;
  }

  async run(): Promise<RunResult> {
    const onRejection = (error: unknown): void => this.#fail("unhandled rejection", error);
    process.on("unhandledRejection", onRejection);
    try {
      await this.#runPhases();
    } catch (error) {
      if (!(error instanceof Violation)) this.#fail("the simulation broke", error);
    } finally {
      // Unhandled rejections are reported at the end of the event loop turn.
      await new Promise((resolve) => setImmediate(resolve));
      process.off("unhandledRejection", onRejection);
      this.#phase = "over";
    }
    return { seed: this.#seed, failure: this.#failure?.message, counts: this.#counts() };
  }

  async #runPhases(): Promise<void> {
    const { voters, learners, faultPhaseMs } = this.#profile;
    const ids = Array.from({ length: this.#joinScenario === undefined ? voters : 0 }, () => ++this.#lastId);
    this.#joinScenario?.bootstrap();
    for (const id of ids) this.#addMember(id, ids, []);
    // Bootstrap completes only after all members have registered with each other.
    await this.#until(
      beginMsMax,
      () =>
        this.#joinScenario?.isServing ??
        [...this.#world.members.values()].every(({ life }) => life?.isServing === true),
    );
    const working = this.#beginStorm(learners);
    await this.#until(faultPhaseMs, () => false);
    this.#phase = "calm";
    const convergence = new Convergence(this.#world, this.#random.fork("calm"), (id, peers) =>
      this.#addMember(id, [], peers),
    );
    const bounds = await this.#watchOver(convergence.run());
    this.#phase = "over";
    await this.#watchOver(Promise.all(working));
    const violations = checkRun({
      truth: this.#world.truth,
      history: this.#history,
      door: this.#world.door,
      holders: this.#holders,
      watchers: this.#watchers,
      bounds,
    });
    if (violations.length > 0) this.#fail(violations.join("\n"));
  }

  #beginStorm(learners: number): Promise<void>[] {
    this.#phase = "storm";
    const random = this.#random;
    const world = this.#world;
    const common = createCommon(world);
    const working: Promise<void>[] = [];
    for (let i = 1; i <= this.#profile.clients; i++)
      working.push(
        runKvClient(world, { name: `client${i}`, user: userOfClient(i) }, random.fork(`client${i}`), common),
      );
    if (this.#profile.hasAccounts) working.push(runAdministrator(world, random.fork("administrator"), common.keys));
    for (let i = 1; i <= this.#profile.leaseHolders; i++) {
      const holder = new LeaseHolder(world, `holder${i}`, random.fork(`holder${i}`), common);
      this.#holders.push(holder);
      working.push(holder.run());
    }
    for (let i = 1; i <= this.#profile.watchers; i++) {
      const watcher = new WatchingClient(world, `watcher${i}`, random.fork(`watcher${i}`), common);
      this.#watchers.push(watcher);
      working.push(watcher.run(() => this.#phase === "over"));
    }
    this.#nemesis = new Nemesis({
      world,
      random: random.fork("nemesis"),
      nextId: () => ++this.#lastId,
      addMember: (id, peers) => this.#addMember(id, [], peers),
    });
    working.push(
      this.#nemesis.run(),
      watchQuorums(world, () => this.#phase === "over"),
    );
    if (this.#joinScenario !== undefined) working.push(this.#joinScenario.run());
    for (let i = 0; i < learners; i++) this.#nemesis.addLearner();
    for (const work of working) work.catch((error: unknown) => this.#fail("a client of the simulation broke", error));
    return working;
  }

  #addMember(
    id: bigint,
    initialIds: readonly bigint[],
    peers: readonly InitialPeer[],
    installed?: SimMemberOptions["installed"],
  ): SimMember {
    assert(!this.#world.members.has(id), `member ${id} was added twice: its disk would be lost`);
    const member = new SimMember({
      id,
      initialIds,
      peers,
      installed,
      scheduler: this.#scheduler,
      network: this.#network,
      profile: this.#profile,
      random: this.#random.fork(`member ${id}`),
      observer: this.#trace,
      endpoint: (other) => this.#world.members.get(other)?.life?.endpoint,
    });
    this.#world.members.set(id, member);
    member.start();
    return member;
  }

  /** Runs the simulation until `isDone`, for at most `forMs`. */
  async #until(forMs: number, isDone: () => boolean): Promise<void> {
    await this.#scheduler.run(this.#scheduler.nowMs + forMs, () => this.#failure !== undefined || isDone());
    if (this.#failure !== undefined) throw new Violation();
  }

  /** Runs the simulation until `work` settles. */
  async #watchOver<T>(work: Promise<T>): Promise<T> {
    let isDone = false;
    const watched = work.finally(() => (isDone = true));
    watched.catch(() => undefined);
    await this.#until(600_000, () => isDone);
    if (!isDone) this.#fail("the simulation did not finish");
    return watched;
  }

  #fail(what: string, cause?: unknown): void {
    if (this.#failure !== undefined) return;
    const detail =
      cause instanceof Error ? `: ${cause.stack ?? cause.message}` : cause === undefined ? "" : `: ${cause}`;
    this.#failure = new Violation(`${what}${detail}`);
  }

  #counts(): RunCounts {
    const { door, truth } = this.#world;
    const { lost, doubled, late } = this.#network;
    const faults: { [kind: string]: number } = {
      "message lost": lost,
      "message doubled": doubled,
      "message late": late,
    };
    for (const [kind, count] of this.#nemesis?.counts ?? []) faults[kind] = count;
    return {
      operations: door.asked,
      acknowledgedWrites: door.acknowledgedWrites,
      applied: truth.appliedCount,
      messages: this.#trace.messages,
      watchEvents: this.#watchers.reduce((sum, { events }) => sum + events, 0),
      leases: this.#holders.reduce((sum, { records }) => sum + records.length, 0),
      events: this.#scheduler.eventCount,
      simulatedMs: this.#scheduler.nowMs,
      faults,
      probes: Object.fromEntries(this.#trace.probes.counts),
      traceHash: this.#trace.traceHash,
    };
  }
}

export function runSeed(seed: number, options: RunOptions = {}): Promise<RunResult> {
  return new Simulation(seed, options).run();
}
