// `npm run bench -- memory`: the anonymous memory of three members under a moderate load, and after it has dropped.
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import type * as Sdk from "../../../sdk/index.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { describeMachine } from "../lib/machine.ts";
import { anonymousMemoryBytes } from "../lib/process-usage.ts";
import { median } from "../lib/statistics.ts";
import { formatShort, formatTable } from "../lib/text-table.ts";
import { numberOf, parseFlags } from "../options.ts";
import { Cluster, credentials, type Setup, writeCertificates } from "../realistic/cluster.ts";
import type { Recorder } from "../realistic/results.ts";
import { targetFlags, targetsOf } from "../target.ts";

export const memoryUsage = `Usage: npm run bench -- memory [options]

Measures the anonymous memory of the largest of three members, with puts of 200 bytes to 1,000 keys. Needs Linux.
A run takes three minutes. The load is paced, so all servers run at the same time.
  --etcd DIR      adds the etcd in DIR
  --baseline DIR  adds the server and SDK of another built checkout
  --secure        uses TLS and auth
  --runs N        default 5; medians are shown
  --help
`;

export const memoryPhases = [
  { name: "memory-startup", title: "after startup", putsPerSecond: 0, seconds: 0 },
  { name: "memory-loaded", title: "after 60,000 puts in two minutes", putsPerSecond: 500, seconds: 120 },
  { name: "memory-light", title: "after another minute of 25 puts a second", putsPerSecond: 25, seconds: 60 },
];
const batchesPerSecond = 25;
const keyCount = 1000;
/** Latency is not measured, so a stall of the machine should not end a run. */
const requestTimeout = "60s";
const value = "v".repeat(200);

export async function runMemory(args: readonly string[], record?: Recorder): Promise<number> {
  const flags = parseFlags(args, { ...targetFlags, secure: { type: "boolean" } });
  if (flags.help) {
    process.stdout.write(memoryUsage);
    return 0;
  }
  const targets = targetsOf(flags);
  const runs = numberOf("runs", flags.runs ?? "5", 1);
  const mode = flags.secure ? "secure" : "plain";
  const workDir = mkdtempSync(join(tmpdir(), "quorate-bench-memory-"));
  try {
    await writeCertificates(workDir);
    const samples: number[][][] = [];
    for (let run = 1; run <= runs; run++) {
      process.stderr.write(`run ${run} of ${runs}\n`);
      const measurements = targets.map((target) => {
        // This checkout's SDK may not use the pipeline with another build, which would change the load on that server.
        const checkout = target.name === "baseline" ? flags.baseline! : repositoryRoot;
        return measure({ target, mode, workDir, driverProgram: "" }, checkout, record);
      });
      samples.push(await Promise.all(measurements));
    }
    const table = formatTable(
      [{ title: "MiB, largest of three members", align: "left" }, ...targets.map(({ name }) => ({ title: name }))],
      memoryPhases.map(({ title }, phase) => [
        title,
        ...targets.map((_, target) => formatShort(median(samples.map((run) => run[target]![phase]!)))),
      ]),
    );
    process.stdout.write(`${describeMachine(workDir)}\n\n${table}\n`);
    return 0;
  } finally {
    rmSync(workDir, { recursive: true, force: true });
  }
}

/** Returns the MiB of the largest member at the end of each phase. */
async function measure(setup: Setup, sdkCheckout: string, record?: Recorder): Promise<number[]> {
  await using cluster = await Cluster.plan(setup, 3);
  await Promise.all(cluster.members.map((member) => member.start()));
  await using client = await connectAsUser(cluster, sdkCheckout);
  const mebibytes: number[] = [];
  let count = 0;
  const put = () => client.kv.put(`bench/${count++ % keyCount}`, value);
  for (const { name, putsPerSecond, seconds } of memoryPhases) {
    const startMs = performance.now();
    for (let batch = 1; batch <= seconds * batchesPerSecond; batch++) {
      await Promise.all(Array.from({ length: putsPerSecond / batchesPerSecond }, put));
      await sleep(Math.max(0, startMs + (batch * 1000) / batchesPerSecond - performance.now()));
    }
    const anonymousMib = Math.max(...cluster.members.map(({ pid }) => anonymousMemoryBytes(pid!))) / 2 ** 20;
    mebibytes.push(anonymousMib);
    record?.({ mode: setup.mode, row: name, server: setup.target.name }, { anonymousMib });
  }
  return mebibytes;
}

/** Enables auth first if the cluster has TLS. */
async function connectAsUser({ members, caFile }: Cluster, sdkCheckout: string): Promise<Sdk.Client> {
  const { connect } = (await import(pathToFileURL(join(sdkCheckout, "sdk/index.ts")).href)) as typeof Sdk;
  const endpoints = members.map(({ endpoint }) => endpoint);
  if (caFile === undefined) return await connect({ endpoints, requestTimeout });
  const tls = { ca: readFileSync(caFile) };
  await using admin = await connect({ endpoints, tls });
  const { auth } = admin;
  await auth.users.add("root", credentials.password);
  await auth.users.grantRole("root", "root");
  await auth.roles.add("bench");
  await auth.roles.grantPermission("bench", "readwrite", { prefix: "bench/" });
  await auth.users.add(credentials.username, credentials.password);
  await auth.users.grantRole(credentials.username, "bench");
  await auth.enable();
  return await connect({ endpoints, tls, credentials, requestTimeout });
}
