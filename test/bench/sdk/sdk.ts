// `npm run bench -- sdk`: gets, puts and locks from one Node.js process, against the `etcd3` package and Redis.
import { mkdtempSync, readFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { connect } from "../../../sdk/index.ts";
import { firstMissing } from "../../compat/interop/prepare.ts";
import { freePorts } from "../../support/free-ports.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { launch, mustRun, type TestProcess } from "../../support/process.ts";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { describeMachine } from "../lib/machine.ts";
import { inOrderOfRun } from "../lib/run-order.ts";
import { listOf, numberOf, parseFlags, UsageError } from "../options.ts";
import { Cluster, credentials, writeCertificates } from "../realistic/cluster.ts";
import type { Recorder } from "../realistic/results.ts";
import { type BenchTarget, etcdTarget, quorateTarget, targetFlags } from "../target.ts";
import { formatFigures, type Sample } from "./report.ts";
import { type Figures, type Job, rows } from "./rows.ts";

export const sdkUsage = `Usage: npm run bench -- sdk [options]

Measures operations per second from one Node.js process. Redis takes part with one server if redis-server is installed.
  --etcd DIR      adds the etcd in DIR, through our SDK and through the etcd3 package
  --baseline DIR  adds the server and SDK of another built checkout
  --rows A,B      default ${rows.map(({ name }) => name).join(",")}
  --callbacks     locks use runExclusive with an empty callback, instead of acquire and release
  --traced        our SDK runs with OpenTelemetry's gRPC instrumentation, without an exporter or a context manager
  --members N     default 1
  --secure        with TLS, as a user that is not root
  --runs N        default 5; the contenders take turns, and medians are shown
  --seconds N     the duration of each warm-up and of each measurement; default 1.5
  --warm-up N     the seconds of load before the first row; default 8
  --help
`;

export interface Server extends AsyncDisposable {
  readonly endpoints: readonly string[];
  readonly follower?: string | undefined;
}

interface Contender extends Pick<Job, "library" | "checkout"> {
  readonly title: string;
  start(): Promise<Server>;
}

type Options = ReturnType<typeof parseSdkOptions>;

export async function runSdk(args: readonly string[], record?: Recorder): Promise<number> {
  const options = parseSdkOptions(args);
  if (options.help) {
    process.stdout.write(sdkUsage);
    return 0;
  }
  using scratch = scopedTempDir();
  const workDir = scratch.path;
  await writeCertificates(workDir);
  const contenders = contendersOf(options, workDir);
  const titles = contenders.map(({ title }) => title);
  const samples: Sample[] = [];
  const caFile = options.isSecure ? join(workDir, "ca.pem") : undefined;
  const program = join(import.meta.dirname, "client.ts");
  for (let run = 1; run <= options.runs; run++) {
    for (const contender of inOrderOfRun(contenders, run)) {
      process.stderr.write(`run ${run} of ${options.runs}: ${contender.title}\n`);
      await using server = await contender.start();
      const { library, checkout } = contender;
      const { seconds, warmUpSeconds } = options;
      const job: Job = {
        library,
        checkout,
        endpoints: server.endpoints,
        caFile,
        credentials,
        rows: options.rows,
        usesCallbacks: options.usesCallbacks,
        isTraced: options.isTraced && library === "sdk",
        seconds,
        warmUpSeconds,
      };
      const { stdout } = await mustRun(process.execPath, [program, JSON.stringify(job)]);
      const measured: { [row: string]: Figures } = JSON.parse(stdout);
      const mode = options.isSecure ? "secure" : "plain";
      for (const [row, figures] of Object.entries(measured)) {
        samples.push({ row, contender: contender.title, figures });
        record?.({ mode, row: `sdk-${row}`, server: contender.title }, { ...figures });
      }
    }
  }
  const tables = formatFigures(samples, titles);
  process.stdout.write(`${[describeMachine(workDir), ...tables].join("\n\n")}\n`);
  return 0;
}

function contendersOf(options: Options, workDir: string): Contender[] {
  const on = (target: BenchTarget) => () => startCluster(target, options.members, options.isSecure, workDir);
  const checkout = repositoryRoot;
  const contenders: Contender[] = [{ title: "Quorate", library: "sdk", checkout, start: on(quorateTarget()) }];
  if (options.baseline !== undefined) {
    const start = on(quorateTarget("baseline", join(options.baseline, "dist/bin/quorate.js")));
    contenders.push({ title: "baseline", library: "sdk", checkout: resolve(options.baseline), start });
  }
  if (options.etcd !== undefined) {
    const start = on(etcdTarget(options.etcd));
    contenders.push({ title: "SDK on etcd", library: "sdk", checkout, start });
    if (options.baseline !== undefined)
      contenders.push({ title: "baseline on etcd", library: "sdk", checkout: resolve(options.baseline), start });
    contenders.push({ title: "etcd3 on etcd", library: "etcd3", checkout, start });
  }
  if (options.members === 1 && firstMissing("redis-server") === undefined) {
    contenders.push({ title: "Redis", library: "redis", checkout, start: () => startRedis(options.isSecure, workDir) });
  }
  return contenders;
}

export async function startCluster(
  target: BenchTarget,
  size: number,
  isSecure: boolean,
  workDir: string,
): Promise<Server> {
  const cluster = await Cluster.plan({ target, mode: isSecure ? "secure" : "plain", workDir, driverProgram: "" }, size);
  try {
    await Promise.all(cluster.members.map((member) => member.start()));
    const endpoints = cluster.members.map(({ endpoint }) => endpoint);
    const tls = cluster.caFile === undefined ? {} : { tls: { ca: readFileSync(cluster.caFile) } };
    await using client = await connect({ endpoints, ...tls });
    const { auth } = client;
    const { leaderId } = await client.maintenance.status();
    const { members } = await client.cluster.list();
    if (isSecure) {
      await auth.users.add("root", credentials.password);
      await auth.users.grantRole("root", "root");
      await auth.roles.add("bench");
      await auth.roles.grantPermission("bench", "readwrite", { prefix: "bench/" });
      await auth.users.add(credentials.username, credentials.password);
      await auth.users.grantRole(credentials.username, "bench");
      await auth.enable();
    }
    // Every library gets the same member, because a follower forwards requests.
    const leader = members.find(({ id }) => id === leaderId)!.clientUrls;
    const follower = endpoints.find((endpoint) => !leader.includes(endpoint));
    return { endpoints: leader, follower, [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose]() };
  } catch (error) {
    await cluster[Symbol.asyncDispose]();
    throw error;
  }
}

/** Redis fsyncs every write before it responds, as the others do. */
export async function startRedis(isSecure: boolean, workDir: string): Promise<Server & { child: TestProcess }> {
  const port = String((await freePorts(1))[0]);
  const settings = {
    ...{ bind: "127.0.0.1", dir: mkdtempSync(join(workDir, "redis-")), appendonly: "yes", appendfsync: "always" },
    ...{ save: "", port: isSecure ? "0" : port },
    ...(isSecure && { "tls-port": port, "tls-auth-clients": "no" }),
    ...(isSecure && { "tls-cert-file": join(workDir, "cert.pem"), "tls-key-file": join(workDir, "key.pem") }),
  };
  const args = Object.entries(settings).flatMap(([name, value]) => [`--${name}`, value]);
  const user = ["--user", credentials.username, "on", `>${credentials.password}`, "~*", "+@all"];
  const child = launch("redis-server", [...args, ...user]);
  await child.waitForOutput(/Ready to accept connections/);
  return { child, endpoints: [`redis://127.0.0.1:${port}`], [Symbol.asyncDispose]: () => child[Symbol.asyncDispose]() };
}

function parseSdkOptions(args: readonly string[]) {
  const [text, flag] = [{ type: "string" }, { type: "boolean" }] as const;
  const values = parseFlags(args, {
    ...targetFlags,
    rows: text,
    callbacks: flag,
    traced: flag,
    members: text,
    seconds: text,
    "warm-up": text,
    secure: flag,
  });
  const names = rows.map(({ name }) => name);
  const selected = values.rows === undefined ? names : listOf(values.rows);
  const unknown = selected.find((name) => !names.includes(name));
  if (unknown !== undefined) throw new UsageError(`unknown row ${unknown}`);
  return {
    etcd: values.etcd,
    baseline: values.baseline,
    rows: selected,
    usesCallbacks: values.callbacks ?? false,
    isTraced: values.traced ?? false,
    members: numberOf("members", values.members ?? "1", 1),
    runs: numberOf("runs", values.runs ?? "5", 1),
    seconds: numberOf("seconds", values.seconds ?? "1.5", 0.1),
    warmUpSeconds: numberOf("warm-up", values["warm-up"] ?? "8", 0),
    isSecure: values.secure ?? false,
    help: values.help ?? false,
  };
}
