// Runs a program that prints one result per case, and formats the results as a table.
import { formatTable } from "../../bench/lib/text-table.ts";
import { run } from "../../support/process.ts";

export interface Outcome {
  readonly case: string;
  /** The failure message, or null on success. */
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
  /** Default: the current directory. */
  readonly cwd?: string;
  readonly env?: { readonly [name: string]: string };
}

const runTimeoutMs = 300_000;

/** Runs the program with additional arguments. A non-zero exit is reported as a failed case. */
export async function runCases(launch: Launch, more: readonly string[]): Promise<readonly Outcome[]> {
  const { lines, end } = await linesOf({ ...launch, args: [...launch.args, ...more] }, runTimeoutMs);
  const outcomes = lines.map((line) => JSON.parse(line) as Outcome);
  if (end === "0") return outcomes;
  return [...outcomes, { case: "the program ends", fault: `it ended with ${end}`, milliseconds: 0 }];
}

/** Runs a program and returns its non-empty output lines and its exit status or signal. */
export async function linesOf(
  { program, args, cwd, env }: Launch,
  timeoutMs: number,
): Promise<{ readonly lines: readonly string[]; readonly end: string }> {
  const options = { cwd, env: { ...process.env, ...env }, stderr: "inherit", timeoutMs } as const;
  const { stdout, status, signal } = await run(program, args, options);
  return { lines: stdout.split("\n").filter((line) => line !== ""), end: String(signal ?? status) };
}

/** Runs an in-process case. */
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
