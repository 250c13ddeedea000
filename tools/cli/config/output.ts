// Output of `quorate config`: text and tables on a terminal, JSON otherwise.

import { shellQuotePositional } from "../../../lib/text/shell-quote.ts";
import {
  describeAuthor,
  type PublishResult,
  type ReleaseDiff,
  type ReleaseInfo,
  type ReleaseStatus,
} from "../../../recipes/for-tools.ts";
import type { CommandContext } from "../client/context.ts";
import { adviceWithFlags } from "../client/diagnosis-output.ts";
import { withNpxPrefix } from "../npx-prefix.ts";
import { lines, shortTime, table } from "../printers/report.ts";

const maxInstanceRows = 50;

/** Returns `quorate config VERB NAME` with this command's connection flags, so that it can be run unchanged. */
export const suggestCommand = (context: CommandContext, verb: string, name: string): string =>
  withNpxPrefix(
    adviceWithFlags(context, `quorate config ${verb} ${shellQuotePositional(name)}`),
    context.io.environment,
  );

/** Another client wrote the time, so it may be malformed. */
export const timeText = (time: Date | undefined): string =>
  time === undefined || Number.isNaN(time.getTime()) ? "" : shortTime(time.toISOString());

export function historyText(history: readonly ReleaseInfo[]): string {
  const rows = history.map((release) => [
    release.version,
    release.state === "rolledBack" ? "rolled back" : release.state,
    timeText(release.publishedAt),
    describeAuthor(release, release.author),
    release.message,
  ]);
  const reasons = history.flatMap(({ version, reason }) =>
    reason ? [`Version ${version} was rolled back: ${reason}`] : [],
  );
  return table(["Version", "State", "Time", "Author", "Message"], rows) + lines(reasons);
}

export function diffText({ differences, baseVersion, version }: ReleaseDiff): string {
  const base = baseVersion === 0 ? "no release" : `version ${baseVersion}`;
  const heading = version === undefined ? "" : `# - ${base} here, + version ${version} of the source\n`;
  if (differences.length === 0) return `${heading}No differences.\n`;
  return (
    heading +
    lines(
      differences.flatMap(({ path, before, after }) => [
        ...(before === undefined ? [] : [`- ${path}: ${JSON.stringify(before)}`]),
        ...(after === undefined ? [] : [`+ ${path}: ${JSON.stringify(after)}`]),
      ]),
    )
  );
}

const stateOrder: readonly ReleaseStatus["instances"][number]["state"][] = [
  "rejected",
  "unhealthy",
  "pending",
  "baking",
  "applied",
];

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

export function resultText(name: string, { state, version, stableVersion }: PublishResult): string {
  const stable = stableVersion === 0 ? "there is no stable version" : `the stable version is ${stableVersion}`;
  return {
    released: `Released version ${version} of ${name}.`,
    canary: `Released version ${version} of ${name} to the canaries.`,
    rolledBack: `Rolled back version ${version} of ${name}; ${stable}.`,
    unchanged: `Nothing to do for ${name}; ${stable}.`,
  }[state];
}
