// Runs the commands in etcdctl-rows.txt and normalizes IDs, ports, sizes and times in their output.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { rpcMethods } from "../../../../sdk/for-recipes.ts";
import { repositoryRoot } from "../../../support/paths.ts";
import { type ProcessResult, runInProcess, runProgram } from "../run-program.ts";
import { shellWords } from "../shell-words.ts";

export interface Row {
  /** The line's source text. */
  readonly text: string;
  readonly args: readonly string[];
  readonly input: string;
  readonly isLocal: boolean;
  /** The RPC whose response is printed on stdout, such as `kv.range`. */
  readonly message: string | undefined;
}

export interface CommandResult {
  readonly status: number | null;
  readonly stdout: string;
  /** The error message on stderr, without log lines. */
  readonly error: string;
}

export function readRows(): readonly Row[] {
  return readFileSync(join(repositoryRoot, "test/tools/cli/commands/etcdctl-rows.txt"), "utf8")
    .split("\n")
    .filter((line) => line !== "" && !line.startsWith("#"))
    .map((text) => {
      const [, kind = "", body = ""] = /^(?:(local|proto \S+): )?(.*)$/.exec(text) ?? [];
      const [command = "", input] = body.split(" <<< ");
      return {
        text,
        args: shellWords(command),
        input: input === undefined ? "" : (shellWords(input)[0] ?? ""),
        isLocal: kind === "local",
        message: /^proto (\S+)$/.exec(kind)?.[1],
      };
    });
}

/** Runs a row with `program`, or with Quorate's CLI if it is undefined. */
export async function runRow(program: string | undefined, endpoint: string, row: Row): Promise<CommandResult> {
  const args = ["--endpoints", endpoint.replace("http://", ""), ...row.args];
  const options = { input: bytesOf(row.input) };
  if (program === undefined) return normalizeResult(await runInProcess(args, options), row.message);
  const ended = await runProgram(program, args, options);
  const isAsciiTable = ended.stdout.toString().startsWith("+-");
  return normalizeResult(isAsciiTable ? { ...ended, stdout: withBoxBorders(ended.stdout) } : ended, row.message);
}

/** Upstream etcdctl 3.5 draws tables in ASCII. Our CLI uses box characters, as do 3.7 and Debian's build of 3.5. */
function withBoxBorders(table: Buffer): Buffer {
  const junctions = ["┌┬┐", "├┼┤", "└┴┘"];
  const redrawn = table.toString().replace(/^\+([-+]+)\+$/gm, (_, inner: string) => {
    const [left, middle, right] = junctions.shift()!;
    return `${left}${inner.replaceAll("-", "─").replaceAll("+", middle!)}${right}`;
  });
  return Buffer.from(redrawn.replaceAll("|", "│"));
}

/** Extracts the comparable parts of a program's output. */
export function normalizeResult(
  { status, stdout, stderr }: Omit<ProcessResult, "signal">,
  message?: string,
): CommandResult {
  const shown = message === undefined ? stdout.toString() : decode(message, stdout);
  return { status, stdout: normalize(stripUsage(shown)), error: normalize(errorOf(stderr)) };
}

/** Non-UTF-8 input bytes are written as lone surrogates; see raw-text.ts. */
const bytesOf = (text: string): Buffer =>
  Buffer.concat(
    [...text].map((character) => {
      const code = character.codePointAt(0)!;
      return code >= 0xdc80 && code <= 0xdcff ? Buffer.from([code - 0xdc00]) : Buffer.from(character);
    }),
  );

function decode(name: string, bytes: Uint8Array): string {
  const [service = "", method = ""] = name.split(".");
  const found = (
    rpcMethods as unknown as Record<string, Record<string, { response: { decode(b: Uint8Array): unknown } }>>
  )[service]?.[method];
  return JSON.stringify(found!.response.decode(bytes), (_, value: unknown) =>
    typeof value === "bigint" ? `${value}` : value,
  );
}

/** Drops the usage text that etcdctl prints for an invalid flag. */
const stripUsage = (stdout: string): string => (stdout.startsWith("NAME:\n") ? "" : stdout);

/** Returns the first error line. etcdctl repeats some errors and adds suggestions. */
const errorOf = (stderr: string): string =>
  stderr
    .split("\n")
    .filter((line) => line !== "" && !line.startsWith("{"))
    .filter((line) => !/^(Run '|Did you mean|\t|In etcd v3\.6|Usage:| {3}|Flags:)/.test(line))
    .filter((line, index, all) => all.indexOf(line) === index)
    .join("\n");

const replacements: readonly (readonly [RegExp, string])[] = [
  [/etcdctl/g, "quorate"],
  [/"(cluster_id|member_id|leader|ID|id|lease|memberID)":("?)[0-9a-f]+\2/g, '"$1":0'],
  [/"(clusterId|memberId|ID|lease)":"\d+"/g, '"$1":0'],
  [/"(ClusterID|MemberID|Leader|ID|Lease)" : \d+/g, '"$1" : 0'],
  [/"(raftIndex|raftAppliedIndex|raftTerm|raft_term|dbSize|dbSizeInUse|hash)":\d+/g, '"$1":0'],
  [/"raftTerm":"\d+"/g, '"raftTerm":0'],
  [/"(RaftIndex|RaftAppliedIndex|RaftTerm|DBSize|Hash)" : \d+/g, '"$1" : 0'],
  [/"took":"[^"]*"/g, '"took":0'],
  [/"Took" : \S+/g, '"Took" : 0'],
  [/took = \S+/g, "took = 0"],
  [/[\d.]+(ns|µs|ms|s) │/g, "0 │"],
  [/\b[0-9a-f]{13,16}\b/g, "ID"],
  [/(127\.0\.0\.1|localhost):\d{4,5}/g, "$1:PORT"],
  [/, \d+(\.\d)? [kM]?B, /g, ", SIZE, "],
  [/ \d+(\.\d)? [kM]?B │/g, " SIZE │"],
  [/true, false, \d+, \d+, \d+, /g, "true, false, N, N, N, "],
  // Term and indexes, after the "is learner" column. The lookbehind excludes snapshot rows with an all-digit hash.
  [/(?<=(?:true|false) +)│ +\d+ │ +\d+ │ +\d+ │/g, "│ N │ N │ N │"],
  [/PORT, \d+$/gm, "PORT, HASH"],
  [/│ +\d{5,} │/g, "│ HASH │"],
  [/─+/g, "─"],
  [/ {2,}/g, " "],
  [/│ /g, "│"],
  [/AuthRevision: \d+/g, "AuthRevision: N"],
  [/"authRevision":\d+/g, '"authRevision":0'],
];

function normalize(text: string): string {
  return replacements.reduce((result, [pattern, replacement]) => result.replace(pattern, replacement), text);
}
