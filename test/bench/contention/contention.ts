// `npm run bench -- contention`: contended locks and single calls, with the packaged client and three warm members.
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { firstMissing } from "../../compat/interop/prepare.ts";
import { installPackages } from "../../support/npm-packages.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { findPostgres, pgPackage, startPostgres } from "../../support/postgres.ts";
import { launchNode, mustRun, type TestProcess } from "../../support/process.ts";
import { describeMachine } from "../lib/machine.ts";
import { inOrderOfRun } from "../lib/run-order.ts";
import { median, quantile } from "../lib/statistics.ts";
import { formatRatio, formatTable } from "../lib/text-table.ts";
import { listOf, numberOf, parseFlags, UsageError } from "../options.ts";
import { addFigures, type Figures, type Results, saveResults } from "../realistic/results.ts";
import { type Server, startCluster, startRedis } from "../sdk/sdk.ts";
import { commitOf, etcdTarget, quorateTarget, targetFlags } from "../target.ts";
import type { Request } from "./client.ts";
import { type Library, type Load, linesOf, type Row, rows, type Sample } from "./rows.ts";

export const contentionUsage = `Usage: npm run bench -- contention [options]

Measures contended locks and single calls with the packaged client in new processes, on three warm members. One Redis
server with fsync and one PostgreSQL server with advisory locks take part if they are installed.
  --baseline DIR  adds the server and packaged client of another built checkout
  --etcd DIR      adds the rows on the etcd in DIR
  --rows A,B      default ${rows.map(({ name }) => name).join(",")}
  --runs N        default 5; the contenders take turns, and medians are shown
  --seconds N     the duration of a measurement, which is doubled for busy locks; default 0.75
  --warm-up N     the seconds of load on each new cluster; default 8
  --out FILE      also writes the samples as JSON
  --help
`;

interface Contender {
  readonly title: string;
  readonly version: string;
  readonly library: Library;
  readonly endpoints: {
    readonly leader: string;
    readonly follower?: string | undefined;
    readonly etcd?: string | undefined;
  };
}

type Options = ReturnType<typeof parseOptions>;

export async function runContention(args: readonly string[]): Promise<number> {
  const options = parseOptions(args);
  if (options.help) {
    process.stdout.write(contentionUsage);
    return 0;
  }
  const workDir = mkdtempSync(join(tmpdir(), "quorate-bench-contention-"));
  const servers: Server[] = [];
  try {
    const machine = describeMachine(workDir);
    const contenders = await startContenders(options, workDir, servers);
    const versions = Object.fromEntries(contenders.map(({ title, version }) => [title, version]));
    const results: Results = { machine, servers: versions, samples: {} };
    for (const contender of contenders) if (contender.library.kind === "sdk") await warmUp(contender, options.warmUpMs);
    for (let run = 1; run <= options.runs; run++) {
      process.stderr.write(`run ${run} of ${options.runs}\n`);
      await measureRun(inOrderOfRun(contenders, run), options, results);
    }
    process.stdout.write(`${machine}\n\n${formatResults(results, options.rows)}\n`);
    if (options.out !== undefined) saveResults(options.out, results);
    return 0;
  } finally {
    for (const server of servers) await server[Symbol.asyncDispose]();
    rmSync(workDir, { recursive: true, force: true });
  }
}

/** The client processes of one contender. */
class Clients implements AsyncDisposable {
  readonly contender: Contender;
  readonly startupsMs: number[] = [];
  readonly #processes: TestProcess[] = [];

  constructor(contender: Contender) {
    this.contender = contender;
  }

  /** Starts one process at a time, because their startup is measured. */
  async start(count: number): Promise<void> {
    const { library, endpoints } = this.contender;
    const program = join(import.meta.dirname, "client.ts");
    while (this.#processes.length < count) {
      const client = launchNode([program, JSON.stringify(library), endpoints.leader], { ipc: true });
      this.#processes.push(client);
      this.startupsMs.push(...(await responseOf(client)).waitsMs);
    }
  }

  /** Runs `load` in one process for each element of `callers`. */
  async run(callers: readonly number[], load: Omit<Load, "callers">): Promise<Sample[]> {
    const send = (step: Request["step"]) =>
      callers.map((count, index) => {
        const client = this.#processes[index]!;
        client.child.send({ step, load: { ...load, callers: count } } satisfies Request);
        return responseOf(client);
      });
    await Promise.all(send("prepare"));
    return Promise.all(send("run"));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#processes.map((client) => client.kill()));
  }
}

async function responseOf(client: TestProcess): Promise<Sample> {
  const [sample] = await Promise.race([once(client.child, "message"), client.closed.then(() => [])]);
  if (sample === undefined) throw new Error(`failed to run a client process: ${client.output}`);
  return sample;
}

/** V8 optimizes a member's code only after thousands of requests. */
async function warmUp(contender: Contender, totalMs: number): Promise<void> {
  await using clients = new Clients(contender);
  await clients.start(2);
  const { leader, follower } = contender.endpoints;
  const load = { endpoint: leader, names: 100, warmUpMs: 0, durationMs: totalMs / 4 };
  await clients.run([25, 25], { ...load, operation: "lock", durationMs: totalMs / 2 });
  await clients.run([2, 2], { ...load, operation: "put" });
  await clients.run([2, 2], { ...load, operation: "get", endpoint: follower! });
}

/** The contenders take turns within each row, so that a change in the host's load affects them alike. */
async function measureRun(contenders: readonly Contender[], options: Options, results: Results): Promise<void> {
  const all = contenders.map((contender) => new Clients(contender));
  try {
    for (const clients of all) await clients.start(Math.max(1, ...options.rows.map(({ callers }) => callers.length)));
    for (const row of options.rows) {
      for (const clients of all) {
        const cell = { mode: "plain", row: row.name, server: clients.contender.title } as const;
        addFigures(results, cell, await measureRow(row, clients, options));
      }
    }
  } finally {
    for (const clients of all) await clients[Symbol.asyncDispose]();
  }
}

/** Returns no figures if the row does not apply to the contender. */
async function measureRow(row: Row, clients: Clients, options: Options): Promise<Figures> {
  const { operation, callers, names = 1, through = "leader" } = row;
  if (operation === "startup") return { medianMs: median(clients.startupsMs) };
  const { endpoints, library } = clients.contender;
  const endpoint = endpoints[through];
  if (endpoint === undefined || (operation === "put" && library.kind === "postgres")) return {};
  // A caller of a busy lock can wait for a second.
  const durationMs = options.durationMs * (operation === "hold" && Math.max(...callers) > 1 ? 2 : 1);
  const samples = await clients.run(callers, { operation, endpoint, names, warmUpMs: durationMs / 2, durationMs });
  const measured = row.isFirstOnly ? samples.slice(0, 1) : samples;
  const waitsMs = measured.flatMap((sample) => sample.waitsMs);
  const count = measured.reduce((sum, sample) => sum + sample.count, 0);
  return { perSecond: (count * 1000) / durationMs, medianMs: median(waitsMs), p99Ms: quantile(waitsMs, 0.99) };
}

function formatResults(results: Results, selected: readonly Row[]): string {
  const titles = Object.keys(results.servers);
  const lines = linesOf(results, selected, titles).map(({ cells, ratio }) =>
    Number.isNaN(ratio) ? cells : [...cells, formatRatio(ratio)],
  );
  const columns = titles.includes("baseline") ? [...titles, "Quorate / baseline"] : titles;
  return formatTable([{ title: "Row", align: "left" }, ...columns.map((title) => ({ title }))], lines);
}

/** Adds each server to `servers` once it has started, so that the caller can stop it even if a later one fails. */
async function startContenders(options: Options, workDir: string, servers: Server[]): Promise<Contender[]> {
  const endpointsOf = (server: Server) => {
    servers.push(server);
    return { leader: server.endpoints[0]!, follower: server.follower };
  };
  const versionOf = async (program: string) => /\d+(\.\d+)+/.exec((await mustRun(program, ["--version"])).stdout)![0];
  const needsEtcd = options.rows.some(({ through }) => through === "etcd");
  const etcd = needsEtcd ? endpointsOf(await startCluster(etcdTarget(options.etcd!), 3, false, workDir)) : undefined;
  const contenders: Contender[] = [];
  for (const [title, checkout] of Object.entries({ Quorate: repositoryRoot, baseline: options.baseline })) {
    if (checkout === undefined) continue;
    const target = quorateTarget(title, join(checkout, "dist/bin/quorate.js"));
    contenders.push({
      title,
      version: `${target.version} (${commitOf(checkout)})`,
      library: { kind: "sdk", packageDir: resolve(checkout, "dist/quorate-client") },
      endpoints: { ...endpointsOf(await startCluster(target, 3, false, workDir)), etcd: etcd?.leader },
    });
  }
  if (firstMissing("redis-server") === undefined) {
    contenders.push({
      title: "Redis",
      version: `Redis ${await versionOf("redis-server")}`,
      library: { kind: "redis" },
      endpoints: endpointsOf(await startRedis(false, workDir)),
    });
  }
  const postgresDir = findPostgres();
  if (postgresDir !== undefined) {
    const postgres = await startPostgres(join(workDir, "postgres"));
    contenders.push({
      title: "PostgreSQL",
      version: `PostgreSQL ${await versionOf(join(postgresDir, "postgres"))}`,
      library: { kind: "postgres", packageDir: join(await installPackages([pgPackage]), "node_modules/pg") },
      endpoints: endpointsOf({ ...postgres, endpoints: [postgres.url] }),
    });
  }
  return contenders;
}

function parseOptions(args: readonly string[]) {
  const text = { type: "string" } as const;
  const values = parseFlags(args, {
    ...targetFlags,
    rows: text,
    seconds: text,
    "warm-up": text,
    out: text,
  });
  const available = rows.filter(({ through }) => through !== "etcd" || values.etcd !== undefined);
  const rowNamed = (name: string): Row => {
    const row = rows.find((each) => each.name === name);
    if (row === undefined) throw new UsageError(`unknown row ${name}`);
    if (!available.includes(row)) throw new UsageError(`the row ${name} needs --etcd`);
    return row;
  };
  return {
    ...values,
    rows: values.rows === undefined ? available : [...new Set(listOf(values.rows))].map(rowNamed),
    runs: numberOf("runs", values.runs ?? "5", 1),
    durationMs: 1000 * numberOf("seconds", values.seconds ?? "0.75", 0.1),
    warmUpMs: 1000 * numberOf("warm-up", values["warm-up"] ?? "8", 0),
  };
}
