// Runs a test of the SDK or a recipe in virtual time, against the simulator's three members. Waiting costs nothing and
// every run is the same, whatever the load. `sleep` and `waitFor` use that time. The test must not wait for real I/O or
// other real timers.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../lib/seeded-random.ts";
import { type Client, type ClientOptions, connect } from "../../sdk/index.ts";
import { drawFaultProfile, type FaultProfile, forRecipes } from "../robustness/sim/fault-profile.ts";
import { runIsolated, startProcess } from "../robustness/sim/recipes/app.ts";
import { Balancer, type BalancerKind } from "../robustness/sim/recipes/balancer.ts";
import { ClientNetwork, type Route } from "../robustness/sim/recipes/client-network.ts";
import { SimCluster } from "../robustness/sim/sim-cluster.ts";
import type { SimMember } from "../robustness/sim/sim-member.ts";
import type { SimProcess } from "../robustness/sim/sim-process.ts";
import { leaderOf, type World } from "../robustness/sim/world.ts";
import type { Faults } from "./faults.ts";
import { sleep, useVirtualTime } from "./wait.ts";

/** A client in a process of its own, with its own route to the leader. */
export interface SimulatedClient {
  readonly client: Client;
  readonly proxy: Route;
  readonly faults: Faults;
  readonly process: SimProcess;
  /** Stops the process for `ms`. The caller continues before any of its overdue timers and I/O. */
  stall(ms: number): Promise<void>;
}

export interface Simulation {
  start(options?: Partial<ClientOptions>): Promise<SimulatedClient>;
  connect(options?: Partial<ClientOptions>): Promise<Client>;
  /** Returns a further route to a member. Default: the leader. */
  route(member?: SimMember, endpoint?: string): Route;
  /** Returns one address in front of all members, or of those given. */
  balancer(kind: BalancerKind, members?: readonly SimMember[]): Balancer;
  /** The members and their network. */
  readonly world: World;
  /** The process warnings so far, as `type: message`. */
  readonly warnings: readonly string[];
}

/** Defines a test. It also fails if one of its faults never fired. Call it outside concurrent suites. */
export function simulate(
  title: string,
  body: (simulation: Simulation) => Promise<void>,
  profile: Partial<FaultProfile> = {},
): void {
  test(title, async () => {
    const random = createRandom(1);
    const cluster = new SimCluster(random, { ...forRecipes(drawFaultProfile(random.fork("faults"))), ...profile });
    const network = new ClientNetwork(cluster, random.fork("client network"));
    const allFaults: Faults[] = [];
    const warnings: string[] = [];
    const route = (member = leaderOf(cluster.world)!, endpoint?: string): Route => network.route(member, endpoint);
    const balancer: Simulation["balancer"] = (kind, members) => new Balancer(network, kind, members);
    const start: Simulation["start"] = async (overrides) => {
      const { process, faults, options } = startProcess(network, random.fork(`process ${allFaults.length}`));
      allFaults.push(faults);
      const proxy = route();
      const client = await connect({ endpoints: proxy.endpoint, electionTimeout: 750, ...options, ...overrides });
      const stall = async (ms: number): Promise<void> => {
        process.pause();
        await sleep(ms);
        process.resume();
      };
      return { client, proxy, faults, process, stall };
    };
    const scenario = async (): Promise<void> => {
      cluster.world.network.calm();
      await cluster.bootstrap(network.serve);
      await cluster.finish(sleep(100));
      const connect: Simulation["connect"] = async (options) => (await start(options)).client;
      await cluster.finish(body({ start, connect, route, balancer, warnings, world: cluster.world }));
    };
    using _time = useVirtualTime(cluster.world.scheduler);
    const failure = await runIsolated(cluster, scenario, (warning) => void warnings.push(warning));
    if (failure !== undefined) assert.fail(failure);
    for (const faults of allFaults) faults[Symbol.dispose]();
  });
}
