// Data-driven tests. A script lists commands, each with its input and expected output. With REWRITE=1 the actual
// outputs are written to the script instead of being compared; review the diff and commit it.
//
//   # A comment.
//   command key=value flag key=(several,values)
//   input lines
//   ----
//   output lines
//
// The output ends at the first blank line. Output that contains blank lines is enclosed in double `----` lines.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";

export type TestCommand = {
  readonly name: string;
  /** Arguments in order. A flag has no values, `key=value` has one, and `key=(a,b)` or `key=(a b)` has several. */
  readonly args: readonly TestArg[];
  /** The lines between the command and `----`. */
  readonly input: string;
  /** `file:line`, for error messages. */
  readonly at: string;
};

export type TestArg = { readonly key: string; readonly values: readonly string[] };

/**
 * Runs the script at `path` and compares the outputs, or rewrites the file if REWRITE=1 is set.
 * @param owned Pass false for an external script, which is never rewritten.
 */
export function runDataDriven(path: string, run: (command: TestCommand) => string, owned = true): void {
  const text = readFileSync(path, "utf8");
  const rewrite = owned && process.env["REWRITE"] === "1";
  const result = replayScript(text, path, run, rewrite);
  if (rewrite && result !== text) writeFileSync(path, result);
}

/** Returns the script with the actual outputs. Unless `rewrite` is set, throws at the first mismatch. */
export function replayScript(
  text: string,
  path: string,
  run: (command: TestCommand) => string,
  rewrite: boolean,
): string {
  const lines = text.split("\n");
  const written: string[] = [];
  let at = 0;
  while (at < lines.length) {
    const line = lines[at] as string;
    if (line.trim() === "" || line.startsWith("#")) {
      written.push(line);
      at++;
      continue;
    }
    const place = `${path}:${at + 1}`;
    const separator = lines.indexOf("----", at);
    assert(separator !== -1, `${place}: no ---- follows this command`);
    const expected = readOutput(lines, separator + 1);
    const command = { ...parseCommand(line), input: lines.slice(at + 1, separator).join("\n"), at: place };
    const actual = runOne(run, command).replace(/\n+$/, "");
    if (!rewrite) assert.equal(actual, expected.text, `${place}: ${line}`);
    written.push(...lines.slice(at, separator + 1), ...writeOutput(actual));
    at = expected.end;
  }
  return written.join("\n");
}

function runOne(run: (command: TestCommand) => string, command: TestCommand): string {
  try {
    return run(command);
  } catch (error) {
    throw new Error(`${command.at}: the command failed`, { cause: error });
  }
}

/** Parses the expected output that starts at line `from`. `end` is the index of the next line. */
function readOutput(lines: readonly string[], from: number): { readonly text: string; readonly end: number } {
  if (lines[from] === "----") {
    let end = from + 1;
    while (end + 1 < lines.length && !(lines[end] === "----" && lines[end + 1] === "----")) end++;
    return { text: lines.slice(from + 1, end).join("\n"), end: end + 2 };
  }
  let end = from;
  while (end < lines.length && lines[end] !== "") end++;
  return { text: lines.slice(from, end).join("\n"), end };
}

function writeOutput(text: string): readonly string[] {
  if (text === "") return [];
  const lines = text.split("\n");
  return lines.includes("") ? ["----", ...lines, "----", "----"] : lines;
}

function parseCommand(line: string): { readonly name: string; readonly args: readonly TestArg[] } {
  const words = line.match(/[^\s=]+=\([^)]*\)|[^\s]+/g) ?? [];
  const [name, ...rest] = words;
  return {
    name: name as string,
    args: rest.map((word) => {
      const [, key, value] = /^([^=]+)(?:=(.*))?$/.exec(word) ?? [undefined, word, undefined];
      if (value === undefined) return { key: key as string, values: [] };
      const inner = value.startsWith("(") ? value.slice(1, -1) : value;
      return { key: key as string, values: inner === "" ? [] : inner.split(/[\s,]+/).filter((word) => word !== "") };
    }),
  };
}

/** Returns the values of an argument, or undefined if it is absent. */
export function argValues(command: TestCommand, key: string): readonly string[] | undefined {
  return command.args.find((arg) => arg.key === key)?.values;
}

/** Returns the single value of an argument, or `fallback` if it is absent. Throws otherwise. */
export function argValue(command: TestCommand, key: string, fallback?: string): string {
  const values = argValues(command, key);
  if (values === undefined && fallback !== undefined) return fallback;
  assert(values?.length === 1, `${command.at}: ${command.name} needs ${key}=VALUE`);
  return values[0] as string;
}

/** Whether a flag was given: the bare word, or `flag=true`. */
export function hasFlag(command: TestCommand, key: string): boolean {
  const values = argValues(command, key);
  return values !== undefined && values[0] !== "false";
}
