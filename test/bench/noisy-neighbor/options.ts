// The command line of `bench -- neighbours`.
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { listOf, numberOf, UsageError } from "../options.ts";
import { type NeighbourRow, neighbourRows } from "./large-requests.ts";
import type { MeasureRowOptions } from "./measure-row.ts";

export interface NeighbourOptions extends MeasureRowOptions {
  /** The directory that contains `etcd`. Default: search PATH. */
  readonly etcd: string | undefined;
  /** Another build's main.js to compare with. */
  readonly baseline: string | undefined;
  readonly only: "quorate" | "etcd" | undefined;
  readonly rows: readonly NeighbourRow[];
  /** Row to profile. */
  readonly profile: NeighbourRow | undefined;
  readonly runs: number;
  readonly json: boolean;
  readonly help: boolean;
}

export const neighboursUsage = `Usage: npm run bench -- neighbours [options]

Latency of a background load (100 puts and 200 reads per second) while one client sends a single large request.
  --etcd DIR           compare with the etcd in DIR; default the one in $QUORATE_ETCD_DIR or on PATH
  --baseline MAIN_JS   compare with another build's dist/bin/quorate.js instead
  --only NAME          measure quorate or etcd alone
  --rows NAMES         any of those below; default all
  --keys N             keys of 256 bytes below the prefix; default 100000
  --runs N             interleaved runs of each; default 3
  --members N          members of each cluster; default 1
  --warm-up N          seconds of steady load before the request; default 2
  --seconds N          measured time of rows without a request; default 3
  --profile ROW        run one row against Quorate and print a CPU profile of its main thread
  --data DIR           directory for the servers' data; default: under ${tmpdir()}
  --quiet SECONDS      maximum wait for an idle machine before each run; default 0
  --json               results as JSON on standard output
  --help

Rows:
${neighbourRows.map(({ name, description }) => `  ${name.padEnd(20)} ${description}`).join("\n")}
`;

/** @throws UsageError */
export function parseNeighbourOptions(args: readonly string[]): NeighbourOptions {
  const values = parseFlags(args);
  const { only, etcd, baseline } = values;
  if (only !== undefined && only !== "quorate" && only !== "etcd")
    throw new UsageError(`--only ${only}: quorate or etcd`);
  if (etcd !== undefined && baseline !== undefined)
    throw new UsageError("--etcd and --baseline are mutually exclusive");
  return {
    etcd,
    baseline,
    only,
    rows: values.rows === undefined ? neighbourRows : listOf(values.rows).map(rowNamed),
    profile: values.profile === undefined ? undefined : rowNamed(values.profile),
    keys: numberOf("keys", values.keys ?? "100000", 1),
    runs: numberOf("runs", values.runs ?? "3", 1),
    members: numberOf("members", values.members ?? "1", 1),
    warmUpSeconds: numberOf("warm-up", values["warm-up"] ?? "2", 0),
    seconds: numberOf("seconds", values.seconds ?? "3", 1),
    dataRoot: values.data ?? join(tmpdir(), "quorate-bench"),
    quietSeconds: numberOf("quiet", values.quiet ?? "0", 0),
    json: values.json ?? false,
    help: values.help ?? false,
  };
}

function parseFlags(args: readonly string[]) {
  const text = { type: "string" } as const;
  const flag = { type: "boolean" } as const;
  try {
    return parseArgs({
      args: [...args],
      options: {
        etcd: text,
        baseline: text,
        only: text,
        rows: text,
        profile: text,
        keys: text,
        runs: text,
        members: text,
        "warm-up": text,
        seconds: text,
        data: text,
        quiet: text,
        json: flag,
        help: flag,
      },
    }).values;
  } catch (cause) {
    throw new UsageError((cause as Error).message, { cause });
  }
}

function rowNamed(name: string): NeighbourRow {
  const row = neighbourRows.find((candidate) => candidate.name === name);
  if (row === undefined)
    throw new UsageError(`no row is called ${name}; there are ${neighbourRows.map((r) => r.name).join(", ")}`);
  return row;
}
