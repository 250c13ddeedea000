import { availableParallelism, tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { defaultShapes, parseShape, type Shape } from "./lib/shape.ts";
import { type Row, rows } from "./rows.ts";

export interface BenchOptions {
  /** The directory that contains the `etcd` to compare with. */
  readonly etcd: string | undefined;
  /** Another build's main.js to compare with. */
  readonly baseline: string | undefined;
  /** Compares Quorate with auth enabled and disabled. */
  readonly accounts: boolean;
  /** Compares Quorate with and without revision metadata. */
  readonly metadata: boolean;
  readonly only: "quorate" | "etcd" | undefined;
  /** Row to profile. */
  readonly profile: Row | undefined;
  readonly rows: readonly Row[];
  readonly shapes: readonly Shape[];
  readonly runs: number;
  readonly seconds: number;
  readonly warmUpSeconds: number;
  readonly members: number;
  readonly dataRoot: string;
  readonly generator: "h2load" | "own";
  readonly generatorProcesses: number;
  readonly json: boolean;
  /** Parts of the in-process bench. */
  readonly parts: readonly InProcessPart[];
  /** The number of keys in the large store. */
  readonly keys: number;
  readonly isFresh: boolean;
  /** The maximum wait for an idle machine before each run. */
  readonly quietSeconds: number;
  readonly help: boolean;
}

/** Revision metadata may cost 5% of throughput. */
const minMetadataRatio = 0.95;

export const inProcessParts = ["puts", "open"] as const;
export type InProcessPart = (typeof inProcessParts)[number];

export const usage = `Usage: npm run bench -- [options]
       npm run bench -- realistic [options]     against etcd through its Go client, on data that no cache can answer
       npm run bench -- neighbours [options]    effect of a large request on other clients
       npm run bench -- leases [options]        client cost of keeping many leases alive
       npm run bench -- fetch [options]         fetch by service name against the global fetch
       npm run bench -- locks [options]         lock handoff latency
       npm run bench -- releases [options]      delivery of a configuration release
       npm run bench -- growth [options]        cost of a store with millions of keys
Each subcommand has its own --help.

Without --etcd, --only, --baseline, --accounts, --metadata or --profile: measures in process, no etcd needed.
  --part NAMES         any of ${inProcessParts.join(", ")}; default all
  --keys N             keys of the large store; default 1000000
  --fresh              rebuild the large store

Comparison over the wire:
  --etcd DIR           compare with the etcd in DIR
  --baseline MAIN_JS   compare with another build's dist/bin/quorate.js instead
  --accounts           compare Quorate with auth enabled and disabled
  --metadata           compare Quorate with and without revision metadata; with --accounts, auth is enabled in both
  --only NAME          measure quorate or etcd alone
  --rows NAMES         any of ${rows.map(({ name }) => name).join(", ")}; default all
  --shapes SHAPES      connections x streams, such as 1x1,10x50; default 1x1,10x1,100x1,500x1,10x50
  --runs N             interleaved runs of each; default 5
  --seconds N          measured time of a run; default 3
  --warm-up N          warm-up seconds; default 2
  --members N          members of each cluster; default 1
  --generator NAME     h2load or own, for rows that both can drive; default h2load where it is installed
  --generators N       processes of the built-in generator; default one for every four cores
  --json               results as JSON on standard output

Profile:
  --profile ROW        run one row against Quorate (--shapes takes one shape, default 100x1) and print a CPU profile;
                       with --accounts, auth is enabled

  --data DIR           directory for the servers' data; default: under ${tmpdir()}
  --quiet SECONDS      maximum wait for an idle machine before each run; default 0
  --help
`;

/** An invalid command line. */
export class UsageError extends Error {
  override readonly name = "UsageError";
}

/** @throws UsageError */
export function parseOptions(args: readonly string[]): BenchOptions {
  const values = parseFlags(args);
  const only = values.only;
  if (only !== undefined && only !== "quorate" && only !== "etcd")
    throw new UsageError(`--only ${only}: quorate or etcd`);
  if (only === "etcd" && values.etcd === undefined) throw new UsageError("--only etcd needs --etcd DIR");
  if (values.etcd !== undefined && values.baseline !== undefined)
    throw new UsageError("--etcd and --baseline are mutually exclusive");
  if (values.accounts === true && (values.etcd ?? values.baseline ?? only) !== undefined)
    throw new UsageError("--accounts cannot be combined with --etcd, --baseline or --only");
  if (values.metadata === true && (values.etcd ?? values.baseline ?? only) !== undefined)
    throw new UsageError("--metadata cannot be combined with --etcd, --baseline or --only");
  const generator = values.generator ?? "h2load";
  if (generator !== "h2load" && generator !== "own") throw new UsageError(`--generator ${generator}: h2load or own`);
  const shapes = values.shapes === undefined ? defaultShapes : listOf(values.shapes).map(shapeNamed);
  const selected = values.rows === undefined ? rows : listOf(values.rows).map(rowNamed);
  return {
    etcd: values.etcd,
    baseline: values.baseline,
    accounts: values.accounts ?? false,
    metadata: values.metadata ?? false,
    only,
    profile: values.profile === undefined ? undefined : rowNamed(values.profile),
    rows: values.metadata === true ? selected.map((row) => ({ ...row, ratioMin: () => minMetadataRatio })) : selected,
    shapes: values.profile !== undefined && values.shapes === undefined ? [{ connections: 100, streams: 1 }] : shapes,
    runs: numberOf("runs", values.runs ?? "5", 1),
    seconds: numberOf("seconds", values.seconds ?? "3", 0.1),
    warmUpSeconds: numberOf("warm-up", values["warm-up"] ?? "2", 0),
    members: numberOf("members", values.members ?? "1", 1),
    dataRoot: values.data ?? join(tmpdir(), "quorate-bench"),
    generator,
    generatorProcesses: numberOf("generators", values.generators ?? defaultGenerators(), 1),
    json: values.json ?? false,
    parts: values.part === undefined ? inProcessParts : listOf(values.part).map(partNamed),
    keys: numberOf("keys", values.keys ?? "1000000", 1),
    isFresh: values.fresh ?? false,
    quietSeconds: numberOf("quiet", values.quiet ?? "0", 0),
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
        profile: text,
        rows: text,
        shapes: text,
        runs: text,
        seconds: text,
        "warm-up": text,
        members: text,
        data: text,
        generator: text,
        generators: text,
        part: text,
        keys: text,
        quiet: text,
        accounts: flag,
        metadata: flag,
        json: flag,
        fresh: flag,
        help: flag,
      },
    }).values;
  } catch (cause) {
    throw new UsageError((cause as Error).message, { cause });
  }
}

const defaultGenerators = (): string => String(Math.max(1, Math.floor(availableParallelism() / 4)));
export const listOf = (text: string): string[] => text.split(",").filter((part) => part !== "");

function rowNamed(name: string): Row {
  const row = rows.find((candidate) => candidate.name === name);
  if (row === undefined)
    throw new UsageError(`no row is called ${name}; there are ${rows.map((r) => r.name).join(", ")}`);
  return row;
}

function shapeNamed(text: string): Shape {
  const shape = parseShape(text);
  if (shape === undefined)
    throw new UsageError(`${text} is no shape; 10x50 is ten connections with fifty streams each`);
  return shape;
}

function partNamed(name: string): InProcessPart {
  const part = inProcessParts.find((candidate) => candidate === name);
  if (part === undefined) throw new UsageError(`no part is called ${name}; there are ${inProcessParts.join(", ")}`);
  return part;
}

export function numberOf(flag: string, text: string, min: number): number {
  const value = Number(text);
  const mustBeWhole = min === 1;
  if (!Number.isFinite(value) || value < min || (mustBeWhole && !Number.isInteger(value))) {
    throw new UsageError(`--${flag} ${text}: a ${mustBeWhole ? "whole " : ""}number of at least ${min} is needed`);
  }
  return value;
}
