// One run of the recipes scenario: three application hosts run the SDK and the recipes against three members, while
// both sides and the network between them fail. Then the faults end, and each workload verifies its guarantees.
import { crc32 } from "node:zlib";
import { createRandom, type SeededRandom } from "../../../../lib/seeded-random.ts";
import { QuorateError } from "../../../../sdk/index.ts";
import { endFaults } from "../convergence.ts";
import { drawFaultProfile, forRecipes } from "../fault-profile.ts";
import { type RunResult, SimCluster } from "../sim-cluster.ts";
import { pick } from "../world.ts";
import { App, changesOf, hostNames, isOutage, runIsolated, type Workload } from "./app.ts";
import { Balancer } from "./balancer.ts";
import { bursts } from "./bursts.ts";
import { ClientNetwork, type Route } from "./client-network.ts";
import { type WorkloadName, workloadNames, workloads } from "./workloads.ts";

interface Host {
  readonly name: string;
  readonly endpoints: readonly string[];
  /** The path to each member, which may begin at a balancer. */
  readonly routes: readonly Route[];
  app: App;
  isDone: boolean;
}

class RecipesScenario {
  readonly cluster: SimCluster;
  readonly network: ClientNetwork;
  readonly faultCounts: { [kind: string]: number } = {};
  readonly #random: SeededRandom;
  readonly #workloads: readonly ReturnType<Workload>[];
  readonly #hosts: Host[] = [];
  #processes = 0;

  constructor(seed: number, only: WorkloadName | undefined, onLine: ((line: string) => void) | undefined) {
    const random = createRandom(seed);
    this.#random = random.fork("client faults");
    this.cluster = new SimCluster(random, forRecipes(drawFaultProfile(random.fork("faults"))), onLine);
    this.network = new ClientNetwork(this.cluster, random.fork("client network"));
    // Consecutive seeds cover every workload. A quarter of the runs add a second one, which shares client and session.
    const first = workloadNames[seed % workloadNames.length] as WorkloadName;
    const second = this.#random.below(4) === 0 ? pick(this.#random, workloadNames) : first;
    const names = new Set(only === undefined ? [first, second] : [only]);
    const chosen = [...names].map((name) => workloads[name]);
    if (this.#random.below(3) === 0) chosen.push(bursts);
    this.#workloads = chosen.map((workload) => workload(this.cluster));
  }

  async run(): Promise<void> {
    const { cluster } = this;
    const { world } = cluster;
    await cluster.bootstrap(this.network.serve);
    cluster.phase = "faults";
    for (const name of hostNames) this.#hosts.push(this.#runWorkloads(this.#newHost(name)));
    void cluster.nemesis.run();
    void this.#injectFaults();
    await cluster.until(world.profile.faultPhaseMs, () => false);
    cluster.phase = "recovery";
    endFaults(world);
    for (const member of world.members.values()) member.start();
    await cluster.until(120_000, () => this.#hosts.every(({ isDone }) => isDone));
    const stuck = this.#hosts.filter(({ isDone }) => !isDone).map(({ name }) => name);
    if (stuck.length > 0) throw new Error(`hosts still wait two minutes after the faults: ${stuck}`);
    const { app } = this.#newHost("verifier");
    for (const workload of this.#workloads) await cluster.finish(workload.verify(app));
  }

  #newHost(name: string): Host {
    const { endpoints, routes } = this.#newTopology();
    return { name, endpoints, routes, app: this.#newApp(name, endpoints), isDone: false };
  }

  #newTopology(): Pick<Host, "endpoints" | "routes"> {
    const kind = pick(this.#random, ["direct", "direct", "direct", "direct", "tcp", "http2", "sticky-http2"] as const);
    if (kind !== "direct") {
      const { endpoint, routes } = new Balancer(this.network, kind);
      return { endpoints: [endpoint], routes };
    }
    const routes = [...this.cluster.world.members.values()].map((member) => this.network.route(member));
    return { endpoints: routes.map(({ endpoint }) => endpoint), routes };
  }

  #newApp(name: string, endpoints: readonly string[]): App {
    const random = this.#random.fork(`process ${++this.#processes}`);
    return new App(name, this.network, random, {
      endpoints,
      loadBalancingPolicy: pick(random, ["sticky", "sticky", "pickFirst", "roundRobin"]),
      ...(random.below(2) === 0 && { liveness: { probeAfter: 400, deadAfter: 800 } }),
    });
  }

  #runWorkloads(host: Host): Host {
    const { app } = host;
    host.isDone = false;
    Promise.all(this.#workloads.map((workload) => workload.run(app))).then(
      () => (host.isDone ||= !app.process.isDead),
      (error: unknown) => this.cluster.fail(`host ${host.name} failed`, error),
    );
    return host;
  }

  /** Each run has a few kinds of client fault, so that one does not always mask another. */
  async #injectFaults(): Promise<void> {
    const { scheduler, isFaultPhase } = this.cluster.world;
    const random = this.#random;
    const kinds = Array.from({ length: 5 }, () => pick(random, Object.entries(this.#faults)));
    const maxIntervalMs = pick(random, [1000, 2000, 4000]);
    for (; isFaultPhase(); await scheduler.sleep(random.next() * maxIntervalMs)) {
      const host = pick(random, this.#hosts);
      const [kind, inject] = pick(random, kinds);
      const strike = (): void => {
        if (host.app.process.isDead) return;
        this.cluster.trace.line(`host ${host.name}: ${kind}`);
        this.faultCounts[kind] = (this.faultCounts[kind] ?? 0) + 1;
        const undo = inject(host);
        // Shorter than a keepalive interval, about as long, or longer than the TTL.
        if (undo !== undefined)
          scheduler.after(pick(random, [200, 1500, 6000, 6000]) * (0.7 + random.next() * 0.6), undo);
      };
      if (random.below(2) === 0) host.app.failpoint = strike;
      else strike();
    }
  }

  /** Each function injects a fault, and returns the function that ends it. */
  readonly #faults: { readonly [kind: string]: (host: Host) => (() => unknown) | undefined } = {
    "client crash": (host) => {
      host.app.process.kill();
      host.isDone = false;
      // The kernel closes the sockets, unless the whole machine has failed.
      if (this.#random.below(3) > 0) for (const route of host.routes) route.cut();
      return () => {
        host.app = this.#newApp(host.name, host.endpoints);
        this.#runWorkloads(host);
      };
    },
    "client pause": ({ app }) => {
      app.wasPaused = true;
      app.process.pause();
      return () => app.process.resume();
    },
    "client wall clock jump": ({ app: { process } }) => {
      const byMs = pick(this.#random, [-15_000, 15_000]);
      process.wallOffsetMs += byMs;
      return () => (process.wallOffsetMs -= byMs);
    },
    "client partition": (host) => this.#breakRoutes(host, (route) => route.blackhole()),
    "client one-way partition": (host) => {
      const direction = pick(this.#random, ["toServer", "toClient"] as const);
      return this.#breakRoutes(host, (route) => route.blackhole(direction));
    },
    "client refused": (host) => this.#resetRoutes(host, (route) => route.refuse()),
    "client slow link": (host) => this.#breakRoutes(host, (route) => route.delay(this.#random.below(600))),
    "client reset": (host) => this.#resetRoutes(host, (route) => route.cut()),
    "response lost": ({ app }) => void app.faults.holdResponse(this.#method()).drop(),
    "request delayed": ({ app }) => {
      const held = app.faults.holdRequest(this.#method());
      if (this.#random.below(3) > 0) held.drop();
      return held.release;
    },
    compaction: ({ app: { client } }) =>
      void client.kv.compact(client.revision || 1n).catch((error: unknown) => {
        if (!isOutage(error) && !(error instanceof QuorateError && error.code === "COMPACTED")) throw error;
      }),
  };

  #method(): string {
    return pick(this.#random, [
      "KV/Txn",
      "KV/Txn",
      "KV/Txn",
      "KV/Txn",
      "KV/Txn (read)",
      "Wait/Txn",
      "Wait/Turn",
      "Lease/LeaseGrant",
    ]);
  }

  #resetRoutes(host: Host, inject: (route: Route) => void): () => void {
    host.app.wasReset = true;
    return this.#breakRoutes(host, inject);
  }

  /** Breaks all routes of a host, or some. */
  #breakRoutes(host: Host, inject: (route: Route) => void): () => void {
    const isTotal = this.#random.below(3) > 0;
    const routes = host.routes.filter(() => isTotal || this.#random.below(2) === 0);
    for (const route of routes) inject(route);
    return () => {
      for (const route of routes) route.heal();
    };
  }
}

/** Runs a seed with one workload, or with those that it draws. */
export async function runRecipes(
  seed: number,
  only: WorkloadName | undefined,
  onLine: ((line: string) => void) | undefined,
): Promise<RunResult> {
  const scenario = new RecipesScenario(seed, only, onLine);
  const { cluster } = scenario;
  const failure = await runIsolated(cluster, () => scenario.run());
  const changes = changesOf(cluster, "");
  for (const { keyValue } of changes) cluster.trace.mix(crc32(keyValue.key + keyValue.value));
  const counts = cluster.counts();
  const faults = { ...counts.faults, ...scenario.faultCounts };
  return { failure, counts: { ...counts, faults, operations: scenario.network.calls } };
}
