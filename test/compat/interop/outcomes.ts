// Runs a program that prints what came of its cases, and shows that as a table.
import { formatTable } from "../../bench/lib/text-table.ts";
import { run } from "../../support/process.ts";

/** What became of one case. */
export interface Outcome {
  readonly case: string;
  /** `null` where there was none. */
  readonly fault: string | null;
  readonly milliseconds: number;
}

/** All cases against one server. */
export interface Run {
  readonly title: string;
  readonly outcomes: readonly Outcome[];
}

export interface Launch {
  readonly program: string;
  readonly args: readonly string[];
  /** Default: ours. */
  readonly cwd?: string;
  readonly env?: { readonly [name: string]: string };
}

const runTimeoutMs = 300_000;

/** Runs it with more arguments; an end that is not a good one is an outcome too. */
export async function runCases(launch: Launch, more: readonly string[]): Promise<readonly Outcome[]> {
  const { lines, end } = await linesOf({ ...launch, args: [...launch.args, ...more] }, runTimeoutMs);
  const outcomes = lines.map((line) => JSON.parse(line) as Outcome);
  if (end === "0") return outcomes;
  return [...outcomes, { case: "the program ends", fault: `it ended with ${end}`, milliseconds: 0 }];
}

/** What a program wrote until it ended, without empty lines, and its exit status or the signal that ended it. */
export async function linesOf(
  { program, args, cwd, env }: Launch,
  timeoutMs: number,
): Promise<{ readonly lines: readonly string[]; readonly end: string }> {
  const options = { cwd, env: { ...process.env, ...env }, stderr: "inherit", timeoutMs } as const;
  const { stdout, status, signal } = await run(program, args, options);
  return { lines: stdout.split("\n").filter((line) => line !== ""), end: String(signal ?? status) };
}

/** Runs one case of ours. */
export async function outcomeOf(name: string, work: () => Promise<unknown>): Promise<Outcome> {
  const startMs = performance.now();
  let fault: string | null = null;
  try {
    await work();
  } catch (error) {
    fault = (error as Error).message;
  }
  return { case: name, fault, milliseconds: Math.round(performance.now() - startMs) };
}

/** A row for each case, a column for each run. */
export function tableOf(runs: readonly Run[]): string {
  const names = [...new Set(runs.flatMap(({ outcomes }) => outcomes.map((outcome) => outcome.case)))];
  const rows = names.map((name) => [
    name,
    ...runs.map(({ outcomes }) => {
      const outcome = outcomes.find((one) => one.case === name);
      if (outcome === undefined) return "-";
      return outcome.fault === null ? `ok ${outcome.milliseconds} ms` : "FAULT";
    }),
  ]);
  return formatTable([{ title: "case", align: "left" }, ...runs.map(({ title }) => ({ title }))], rows);
}
