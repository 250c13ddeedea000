// Checks that a case's responses match the recording, or differ exactly as allowed-differences.ts declares.
import { isDeepStrictEqual } from "node:util";
import { differenceOf } from "./allowed-differences.ts";
import type { Case, Step } from "./case.ts";
import { type Json, toJson } from "./normalise.ts";
import { digestOf, type Line, recordedCase, referenceOf } from "./recorded.ts";
import type { CaseResults } from "./runner.ts";

/** The server under test. Allowed differences apply only to Quorate ("member"). */
export type Party = "member" | Line;

const hasAnswer = (step: Step): boolean =>
  !["open", "send", "half-close", "restart", "rebase", "sleep", "until-revision"].includes(step.kind);

/** Removes error messages but keeps their codes: {"error":"Internal: ..."} and "ended, Internal: ...". */
const withoutWords = (answer: Json): string =>
  JSON.stringify(answer).replace(/"((?:ended, )?[A-Z][A-Za-z]+: )(?:[^"\\]|\\.)*"/g, '"$1"');

const stepLine = (step: Step): string => {
  const { kind, ...rest } = toJson(step) as { readonly [key: string]: Json };
  return `    ${String(kind)} ${JSON.stringify(rest)}`;
};

const scripts = new WeakMap<Case, string>();

/** Formats the steps of a case for a report. Some cases have a thousand steps and are reported repeatedly. */
function scriptOf(item: Case): string {
  const script = scripts.get(item) ?? [...(item.setup ?? []), ...item.steps].map(stepLine).join("\n");
  scripts.set(item, script);
  return script;
}

const mismatch = (want: Json, have: Json): string =>
  `    expected ${JSON.stringify(want)}\n    got      ${JSON.stringify(have)}`;

/** Describes the mismatches of a case. Empty if it passes. */
export function problemsOf(name: string, item: Case, got: CaseResults, party: Party): string[] {
  const expected = recordedCase(party === "member" ? referenceOf(name) : party, name);
  if (expected === undefined || expected.digest !== digestOf(item))
    return [`${name}: not recorded in this form; run record.ts`];
  const difference = party === "member" ? differenceOf(name) : undefined;
  const allowed = difference?.kind;
  const own = difference?.kind === "answers of our own" ? difference.answers : {};
  const problems: string[] = [];
  const agree = (want: Json, have: Json): boolean =>
    isDeepStrictEqual(want, have) || (allowed === "other words" && withoutWords(want) === withoutWords(have));

  for (const [index, step] of item.steps.filter(hasAnswer).entries()) {
    const want = own[index] ?? expected.answers[index] ?? "nothing recorded";
    const have = got.answers[index] ?? "no answer";
    if (!agree(want, have)) problems.push(`  answer ${index}, of ${stepLine(step).trim()}\n${mismatch(want, have)}`);
  }
  const end = own["end"] ?? expected.end;
  if (!agree(end, got.end)) problems.push(`  state when the case was over\n${mismatch(end, got.end)}`);
  if (problems.length === 0) return [];

  const note = item.note === undefined ? "" : `\n  note: ${item.note}`;
  return [`${name}${note}\n  script:\n${scriptOf(item)}`, ...problems];
}
