// Output of the commands that etcdctl does not have: text and tables on a terminal, JSON otherwise.
import { escapeControls, escapeControlsInLines } from "../../../lib/text/escape-controls.ts";
import { CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { fittedTable } from "./fitted-table.ts";

/** @throws CommandError if --write-out names a format other than json, simple or table. */
export function checkOutputFormat({ format }: CommandContext): void {
  if (format === "json" || format === "simple" || format === "table") return;
  throw new CommandError(`${format} not supported as output format`, exitStatus.unsupported);
}

/** @throws CommandError as {@link checkOutputFormat} does. */
export function isJsonOutput(context: CommandContext): boolean {
  checkOutputFormat(context);
  if (context.flags.isSet("write-out")) return context.format === "json";
  return (context.io.output as Partial<NodeJS.WriteStream>).isTTY !== true;
}

/** Prints `value` as JSON, or the result of `toText`. */
export const print = (context: CommandContext, value: unknown, toText: () => string): Promise<void> =>
  context.out.write(isJsonOutput(context) ? `${escapeControlsInLines(JSON.stringify(value, null, 2))}\n` : toText());

export { escapeControls };

export const lines = (texts: readonly string[]): string => texts.map((text) => `${escapeControls(text)}\n`).join("");

export const table = (headings: readonly string[], rows: readonly (readonly (string | number)[])[]): string =>
  fittedTable(
    headings,
    rows.map((row) => row.map(String)),
  );

/** Removes the fraction of a second from an ISO time. */
export const shortTime = (time: string): string => time.replace(/\.\d+/, "");

/** Formats a Unix time in milliseconds like {@link shortTime}. */
export const timeOf = (unixMs: number | bigint): string => shortTime(new Date(Number(unixMs)).toISOString());
