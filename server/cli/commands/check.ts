// `check perf|datascale`: whether a cluster keeps a given pace, and what memory its keys take. The loads are etcdctl's.
import { exitStatus, SilentExit } from "../client/command-error.ts";
import { readTls } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import { readMetric } from "../client/metrics-page.ts";
import { showProgress } from "../client/progress-bar.ts";
import { toBytes } from "../client/raw-text.ts";
import { onStop } from "../client/until-signal.ts";
import { cleanUp, expectNoKeys, readLoad, tellErrors } from "../load/cleaning.ts";
import { runLoad } from "../load/load-run.ts";

type Size = "s" | "m" | "l" | "xl";

const paces: { readonly [size in Size]: { readonly perSecond: number; readonly callers: number } } = {
  s: { perSecond: 150, callers: 50 },
  m: { perSecond: 1_000, callers: 200 },
  l: { perSecond: 8_000, callers: 500 },
  xl: { perSecond: 15_000, callers: 1_000 },
};

const amounts: { readonly [size in Size]: { readonly writes: number; readonly callers: number } } = {
  s: { writes: 10_000, callers: 50 },
  m: { writes: 100_000, callers: 200 },
  l: { writes: 1_000_000, callers: 500 },
  xl: { writes: 3_000_000, callers: 1_000 },
};

const slowestMsMax = 500;
const deviationMsMax = 100;
/** A part of the pace that may be missing. */
const paceShareMin = 0.9;
/** Of one processor; above it this program, not the cluster, may have set the pace. */
const ownShareMax = 0.9;

const seconds = (milliseconds: number): string => `${(milliseconds / 1000).toFixed(6)}s`;

export const perf = {
  async run(context: CommandContext): Promise<void> {
    const { perSecond, callers } = readLoad(context, paces);
    context.expectAtMost(0, "check perf takes no arguments");
    const durationMs = context.flags.durationMs("duration");
    const prefix = toBytes(context.flags.text("prefix"));
    const client = await context.connect(await context.endpoints(), { loadBalancingPolicy: "roundRobin" });
    await expectNoKeys(client, prefix);
    using stop = onStop();
    const bar = showProgress(context.io.errors, Math.round(durationMs / 1000), "seconds");
    const cpuBefore = process.cpuUsage();
    const sizes = { keyBytes: 256, valueBytes: 1024 };
    const onProgress = (_: number, elapsedMs: number): void => bar.set(Math.floor(elapsedMs / 1000));
    const { signal } = stop;
    const result = await runLoad({ client, prefix, ...sizes, callers, perSecond, durationMs, signal, onProgress });
    const cpu = process.cpuUsage(cpuBefore);
    bar.end();
    await cleanUp(context, client, prefix);
    if (signal.aborted) throw new SilentExit(exitStatus.error);

    const hasErrors = await tellErrors(context, result.errors);
    const written = Math.floor(result.perSecond) + 1;
    const isPaced = result.perSecond / perSecond > paceShareMin;
    const isQuick = result.slowestMs <= slowestMsMax;
    const isEven = result.deviationMs <= deviationMsMax;
    const lines = [
      isPaced ? `PASS: Throughput is ${written} writes/s` : `FAIL: Throughput too low: ${written} writes/s`,
      `${isQuick ? "PASS: Slowest request took" : "Slowest request took too long:"} ${seconds(result.slowestMs)}`,
      `${isEven ? "PASS: Stddev is" : "Stddev too high:"} ${seconds(result.deviationMs)}`,
    ];
    const hasPassed = !hasErrors && isPaced && isQuick && isEven;
    await context.out.write(`${lines.join("\n")}\n${hasPassed ? "PASS" : "FAIL"}\n`);
    if (hasPassed) return;
    if ((cpu.user + cpu.system) / 1000 / result.elapsedMs > ownShareMax) {
      context.warn("this program was busy all the time: it may have been slower than the cluster");
    }
    throw new SilentExit(exitStatus.error);
  },
};

export const datascale = {
  async run(context: CommandContext): Promise<void> {
    const load = readLoad(context, amounts);
    const writes = Number(context.flags.integer("keys")) || load.writes;
    const callers = Math.min(load.callers, writes);
    context.expectAtMost(0, "check datascale takes no arguments");
    const prefix = toBytes(context.flags.text("prefix"));
    const [endpoint = ""] = await context.endpoints();
    const client = await context.client();
    await expectNoKeys(client, prefix);
    using stop = onStop();
    const memory = () => readMetric(endpoint, "process_resident_memory_bytes", readTls(context.flags, ""));
    const before = await memory();
    if (before === undefined) await fail(context, "before");
    await context.out.write(
      `Start data scale check for work load [${writes} key-value pairs, 1024 bytes per key-value, ${callers} concurrent clients].\n`,
    );
    const bar = showProgress(context.io.errors, writes, "keys");
    const sizes = { keyBytes: 512, valueBytes: 512 };
    const { signal } = stop;
    const result = await runLoad({
      client,
      prefix,
      ...sizes,
      callers,
      writes,
      signal,
      onProgress: (done) => bar.set(done),
    });
    bar.end();
    const after = await memory();
    await cleanUp(context, client, prefix);
    if (signal.aborted) throw new SilentExit(exitStatus.error);
    if (after === undefined) await fail(context, "after");
    if (await tellErrors(context, result.errors)) throw new SilentExit(exitStatus.error);
    const used = (after! - before!) / 1024 / 1024;
    await context.out.write(`PASS: Approximate system memory used : ${used.toFixed(2)} MB.\n`);
  },
};

async function fail(context: CommandContext, when: "before" | "after"): Promise<never> {
  await context.out.write(`FAIL: Could not read process_resident_memory_bytes ${when} the put operations.\n`);
  throw new SilentExit(exitStatus.error);
}
