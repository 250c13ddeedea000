// `check perf|datascale`: write throughput and memory usage checks, with etcdctl's workloads.

import { httpGetText } from "../../../lib/net/system-http-get.ts";
import { goQuote } from "../../../lib/text/go-text.ts";
import { shellQuote, shellQuotePositional } from "../../../lib/text/shell-quote.ts";
import { readTls as loadTls, rpcMethods } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import type { Command } from "../client/command.ts";
import { CommandError, exitStatus, SilentExit } from "../client/command-error.ts";
import { readTls } from "../client/connect.ts";
import type { CommandContext } from "../client/context.ts";
import { toBytes } from "../client/raw-text.ts";
import { onStop } from "../client/until-signal.ts";
import { flag } from "../flag.ts";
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

const maxSlowestMs = 500;
const maxDeviationMs = 100;
/** Minimum fraction of the target rate that passes the check. */
const minRateShare = 0.9;
/** CPU usage of this process, as a fraction of one core, above which the client may have been the bottleneck. */
const maxOwnShare = 0.9;

const seconds = (milliseconds: number): string => `${(milliseconds / 1000).toFixed(6)}s`;

const checkFlags = (prefix: string) => [
  flag.string("load", "Workload size: s, m, l or xl", "s"),
  flag.string("prefix", "Prefix of the test keys, which are deleted afterwards", prefix),
  flag.boolean("auto-compact", "Compact the history after the check"),
  flag.boolean("auto-defrag", "Defragment the endpoints after the check"),
];

const perf: Command = {
  name: "check perf",
  summary: "Checks the write throughput and latency of the cluster",
  details:
    "The workloads are 150, 1,000, 8,000 and 15,000 writes per second. Exits with status 1 if the " +
    "cluster does not sustain the rate, or if a write takes longer than 500 ms.",
  flags: [...checkFlags("/etcdctl-check-perf/"), flag.duration("duration", "Duration of the check", "60s")],
  async run(context) {
    const { perSecond, callers } = readLoad(context, paces);
    context.expectAtMost(0, "check perf takes no arguments");
    const durationMs = context.flags.durationMs("duration");
    const prefix = toBytes(context.flags.string("prefix"));
    const client = await context.connect(await context.endpoints(), { loadBalancingPolicy: "roundRobin" });
    await expectNoKeys(client, prefix);
    using stop = onStop();
    const bar = context.progressBar("writing");
    const cpuBefore = process.cpuUsage();
    const sizes = { keyBytes: 256, valueBytes: 1024 };
    const onProgress = (done: number, elapsedMs: number): void => bar.update(elapsedMs / durationMs, `${done} keys`);
    const { signal } = stop;
    const result = await runLoad({ client, prefix, ...sizes, callers, perSecond, durationMs, signal, onProgress });
    const cpu = process.cpuUsage(cpuBefore);
    bar.clear();
    await cleanUp(context, client, prefix);
    if (signal.aborted) throw new SilentExit(exitStatus.error);

    const hasErrors = await reportErrors(context, result.errors);
    const written = Math.floor(result.perSecond) + 1;
    const isPaced = result.perSecond / perSecond > minRateShare;
    const isQuick = result.slowestMs <= maxSlowestMs;
    const isEven = result.deviationMs <= maxDeviationMs;
    const lines = [
      isPaced ? `PASS: Throughput is ${written} writes/s` : `FAIL: Throughput too low: ${written} writes/s`,
      `${isQuick ? "PASS: Slowest request took" : "Slowest request took too long:"} ${seconds(result.slowestMs)}`,
      `${isEven ? "PASS: Stddev is" : "Stddev too high:"} ${seconds(result.deviationMs)}`,
    ];
    const hasPassed = !hasErrors && isPaced && isQuick && isEven;
    await context.out.write(`${lines.join("\n")}\n${hasPassed ? "PASS" : "FAIL"}\n`);
    if (hasPassed) return;
    if ((cpu.user + cpu.system) / 1000 / result.elapsedMs > maxOwnShare) {
      context.warn("warning: this client was CPU-bound, so the result may understate the cluster's throughput");
    }
    throw new SilentExit(exitStatus.error);
  },
};

const datascale: Command = {
  name: "check datascale",
  summary: "Measures how much memory the first endpoint uses for a number of keys",
  details: "The workloads are 10,000, 100,000, 1,000,000 and 3,000,000 keys of 1 KiB each.",
  flags: [
    ...checkFlags("/etcdctl-check-datascale/"),
    flag.integer("keys", "Number of keys to write; overrides --load"),
  ],
  async run(context) {
    const load = readLoad(context, amounts);
    const writes = Number(context.flags.integer("keys")) || load.writes;
    const callers = Math.min(load.callers, writes);
    context.expectAtMost(0, "check datascale takes no arguments");
    const prefix = toBytes(context.flags.string("prefix"));
    const [endpoint = ""] = await context.endpoints();
    const client = await context.client();
    await expectNoKeys(client, prefix);
    using stop = onStop();
    const before = (await readMemoryBytes(context, endpoint)) ?? (await fail(context, "before"));
    await context.out.write(
      `Start data scale check for work load [${writes} key-value pairs, 1024 bytes per key-value, ${callers} concurrent clients].\n`,
    );
    const bar = context.progressBar("writing");
    const sizes = { keyBytes: 512, valueBytes: 512 };
    const { signal } = stop;
    const result = await runLoad({
      client,
      prefix,
      ...sizes,
      callers,
      writes,
      signal,
      onProgress: (done) => bar.update(done / writes, `${done} of ${writes} keys`),
    });
    bar.clear();
    const after = await readMemoryBytes(context, endpoint);
    await cleanUp(context, client, prefix);
    if (signal.aborted) throw new SilentExit(exitStatus.error);
    if (after === undefined) return fail(context, "after");
    if (await reportErrors(context, result.errors)) throw new SilentExit(exitStatus.error);
    const used = (after - before) / 1024 / 1024;
    await context.out.write(`PASS: Approximate system memory used : ${used.toFixed(2)} MB.\n`);
  },
};

async function fail(context: CommandContext, when: "before" | "after"): Promise<never> {
  await context.out.write(`FAIL: Could not read process_resident_memory_bytes ${when} the put operations.\n`);
  throw new SilentExit(exitStatus.error);
}

export const commands: readonly Command[] = [perf, datascale];

/** Reads the resident memory from a member's /metrics endpoint. Returns undefined if that fails. */
async function readMemoryBytes({ flags }: CommandContext, endpoint: string): Promise<number | undefined> {
  const page = await httpGetText(endpoint, "/metrics", await loadTls(readTls(flags, ""))).catch(() => "");
  const found = /^process_resident_memory_bytes (\S+)$/m.exec(page)?.[1];
  return found === undefined ? undefined : Number(found);
}

// Setup and cleanup for `check`: verifies that the prefix is empty, and deletes the written keys afterwards.

/** Long timeout for deleting millions of keys, compacting and defragmenting. */
const longCall = { timeout: 600_000 } as const;

async function expectNoKeys(client: Client, prefix: Uint8Array): Promise<void> {
  if ((await client.kv.count({ prefix })) === 0) return;
  const shown = shellQuotePositional(Buffer.from(prefix).toString());
  const where = client.namespace === "" ? "" : ` --namespace=${shellQuote(client.namespace)}`;
  const text = `prefix ${goQuote(prefix)} has keys. Delete with quorate del${where} --prefix ${shown} first`;
  throw new CommandError(text, exitStatus.invalidInput);
}

/** Deletes the keys, then compacts (--auto-compact) and defragments every endpoint (--auto-defrag). */
async function cleanUp(context: CommandContext, client: Client, prefix: Uint8Array): Promise<void> {
  const { header } = await client.kv.delete({ prefix }, longCall);
  const { revision } = header;
  if (context.flags.boolean("auto-compact")) {
    await context.out.write(`Compacting with revision ${revision}\n`);
    await client.raw.call(rpcMethods.kv.compact, { revision, physical: true }, longCall);
    await context.out.write(`Compacted with revision ${revision}\n`);
  }
  if (!context.flags.boolean("auto-defrag")) return;
  for (const endpoint of await context.endpoints()) {
    await context.out.write(`Defragmenting ${goQuote(endpoint)}\n`);
    const member = await context.connect([endpoint]);
    await member.raw.call(rpcMethods.maintenance.defragment, {}, longCall);
    await context.out.write(`Defragmented ${goQuote(endpoint)}\n`);
  }
}

/** Returns the workload selected by --load: `s`, `m`, `l`, `xl` or their long names. */
function readLoad<Load>(context: CommandContext, loads: { readonly [size in Size]: Load }): Load {
  if (context.namespace !== "" && context.flags.boolean("auto-compact")) {
    throw new CommandError('--auto-compact discards the history of all namespaces; to allow that, add --namespace=""');
  }
  const given = context.flags.string("load");
  const sizes = { s: "s", small: "s", m: "m", medium: "m", l: "l", large: "l", xl: "xl", xLarge: "xl" } as const;
  if (!Object.hasOwn(sizes, given)) throw new CommandError(`unknown load option ${given}`, exitStatus.unsupported);
  return loads[sizes[given as keyof typeof sizes]];
}

/** Prints the error counts. Returns true if there were any errors. */
async function reportErrors(context: CommandContext, errors: ReadonlyMap<string, number>): Promise<boolean> {
  if (errors.size === 0) return false;
  await context.out.write("FAIL: too many errors\n");
  for (const [text, count] of errors) await context.out.write(`FAIL: ERROR(${text}) -> ${count}\n`);
  return true;
}
