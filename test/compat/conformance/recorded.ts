// Reads and writes etcd's recorded responses. A file has one response per line, in case order, to keep diffs small.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { repositoryRoot } from "../../support/paths.ts";
import { differenceOf } from "./allowed-differences.ts";
import type { Case } from "./case.ts";
import { sha256, toJson } from "./normalise.ts";
import type { CaseResults } from "./runner.ts";

export const lines = ["3.5", "3.6", "3.7"] as const;
export type Line = (typeof lines)[number];

/** The reference release. The files of older releases contain only the cases that our member takes from them. */
export const oracle: Line = "3.7";

/** The release series of a version such as "3.7.5". Throws for a series without recorded responses. */
export function lineOf(version: string | undefined): Line {
  const line = lines.find((candidate) => version?.startsWith(`${candidate}.`));
  if (line !== undefined) return line;
  throw new Error(`failed to find recorded responses: etcd ${version} is not supported. Use ${lines.join(", ")}`);
}

const isV2 = (name: string): boolean => name.startsWith("v2-keys:");

/** The release whose responses our member must match in a case. etcd 3.6 removed the v2 API. */
export function referenceOf(name: string): Line {
  const difference = differenceOf(name);
  if (difference?.kind === "as an earlier etcd") return difference.line;
  return isV2(name) ? "3.5" : oracle;
}

/** Whether a case is recorded from a release. */
export const isRecordedFrom = (line: Line, name: string): boolean =>
  line === oracle ? !isV2(name) : line === referenceOf(name);

export const recordedFile = (line: Line): string =>
  join(repositoryRoot, "test", "compat", "conformance", `etcd-${line}.recorded.json`);

export interface RecordedCase extends CaseResults {
  /** A hash of the case, which detects a stale recording. */
  readonly digest: string;
}

export interface Recorded {
  /** The etcd version that was recorded. */
  readonly etcd: string;
  readonly cases: { readonly [name: string]: RecordedCase };
}

const digests = new WeakMap<Case, string>();

/** Excludes notes, so that they can change without a new recording. */
export function digestOf(item: Case): string {
  const digest =
    digests.get(item) ?? sha256(JSON.stringify(toJson({ setup: item.setup ?? [], steps: item.steps }))).slice(0, 12);
  digests.set(item, digest);
  return digest;
}

const read = new Map<Line, Recorded>();

export function readRecorded(line: Line): Recorded {
  const recorded = read.get(line) ?? (JSON.parse(readFileSync(recordedFile(line), "utf8")) as Recorded);
  read.set(line, recorded);
  return recorded;
}

export const recordedCase = (line: Line, name: string): RecordedCase | undefined => readRecorded(line).cases[name];

export function writeRecorded(line: Line, recorded: Recorded): void {
  const cases = Object.entries(recorded.cases).map(([name, { digest, answers, end }]) => {
    const lines = answers.map((answer) => `    ${JSON.stringify(answer)}`).join(",\n");
    const list = answers.length === 0 ? "[]" : `[\n${lines}\n  ]`;
    return `  ${JSON.stringify(name)}: {"digest":"${digest}","answers":${list},"end":${JSON.stringify(end)}}`;
  });
  writeFileSync(recordedFile(line), `{"etcd":${JSON.stringify(recorded.etcd)},"cases":{\n${cases.join(",\n")}\n}}\n`);
}
