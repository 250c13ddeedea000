// `npm run bench -- discovery`: DNS responses per second on one core, compared with CoreDNS on the same etcd and
// records.
import { spawnSync } from "node:child_process";
import { Resolver } from "node:dns/promises";
import { writeFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { type Client, connect } from "../../../sdk/index.ts";
import { startBackground } from "../../compat/interop/background-program.ts";
import { cacheFolder, firstMissing, run, sources } from "../../compat/interop/prepare.ts";
import { freePorts } from "../../support/free-ports.ts";
import { quorateProgram } from "../../support/paths.ts";
import { installedTargets } from "../../support/server-under-test.ts";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { median } from "../lib/statistics.ts";
import { formatTable } from "../lib/text-table.ts";
import { numberOf, UsageError } from "../options.ts";

export const discoveryUsage = `Usage: npm run bench -- discovery [options]

Asks for the addresses of random services by DNS, and prints answers a second: \`quorate registry serve\`, from the registry and from the
records that CoreDNS reads, and CoreDNS with its etcd plugin, without a cache and with one. Each server has one processor for itself;
etcd and those who ask have the others. Needs dnsperf, taskset, etcd and Go.
  --services N   default 1000
  --instances N  default 20, of each service
  --runs N       default 3; the servers take turns, and medians are shown
  --seconds N    default 5, of each run
  --help
`;

interface Server {
  readonly name: string;
  /** The DNS suffix of service names. */
  readonly domain: string;
  readonly port: number;
}

export async function runDiscovery(args: readonly string[]): Promise<number> {
  const options = parseDiscoveryOptions(args);
  if (options.help) {
    process.stdout.write(discoveryUsage);
    return 0;
  }
  const etcd = installedTargets().find(({ name }) => name === "etcd");
  const missing = spawnSync("dnsperf", ["-h"]).error === undefined ? firstMissing("taskset", "go") : "dnsperf";
  if (missing !== undefined || etcd === undefined) {
    process.stderr.write(`${missing ?? "etcd"} is not installed\n`);
    return 1;
  }
  const coredns = join(cacheFolder("coredns"), "interop");
  run("go", ["build", "-o", coredns, "."], join(sources, "coredns"));

  using scratch = scopedTempDir();
  const folder = scratch.path;
  await using store = await etcd.start();
  await using client = await connect(store.endpoint);
  await register(client, options);
  const [ownPort, plainPort, cachedPort] = (await freePorts(3)) as [number, number, number];
  const configFile = join(folder, "Corefile");
  const zone = (port: number, more: string): string =>
    `skydns.local:${port} {\n  bind 127.0.0.1\n  etcd {\n    endpoint ${store.endpoint}\n  }\n${more}}\n`;
  const own = [quorateProgram, "registry", "serve", `--endpoints=${store.endpoint}`, "--http-addr="];
  const pinned = (program: string, ...more: readonly string[]) =>
    startBackground({
      program: "taskset",
      args: ["--cpu-list", "0", program, ...more],
      env: { GOMAXPROCS: "1" },
    });
  await using _own = pinned(
    process.execPath,
    ...own,
    `--dns-addr=127.0.0.1:${ownPort}`,
    "--skydns-domain=skydns.local",
  );
  writeFileSync(configFile, zone(plainPort, "") + zone(cachedPort, "  cache\n"));
  await using _theirs = pinned(coredns, "-conf", configFile);
  const servers: readonly Server[] = [
    { name: "quorate registry serve, registry", domain: "service.quorate", port: ownPort },
    { name: "quorate registry serve, CoreDNS's records", domain: "skydns.local", port: ownPort },
    { name: "CoreDNS", domain: "skydns.local", port: plainPort },
    { name: "CoreDNS with its cache", domain: "skydns.local", port: cachedPort },
  ];
  for (const server of servers) await waitForServer(server);
  const rates = new Map(servers.map((server) => [server, [] as number[]]));
  // Run 0 is the warm-up.
  for (let index = 0; index <= options.runs; index++) {
    for (const server of servers) {
      const rate = measure(server, folder, options);
      if (index > 0) rates.get(server)!.push(rate);
    }
  }
  const plain = median(rates.get(servers[2]!)!);
  const rows = servers.map((server) => {
    const rate = median(rates.get(server)!);
    return [server.name, Math.round(rate).toLocaleString("en"), `${(rate / plain).toFixed(1)} x`];
  });
  const title = `${options.services} services of ${options.instances} instances`;
  process.stdout.write(
    `${formatTable([{ title, align: "left" }, { title: "answers/s" }, { title: "of CoreDNS" }], rows)}\n`,
  );
  return 0;
}

interface Options {
  readonly services: number;
  readonly instances: number;
  readonly seconds: number;
}

/** Registers each instance in both etcd's Go resolver format and CoreDNS's format. */
async function register(client: Client, { services, instances }: Options): Promise<void> {
  for (let service = 0; service < services; service++) {
    const puts = Array.from({ length: instances }, (_, index) => {
      const number = service * instances + index;
      const host = `10.${(number >> 16) & 255}.${(number >> 8) & 255}.${number & 255}`;
      return [
        client.kv.put(`services/service${service}/${host}:80`, JSON.stringify({ Op: 0, Addr: `${host}:80` })),
        client.kv.put(`/skydns/local/skydns/service${service}/${index}`, JSON.stringify({ host, port: 80 })),
      ];
    });
    await Promise.all(puts.flat());
  }
}

async function waitForServer({ name, domain, port }: Server): Promise<void> {
  const resolver = new Resolver({ timeout: 1_000, tries: 1 });
  resolver.setServers([`127.0.0.1:${port}`]);
  const isResponding = async (): Promise<boolean> =>
    (await resolver.resolve4(`service0.${domain}`).catch(() => [])).length > 0;
  await waitFor(`${name} responds`, isResponding, 60_000);
}

function measure({ name, domain, port }: Server, folder: string, { services, seconds }: Options): number {
  const questions = join(folder, "questions");
  const order = Array.from({ length: services }, (_, index) => `service${(index * 7_919) % services}.${domain} A`);
  writeFileSync(questions, `${order.join("\n")}\n`);
  const target = ["-s", "127.0.0.1", "-p", `${port}`, "-d", questions];
  const load = [
    "--cpu-list",
    `1-${availableParallelism() - 1}`,
    "dnsperf",
    ...target,
    "-l",
    `${seconds}`,
    "-c",
    "8",
    "-q",
    "200",
    "-e",
  ];
  const { stdout, stderr } = spawnSync("taskset", load, { encoding: "utf8" });
  const rate = /Queries per second:\s+([\d.]+)/.exec(stdout)?.[1];
  if (rate === undefined) throw new Error(`dnsperf on ${name} failed: ${stderr}${stdout}`);
  return Number(rate);
}

function parseDiscoveryOptions(args: readonly string[]) {
  const text = { type: "string" } as const;
  const flags = { services: text, instances: text, runs: text, seconds: text, help: { type: "boolean" } } as const;
  try {
    const { values } = parseArgs({ args: [...args], options: flags });
    return {
      services: numberOf("services", values.services ?? "1000", 1),
      instances: numberOf("instances", values.instances ?? "20", 1),
      runs: numberOf("runs", values.runs ?? "3", 1),
      seconds: numberOf("seconds", values.seconds ?? "5", 1),
      help: values.help ?? false,
    };
  } catch (error) {
    throw new UsageError((error as Error).message);
  }
}
