// `npm run bench -- local-api`: jobs from Python through `quorate run`, against a Consul agent.
import { mkdtempSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect } from "../../../sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram, repositoryRoot } from "../../support/paths.ts";
import { launch, launchNode, mustRun } from "../../support/process.ts";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { anonymousMemoryBytes } from "../lib/process-usage.ts";
import { inOrderOfRun } from "../lib/run-order.ts";
import { median } from "../lib/statistics.ts";
import { formatRatio, formatShort, formatTable } from "../lib/text-table.ts";
import { numberOf, parseFlags } from "../options.ts";
import { startConsul } from "../systems/consul.ts";
import { startMembers } from "../systems/etcd-api.ts";
import { type Access, type Site, serverOptions } from "../systems/system.ts";
import { quorateTarget } from "../target.ts";

export const localApiUsage = `Usage: npm run bench -- local-api [--runs N] [--warm-up SECONDS] [--follower]

Times a lock, a lookup, a change of a setting and a call by name from Python. Each system has three servers, and one process
beside the program. They take turns for N runs (default 7), after two that are discarded. In the first of those,
each system is under load for SECONDS (default 20). With 0, V8 optimizes the code during the runs.

Consul's agent picks any server. Quorate's connects to the leader, or to a follower with --follower.
`;

const titles = {
  lock: "Lock and release, ms",
  lookup: "List 10 instances, ms",
  setting: "A change of a setting arrives, ms",
  direct: "A direct call, ms",
  call: "A call by name, ms",
  memory: "Anonymous memory of the agent, MiB",
};
const warmUpRuns = 2;
const token = "0123456789abcdef";

/** The process beside the program. */
interface Agent {
  readonly pid: number;
  readonly url: string;
  /** The leader, to which settings are written. */
  readonly writerUrl: string;
}

async function startSidecar(
  { endpoint, followers }: Access,
  { workDir, started }: Site,
  isOnFollower: boolean,
): Promise<Agent> {
  await using client = await connect(endpoint);
  await client.kv.put("config/value", "0");
  const [port] = await freePorts(1);
  const tokenFile = join(workDir, "token");
  writeFileSync(tokenFile, token);
  const flags = [
    `--listen=127.0.0.1:${port}`,
    `--token-file=${tokenFile}`,
    "--config=config/",
    "--source=prefix",
    "--start-period=0s",
  ];
  const member = isOnFollower ? followers[0]! : endpoint;
  const sidecar = launchNode([quorateProgram, "run", `--endpoints=${member}`, ...flags], serverOptions);
  started.push(sidecar);
  await sidecar.waitForOutput("serving the local API");
  return { pid: sidecar.pid, url: `http://127.0.0.1:${port}`, writerUrl: endpoint };
}

async function startConsulAgent({ endpoint, directory }: Access, { workDir, started }: Site): Promise<Agent> {
  const [http, serf_lan] = await freePorts(2);
  const [server] = (await (await fetch(`${endpoint}/v1/agent/members`)).json()) as { Addr: string; Port: number }[];
  const dataDir = mkdtempSync(join(workDir, "consul-"));
  const config = {
    node_name: "agent",
    data_dir: dataDir,
    bind_addr: "127.0.0.1",
    ports: { http, serf_lan, dns: -1, grpc: -1 },
    retry_join: [`${server!.Addr}:${server!.Port}`],
    disable_update_check: true,
  };
  const file = join(dataDir, "config.json");
  writeFileSync(file, JSON.stringify(config));
  const agent = launch(join(directory!, "consul"), ["agent", `-config-file=${file}`], serverOptions);
  started.push(agent);
  const isMember = async () => (await (await fetch(`${endpoint}/v1/health/node/agent`)).text()).includes('"passing"');
  await waitFor("the agent has joined", isMember, 60_000);
  return { pid: agent.pid, url: `http://127.0.0.1:${http}`, writerUrl: endpoint };
}

async function measure(
  system: string,
  { pid, url, writerUrl }: Agent,
  loadSeconds: number,
): Promise<{ readonly [row: string]: number }> {
  const env = { ...process.env, QUORATECTL_API_TOKEN: token, no_proxy: "*" };
  const args = [join(import.meta.dirname, "jobs.py"), system, writerUrl, url, `${loadSeconds}`];
  const { stdout } = await mustRun("python3", args, { env, timeoutMs: 120_000 + 1000 * loadSeconds });
  return { ...JSON.parse(stdout), memory: anonymousMemoryBytes(pid) / 2 ** 20 };
}

export async function runLocalApi(args: readonly string[]): Promise<number> {
  const flags = parseFlags(args, {
    runs: { type: "string" },
    "warm-up": { type: "string" },
    follower: { type: "boolean" },
    help: { type: "boolean" },
  });
  if (flags.help) {
    process.stdout.write(localApiUsage);
    return 0;
  }
  const runs = numberOf("runs", flags.runs ?? "7", 1);
  const loadSeconds = numberOf("warm-up", flags["warm-up"] ?? "20", 0);
  using directory = scopedTempDir();
  const site: Site = { workDir: directory.path, started: [] };
  await using _servers = {
    [Symbol.asyncDispose]: () =>
      Promise.all(site.started.map((one) => one[Symbol.asyncDispose]())).then(() => undefined),
  };
  const members = await startMembers(quorateTarget(), repositoryRoot, site);
  const agents = {
    quorate: await startSidecar(await members.resume(), site, flags.follower ?? false),
    consul: await startConsulAgent(await (await startConsul(site)).resume(), site),
  };
  const samples = { quorate: [], consul: [] } as {
    [system in keyof typeof agents]: { readonly [row: string]: number }[];
  };
  for (let run = 0; run < warmUpRuns + runs; run++)
    for (const system of inOrderOfRun(["quorate", "consul"] as const, run))
      samples[system].push(await measure(system, agents[system], run === 0 ? loadSeconds : 0));
  const lines = Object.entries(titles).map(([row, title]) => {
    const [ours, theirs] = Object.values(samples).map((all) =>
      median(all.slice(warmUpRuns).map((figures) => figures[row] ?? Number.NaN)),
    );
    return [title, formatShort(ours!), formatShort(theirs!), formatRatio(theirs! / ours!)];
  });
  const columns = ["Quorate", "Consul", "Ratio"].map((title) => ({ title }));
  process.stdout.write(
    `${formatTable([{ title: "Job", align: "left" }, ...columns], lines)}\n\nAt a ratio above 1, Quorate is better.\n`,
  );
  return 0;
}
