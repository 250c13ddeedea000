// `npm run bench -- fetch`: the client's CPU time per HTTP request by service name, relative to one with fixed addresses.
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { launchNode, type TestProcess } from "../../support/process.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { inOrderOfRun } from "../lib/run-order.ts";
import { median, spreadOf } from "../lib/statistics.ts";
import { formatCount, formatRatio, formatTable } from "../lib/text-table.ts";
import { numberOf, UsageError } from "../options.ts";
import type { Job, Usage } from "./client.ts";

export const fetchUsage = `Usage: npm run bench -- fetch [options]

Sends requests to three HTTP servers in another process, by service name with the packaged client and default options,
and to their addresses in turn. Reports the client's CPU time per request: of registry.createFetch() against the global
fetch, and of a connector's httpAgent against a plain keep-alive agent. With the small JSON body, the goals are ratios
of at most 0.55 and 1.8. The large body has 1 MiB.
  --seconds N      length of a run, in which the two client processes take short turns; default 2
  --runs N         default 5, after two runs of warm-up; medians are shown
  --concurrency N  requests in flight; default 1 and 32
  --only WORDS     only the rows whose name contains this, such as "fetch GET" or "small"
  --checkout DIR   measure the client of another built checkout
  --help
`;

type Options = ReturnType<typeof parseFetchOptions>;

const workloads = (["fetch", "httpAgent"] as const).flatMap((kind) =>
  (["small", "large"] as const).flatMap((size) => (["GET", "POST"] as const).map((method) => ({ kind, method, size }))),
);
const warmUpRuns = 2;
/** Turns of each client in a run. They are short, so that both clients see the same speed of the machine. */
const turns = 5;

const pathOf = (file: string): string => fileURLToPath(new URL(file, import.meta.url));

export async function runFetch(args: readonly string[]): Promise<number> {
  const options = parseFetchOptions(args);
  if (options.help) {
    process.stdout.write(fetchUsage);
    return 0;
  }
  await using server = await quorateTarget().start();
  await using backend = launchNode([pathOf("./backend.ts")]);
  await backend.waitForOutput("]\n");
  const ports = JSON.parse(backend.stdout) as readonly number[];
  await using client = await connect({ endpoints: server.endpoint, connectTimeout: "60s" });
  const registry = new Registry(client);
  for (const port of ports) await registry.register({ service: "billing", address: "127.0.0.1", port });

  const rows: string[][] = [];
  for (const workload of workloads) {
    const name = `${workload.kind} ${workload.method} ${workload.size}`;
    if (!name.includes(options.only)) continue;
    for (const concurrency of options.concurrencies) {
      const job = { ...workload, concurrency, checkout: options.checkout, endpoint: server.endpoint, ports };
      rows.push([name, String(concurrency), ...(await compare(job, options))]);
      process.stderr.write(`measured ${name}, ${concurrency} in flight\n`);
    }
  }
  const titles = ["in flight", "plain, µs", "by name, µs", "ratio", "min", "max"];
  const columns = [{ title: "request", align: "left" as const }, ...titles.map((title) => ({ title }))];
  process.stdout.write(`${formatTable(columns, rows)}\n`);
  return 0;
}

/** Returns the cells of a row: both CPU times, and the median and the extremes of their ratio. */
async function compare(job: Omit<Job, "isByName">, { runs, seconds }: Options): Promise<string[]> {
  const start = (isByName: boolean) =>
    launchNode([pathOf("./client.ts"), JSON.stringify({ ...job, isByName })], { ipc: true });
  await using plain = start(false);
  await using named = start(true);
  await Promise.all([plain, named].map((client) => client.waitForOutput("ready")));
  const sides = [plain, named].map((client) => ({ client, usages: [] as Usage[] }));
  for (let turn = 0; turn < (warmUpRuns + runs) * turns; turn++) {
    for (const { client, usages } of inOrderOfRun(sides, turn)) {
      usages.push(await takeTurn(client, (seconds * 1000) / turns / sides.length));
    }
  }
  const [plainTimes = [], namedTimes = []] = sides.map(({ usages }) => timesOfRuns(usages));
  const ratio = spreadOf(namedTimes.map((time, run) => time / plainTimes[run]!));
  const medians = [plainTimes, namedTimes].map((times) => formatCount(median(times)));
  return [...medians, ...[ratio.median, ratio.min, ratio.max].map(formatRatio)];
}

async function takeTurn(client: TestProcess, durationMs: number): Promise<Usage> {
  client.child.send(durationMs);
  const reply = once(client.child, "message", { signal: AbortSignal.timeout(durationMs + 60_000) });
  const [usage] = await Promise.race([reply, client.closed.then(() => [])]);
  if (usage === undefined) throw new Error(`failed to measure a client: it has exited\n${client.output}`);
  return usage;
}

/** Returns the CPU time per request of each run after the warm-up, in microseconds. */
function timesOfRuns(usages: readonly Usage[]): number[] {
  const ends = usages.filter((_, turn) => (turn + 1) % turns === 0).slice(warmUpRuns - 1);
  return ends.slice(1).map((end, run) => (end.cpuMicros - ends[run]!.cpuMicros) / (end.requests - ends[run]!.requests));
}

function parseFetchOptions(args: readonly string[]) {
  const text = { type: "string" } as const;
  const help = { type: "boolean" } as const;
  const flags = { seconds: text, runs: text, concurrency: text, only: text, checkout: text, help };
  try {
    const { values } = parseArgs({ args: [...args], options: flags });
    return {
      seconds: numberOf("seconds", values.seconds ?? "2", 0.01),
      runs: numberOf("runs", values.runs ?? "5", 1),
      concurrencies: values.concurrency === undefined ? [1, 32] : [numberOf("concurrency", values.concurrency, 1)],
      only: values.only ?? "",
      checkout: values.checkout ?? repositoryRoot,
      help: values.help ?? false,
    };
  } catch (cause) {
    if (cause instanceof UsageError) throw cause;
    throw new UsageError((cause as Error).message, { cause });
  }
}
