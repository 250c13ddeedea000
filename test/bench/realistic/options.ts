import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { numberOf, selectionOf, UsageError } from "../options.ts";
import { type Mode, modes } from "./results.ts";
import { rows } from "./rows.ts";

const defaultDataRoot = join(tmpdir(), "quorate-bench");

export const realisticUsage = `Usage: npm run bench -- [realistic] [options]

Measures through etcd's Go client, on 200,000 keys with 1 KiB random values. Requires Linux and Go.
  --etcd DIR                 compare with the etcd and etcdctl in DIR
  --baseline [NAME=]PROGRAM  compare with another build of Quorate; repeatable
  --only NAME                measure one server alone: quorate, etcd or a baseline
  --rows NAMES               default: all
  --modes NAMES              plain, or secure for TLS and auth; default: both
  --runs N                   interleaved runs; default 5. With 0, only loads the data for --reuse
  --probe-runs N             additional runs that measure the latency of other clients; default 1
  --kills N                  leader failures per server and mode, divided among the runs; default: one per run
  --seconds N                measured time of rows that repeat a small request; default 1.5
  --warm-up N                seconds before that; default 2. With 0, lists have no warm-up either
  --reuse                    use the data that an earlier invocation loaded with a program at the same path
  --data DIR                 directory for the servers' data; default ${defaultDataRoot}
  --out FILE                 write the samples to a JSON file
  --help

test/bench/README.md lists the other benchmarks. Each has its own --help.

Rows:
${rows.map(({ name, title }) => `  ${name.padEnd(17)}${title}`).join("\n")}
`;

export type RealisticOptions = ReturnType<typeof parseRealisticOptions>;

/** @throws UsageError */
export function parseRealisticOptions(args: readonly string[]) {
  const values = parseFlags(args);
  const runs = wholeNumberOf("runs", values.runs ?? "5");
  const rowNames = rows.map(({ name }) => name);
  return {
    etcd: values.etcd,
    baselines: (values.baseline ?? []).map((text) => {
      const [, name = "baseline", program = ""] = /^(?:([\w.-]+)=)?(.*)$/.exec(text) ?? [];
      return { name, program };
    }),
    only: values.only,
    rows: new Set(selectionOf("rows", values.rows, rowNames)),
    modes: selectionOf<Mode>("modes", values.modes, modes),
    runs,
    probeRuns: wholeNumberOf("probe-runs", values["probe-runs"] ?? String(Math.min(runs, 1))),
    kills: values.kills === undefined ? runs : numberOf("kills", values.kills, 1),
    seconds: numberOf("seconds", values.seconds ?? "1.5", 0.1),
    warmUpSeconds: numberOf("warm-up", values["warm-up"] ?? "2", 0),
    reusesData: values.reuse ?? false,
    dataRoot: values.data ?? defaultDataRoot,
    out: values.out,
    help: values.help ?? false,
  };
}

function parseFlags(args: readonly string[]) {
  const text = { type: "string" } as const;
  const flag = { type: "boolean" } as const;
  const options = {
    etcd: text,
    baseline: { type: "string", multiple: true },
    only: text,
    rows: text,
    modes: text,
    runs: text,
    "probe-runs": text,
    kills: text,
    seconds: text,
    "warm-up": text,
    reuse: flag,
    data: text,
    out: text,
    help: flag,
  } as const;
  try {
    return parseArgs({ args: [...args], options }).values;
  } catch (cause) {
    throw new UsageError((cause as Error).message, { cause });
  }
}

const wholeNumberOf = (flag: string, text: string): number => (text === "0" ? 0 : numberOf(flag, text, 1));
