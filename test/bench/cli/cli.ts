// `npm run bench -- cli`: the time from the start of a command to its exit.
import { execFileSync } from "node:child_process";
import { mkdtempSync } from "node:fs";
import { dirname, join } from "node:path";
import { scopedTempDir } from "../../support/temp-dir.ts";
import { describeMachine } from "../lib/machine.ts";
import { inOrderOfRun } from "../lib/run-order.ts";
import { median } from "../lib/statistics.ts";
import { formatRatio, formatShort, formatTable } from "../lib/text-table.ts";
import { numberOf, parseFlags } from "../options.ts";
import { credentials, writeCertificates } from "../realistic/cluster.ts";
import { startCluster } from "../sdk/sdk.ts";
import { type BenchTarget, targetFlags, targetsOf } from "../target.ts";

export const cliUsage = `Usage: npm run bench -- cli [options]

Measures the time from the start of a command to its exit. All programs use one member of this checkout.
  --etcd DIR      adds the etcdctl in DIR
  --baseline DIR  adds another built checkout
  --secure        with TLS, as a user that is not root and logs in with a password
  --runs N        default 5, after one warm-up; the programs take turns, and medians are shown
  --help
`;

interface Row {
  readonly title: string;
  readonly args: readonly string[];
  /** Default: `args`. */
  readonly etcdctlArgs?: readonly string[];
}

const rows: readonly Row[] = [
  { title: "put", args: ["put", "bench/key", "value"] },
  { title: "get", args: ["get", "bench/key"] },
  { title: "endpoint health", args: ["endpoint", "health"] },
  { title: "version", args: ["version"] },
  { title: "complete a command", args: ["completion", "words", "--", "g"], etcdctlArgs: ["__complete", "g"] },
  {
    title: "complete a flag",
    args: ["completion", "words", "--", "get", "--p"],
    etcdctlArgs: ["__complete", "get", "--p"],
  },
];

interface Contender extends BenchTarget {
  readonly env: NodeJS.ProcessEnv;
}

export async function runCli(args: readonly string[]): Promise<number> {
  const flags = parseFlags(args, { ...targetFlags, secure: { type: "boolean" } });
  if (flags.help) {
    process.stdout.write(cliUsage);
    return 0;
  }
  const runs = numberOf("runs", flags.runs ?? "5", 1);
  const targets = targetsOf(flags);
  using scratch = scopedTempDir();
  const workDir = scratch.path;
  if (flags.secure) await writeCertificates(workDir);
  await using server = await startCluster(targets[0]!, 1, flags.secure ?? false, workDir);
  const login = {
    ETCDCTL_CACERT: join(workDir, "ca.pem"),
    ETCDCTL_USER: `${credentials.username}:${credentials.password}`,
  };
  const env = { ETCDCTL_ENDPOINTS: server.endpoints.join(), ...(flags.secure && login) };
  // Each program has its own code cache.
  const contenders: Contender[] = targets.map((target) => ({
    ...target,
    ...(target.kind === "etcd" && { name: "etcdctl", program: join(dirname(target.program), "etcdctl") }),
    env: { ...env, HOME: mkdtempSync(join(workDir, "home-")) },
  }));
  contenders.push({ ...targets[0]!, name: "quorate, no cache", env: { ...env, NODE_DISABLE_COMPILE_CACHE: "1" } });
  process.stdout.write(`${describeMachine(workDir)}\n\n${compare(contenders, runs)}\n`);
  return 0;
}

/** Measures every row, and returns the table. */
function compare(contenders: readonly Contender[], runs: number): string {
  const baseline = contenders.findIndex(({ name }) => name === "baseline");
  const titles = [...contenders.map(({ name }) => name), ...(baseline < 0 ? [] : ["quorate / baseline"])];
  const lines = rows.map((row) => {
    for (const contender of contenders) measureMs(contender, row);
    const samples = new Map(contenders.map((contender) => [contender, [] as number[]]));
    for (let run = 1; run <= runs; run++) {
      for (const contender of inOrderOfRun(contenders, run)) samples.get(contender)!.push(measureMs(contender, row));
    }
    const medians = [...samples.values()].map(median);
    return [
      row.title,
      ...medians.map(formatShort),
      ...(baseline < 0 ? [] : [formatRatio(medians[0]! / medians[baseline]!)]),
    ];
  });
  return formatTable([{ title: "Milliseconds", align: "left" }, ...titles.map((title) => ({ title }))], lines);
}

function measureMs({ kind, program, programArgs, env }: Contender, { args, etcdctlArgs = args }: Row): number {
  const startMs = performance.now();
  execFileSync(program, [...programArgs, ...(kind === "etcd" ? etcdctlArgs : args)], { env, stdio: "pipe" });
  return performance.now() - startMs;
}
