// Judges a case's answers: equal to the recorded ones, or different in exactly the way that allowed-differences.ts says.
import { isDeepStrictEqual } from "node:util";
import { differenceOf } from "./allowed-differences.ts";
import type { Case, Step } from "./case.ts";
import { type Json, toJson } from "./normalise.ts";
import { digestOf, type Line, recordedCase, referenceOf } from "./recorded.ts";
import type { CaseAnswers } from "./runner.ts";

/** Whose answers are judged: our member may differ where that is written down, an etcd of the recorded line may not. */
export type Party = "member" | Line;

const hasAnswer = (step: Step): boolean =>
  !["open", "send", "half-close", "restart", "rebase", "sleep"].includes(step.kind);

/** Error texts taken out, codes left: {"error":"Internal: ..."} and "ended, Internal: ...". */
const withoutWords = (answer: Json): string =>
  JSON.stringify(answer).replace(/"((?:ended, )?[A-Z][A-Za-z]+: )(?:[^"\\]|\\.)*"/g, '"$1"');

const stepLine = (step: Step): string => {
  const { kind, ...rest } = toJson(step) as { readonly [key: string]: Json };
  return `    ${String(kind)} ${JSON.stringify(rest)}`;
};

const scripts = new WeakMap<Case, string>();

/** All steps, for people. Some cases have a thousand, and are told of more than once. */
function scriptOf(item: Case): string {
  const script = scripts.get(item) ?? [...(item.setup ?? []), ...item.steps].map(stepLine).join("\n");
  scripts.set(item, script);
  return script;
}

const mismatch = (want: Json, have: Json): string =>
  `    expected ${JSON.stringify(want)}\n    got      ${JSON.stringify(have)}`;

/** Readable account of what is wrong with the case's answers; empty where nothing is. */
export function problemsOf(name: string, item: Case, got: CaseAnswers, party: Party): string[] {
  const expected = recordedCase(party === "member" ? referenceOf(name) : party, name);
  if (expected === undefined || expected.digest !== digestOf(item))
    return [`${name}: not recorded in this form; run record.js`];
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
  return [`${name} (${item.rows.join(", ")})${note}\n  script:\n${scriptOf(item)}`, ...problems];
}
