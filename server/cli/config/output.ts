// Output of `quorate config`: text and tables on a terminal, JSON otherwise.
import type {
  PublishResult,
  ReleaseDiff,
  ReleaseInfo,
  ReleaseInstance,
  ReleaseStatus,
} from "../../../recipes/index.ts";
import { shellQuotePositional } from "../../lib/shell-quote.ts";
import { CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { adviceWithFlags } from "../client/diagnosis-output.ts";
import { drawTable } from "../printers/table.ts";
import { withNpxPrefix } from "../program-name.ts";

const maxInstanceRows = 50;

/** @throws CommandError if --write-out names a format that `config` does not support. */
export function isJsonOutput({ flags, format, io }: CommandContext): boolean {
  if (!flags.isSet("write-out")) return (io.output as Partial<NodeJS.WriteStream>).isTTY !== true;
  if (format === "json" || format === "simple" || format === "table") return format === "json";
  throw new CommandError(`${format} not supported as output format`, exitStatus.unsupported);
}

/** Prints `value` as JSON, or the result of `toText`. */
export const print = (context: CommandContext, value: unknown, toText: () => string): Promise<void> =>
  context.out.write(isJsonOutput(context) ? `${JSON.stringify(value, null, 2)}\n` : toText());

/** Escapes control characters. Other clients write names, messages and reasons, and a terminal would interpret them. */
export const escapeControls = (text: string): string =>
  text.replace(/\p{Cc}/gu, (char) => `\\x${char.charCodeAt(0).toString(16).padStart(2, "0")}`);

export const lines = (texts: readonly string[]): string => texts.map((text) => `${escapeControls(text)}\n`).join("");

export const table = (headings: readonly string[], rows: readonly (readonly (string | number)[])[]): string =>
  drawTable(
    headings,
    rows.map((row) => row.map((cell) => escapeControls(String(cell)))),
  );

/** Returns `quorate config VERB NAME` with this command's connection flags, so that it can be run unchanged. */
export const suggestCommand = (context: CommandContext, verb: string, name: string): string =>
  withNpxPrefix(
    adviceWithFlags(context, `quorate config ${verb} ${shellQuotePositional(name)}`),
    context.io.environment,
  );

export const shortTime = (time: string): string => time.replace(/\.\d+/, "");

export function historyText(history: readonly ReleaseInfo[]): string {
  const rows = history.map(({ version, state, time, author, message }) => [
    version,
    state === "rolledBack" ? "rolled back" : state,
    shortTime(time),
    author,
    message,
  ]);
  const reasons = history.flatMap(({ version, reason }) =>
    reason ? [`Version ${version} was rolled back: ${reason}`] : [],
  );
  return table(["Version", "State", "Time", "Author", "Message"], rows) + lines(reasons);
}

export function diffText({ differences }: ReleaseDiff): string {
  if (differences.length === 0) return "No differences.\n";
  return lines(
    differences.flatMap(({ path, before, after }) => [
      ...(before === undefined ? [] : [`- ${path}: ${JSON.stringify(before)}`]),
      ...(after === undefined ? [] : [`+ ${path}: ${JSON.stringify(after)}`]),
    ]),
  );
}

const stateOrder: readonly ReleaseInstance["state"][] = ["rejected", "unhealthy", "pending", "baking", "applied"];

/** `next` is the command that finishes the rollout, if there is one. */
export function statusText({ summary, instances }: ReleaseStatus, next: string | undefined): string {
  const shown = instances
    .toSorted((a, b) => stateOrder.indexOf(a.state) - stateOrder.indexOf(b.state) || +b.isCanary - +a.isCanary)
    .slice(0, maxInstanceRows);
  const rows = shown.map(({ id, labels, isCanary, version, state }) => [
    id,
    Object.entries(labels)
      .map((label) => label.join("="))
      .join(","),
    isCanary ? "yes" : "",
    version,
    state,
  ]);
  const omitted = instances.length - shown.length;
  return [
    lines([summary]),
    rows.length === 0 ? "" : table(["Instance", "Labels", "Canary", "Version", "State"], rows),
    lines([
      ...(omitted === 0 ? [] : [`${omitted} more instances are listed with -w json.`]),
      ...shown.flatMap(({ id, state, reason }) => (reason === undefined ? [] : [`${id} (${state}): ${reason}`])),
      ...(next === undefined ? [] : [`Unless its publisher is still waiting, finish the rollout with: ${next}`]),
    ]),
  ].join("");
}

export function resultText(name: string, { outcome, version, stableVersion }: PublishResult): string {
  const stable = stableVersion === 0 ? "there is no stable version" : `the stable version is ${stableVersion}`;
  return {
    released: `Released version ${version} of ${name}.`,
    canary: `Released version ${version} of ${name} to the canaries.`,
    rolledBack: `Rolled back version ${version} of ${name}; ${stable}.`,
    unchanged: `Nothing to do for ${name}; ${stable}.`,
  }[outcome];
}
