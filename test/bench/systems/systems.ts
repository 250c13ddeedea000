// The systems that `jobs` and `features` compare, of which one runs at a time.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { repositoryRoot } from "../../support/paths.ts";
import { mustRun } from "../../support/process.ts";
import { describeMachine } from "../lib/machine.ts";
import { type Results, saveResults } from "../realistic/results.ts";
import { commitOf, etcdTarget, quorateTarget } from "../target.ts";
import { startConsul } from "./consul.ts";
import { startMembers } from "./etcd-api.ts";
import { startOneRedis } from "./redis.ts";
import type { Access, Site, System } from "./system.ts";
import { startZooKeeper } from "./zookeeper.ts";

export type SystemName = "Quorate" | "baseline" | "etcd" | "Consul" | "ZooKeeper" | "Redis";

export const kindOf = (name: SystemName): Access["kind"] =>
  name === "baseline" ? "quorate" : (name.toLowerCase() as Access["kind"]);

const clientTimeoutMs = 300_000;

interface Locations {
  /** Another built checkout. */
  readonly baseline?: string | undefined;
  /** The directory of etcd. Default: that of `scripts/get-etcd 3.7`. */
  readonly etcd?: string | undefined;
}

async function startCheckout(checkout: string, site: Site): Promise<System> {
  const system = await startMembers(quorateTarget("quorate", join(checkout, "dist/bin/quorate.js")), checkout, site);
  return { ...system, version: `${system.version} (${commitOf(checkout)})` };
}

const starters: { readonly [Name in SystemName]: (site: Site, locations: Locations) => Promise<System> } = {
  Quorate: (site) => startCheckout(repositoryRoot, site),
  baseline: (site, { baseline }) => startCheckout(resolve(baseline!), site),
  async etcd(site, { etcd }) {
    const directory = etcd ?? (await mustRun(join(repositoryRoot, "scripts/get-etcd"), ["3.7"])).stdout.trim();
    return startMembers(etcdTarget(directory), resolve(directory), site);
  },
  Consul: startConsul,
  ZooKeeper: startZooKeeper,
  Redis: startOneRedis,
};

export class Systems implements AsyncDisposable {
  /** Has the machine and the versions, and no samples at first. */
  readonly results: Results;
  readonly #site: Site;
  readonly #systems = new Map<SystemName, System>();

  /** `network` is added to the description of the machine. */
  constructor(network?: string) {
    const workDir = mkdtempSync(join(tmpdir(), "quorate-bench-"));
    this.#site = { workDir, started: [] };
    this.results = { machine: [describeMachine(workDir), network ?? []].flat().join(", "), servers: {}, samples: {} };
    // The servers are killed on exit too. A suspended one would otherwise stay forever.
    process.once("exit", () => rmSync(workDir, { recursive: true, force: true, maxRetries: 3 }));
    for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(1));
  }

  /** Starts each system, and leaves it suspended. */
  async start(names: readonly SystemName[], locations: Locations): Promise<void> {
    for (const name of names) {
      const system = await starters[name](this.#site, locations);
      this.#systems.set(name, system);
      this.results.servers[name] = system.version;
      // This waits for the first election.
      await system.resume();
      await system.suspend();
    }
  }

  /** Runs a client program while all other systems are suspended. Its argument and its output are JSON. */
  async run<Request, Response>(name: SystemName, program: URL, request: Omit<Request, "access">): Promise<Response> {
    const system = this.#systems.get(name)!;
    const args = [fileURLToPath(program), JSON.stringify({ ...request, access: await system.resume() })];
    const { stdout } = await mustRun(process.execPath, args, { timeoutMs: clientTimeoutMs });
    await system.suspend();
    return JSON.parse(stdout);
  }

  /** Prints a table of the results, and writes the samples to the file `out`. */
  report(table: string, out: string | undefined): void {
    if (out !== undefined) saveResults(out, this.results);
    process.stdout.write(`${this.results.machine}\n\n${table}\n\nAt a ratio above 1, Quorate is faster.\n`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#site.started.map((server) => server[Symbol.asyncDispose]()));
  }
}
