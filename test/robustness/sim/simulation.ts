// One run of the cluster scenario: start a cluster, run clients under faults, let the cluster converge without faults,
// and check the recorded history.
import { createRandom, type SeededRandom } from "../../../lib/seeded-random.ts";
import { runAdministrator, userOfClient } from "./auth-workload.ts";
import { createCommon, LeaseHolder, runKvClient } from "./clients.ts";
import { Convergence } from "./convergence.ts";
import { drawFaultProfile, type Favourite } from "./fault-profile.ts";
import { JoinScenario } from "./join-scenario.ts";
import { watchQuorums } from "./quorum-watch.ts";
import { runRecipes } from "./recipes/scenario.ts";
import type { WorkloadName } from "./recipes/workloads.ts";
import { type RunResult, SimCluster } from "./sim-cluster.ts";
import { checkRun } from "./verdict.ts";
import { WatchingClient } from "./watchers.ts";

export interface RunOptions {
  /** Receives the trace, line by line, for debugging a seed. */
  readonly onLine?: (line: string) => void;
  /** The kind of fault to make frequent in the cluster scenario. Default: random. */
  readonly favourite?: Favourite | undefined;
  /** `recipes` draws its workloads from the seed, and the name of a workload runs only that one. Default: `cluster`. */
  readonly scenario?: "cluster" | "recipes" | WorkloadName | undefined;
}

class ClusterScenario {
  readonly #random: SeededRandom;
  readonly #cluster: SimCluster;
  readonly #holders: LeaseHolder[] = [];
  readonly #watchers: WatchingClient[] = [];
  readonly #joinScenario: JoinScenario | undefined;

  constructor(seed: number, { favourite, onLine }: RunOptions) {
    this.#random = createRandom(seed);
    const cluster = new SimCluster(this.#random, drawFaultProfile(this.#random.fork("faults"), favourite), onLine);
    this.#cluster = cluster;
    if (favourite !== "join" && favourite !== "repair") return;
    this.#joinScenario = new JoinScenario({
      world: cluster.world,
      isRepairing: favourite === "repair",
      random: this.#random.fork("join"),
      addMember: (id, installed) => cluster.addMember(id, [], [], installed),
      log: (line) => cluster.trace.line(line),
      fail: cluster.fail,
    });
    cluster.world.joinScenario = this.#joinScenario;
  }

  async run(): Promise<RunResult> {
    const failure = await this.#cluster.run(() => this.#runPhases());
    const watchEvents = this.#watchers.reduce((sum, { events }) => sum + events, 0);
    const leases = this.#holders.reduce((sum, { records }) => sum + records.length, 0);
    return { failure, counts: { ...this.#cluster.counts(), watchEvents, leases } };
  }

  async #runPhases(): Promise<void> {
    const cluster = this.#cluster;
    const { world, history } = cluster;
    const joinScenario = this.#joinScenario;
    joinScenario?.bootstrap();
    await (joinScenario === undefined ? cluster.bootstrap() : cluster.until(60_000, () => joinScenario.isServing));
    const working = this.#beginFaults();
    await cluster.until(world.profile.faultPhaseMs, () => false);
    cluster.phase = "recovery";
    const convergence = new Convergence(world, this.#random.fork("convergence"), (id, peers) =>
      cluster.addMember(id, [], peers),
    );
    const bounds = await cluster.finish(convergence.run());
    cluster.phase = "over";
    await cluster.finish(Promise.all(working));
    const { truth, connection } = world;
    const violations = checkRun({
      truth,
      history,
      connection,
      holders: this.#holders,
      watchers: this.#watchers,
      bounds,
    });
    if (violations.length > 0) cluster.fail(violations.join("\n"));
  }

  #beginFaults(): Promise<void>[] {
    const cluster = this.#cluster;
    cluster.phase = "faults";
    const random = this.#random;
    const { world, nemesis } = cluster;
    const { profile } = world;
    const isOver = (): boolean => cluster.phase === "over";
    const common = createCommon(world);
    const working: Promise<void>[] = [];
    for (let i = 1; i <= profile.clients; i++)
      working.push(
        runKvClient(world, { name: `client${i}`, user: userOfClient(i) }, random.fork(`client${i}`), common),
      );
    if (profile.hasAccounts) working.push(runAdministrator(world, random.fork("administrator"), common.keys));
    for (let i = 1; i <= profile.leaseHolders; i++) {
      const holder = new LeaseHolder(world, `holder${i}`, random.fork(`holder${i}`), common);
      this.#holders.push(holder);
      working.push(holder.run());
    }
    for (let i = 1; i <= profile.watchers; i++) {
      const watcher = new WatchingClient(world, `watcher${i}`, random.fork(`watcher${i}`), common);
      this.#watchers.push(watcher);
      working.push(watcher.run(isOver));
    }
    working.push(nemesis.run(), watchQuorums(world, isOver));
    if (this.#joinScenario !== undefined) working.push(this.#joinScenario.run());
    for (let i = 0; i < profile.learners; i++) nemesis.addLearner();
    for (const work of working) work.catch((error: unknown) => cluster.fail("a client of the simulation broke", error));
    return working;
  }
}

export function runSeed(seed: number, options: RunOptions = {}): Promise<RunResult> {
  const { scenario = "cluster", onLine } = options;
  if (scenario === "cluster") return new ClusterScenario(seed, options).run();
  return runRecipes(seed, scenario === "recipes" ? undefined : scenario, onLine);
}
