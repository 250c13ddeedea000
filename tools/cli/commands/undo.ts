// `undo`: returns the keys under a prefix to an earlier revision, after a preview.

import { rm } from "node:fs/promises";
import { shellQuote } from "../../../lib/text/shell-quote.ts";
import { QuorateError } from "../../../sdk/index.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus, SilentExit } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { adviceWithFlags } from "../client/diagnosis-output.ts";
import { confirm } from "../client/prompt.ts";
import { toBytes } from "../client/raw-text.ts";
import { onStop, type StopSignals } from "../client/until-signal.ts";
import { flag } from "../flag.ts";
import { withNpxPrefix } from "../npx-prefix.ts";
import { lines, print, table } from "../printers/report.ts";
import {
  type Action,
  applyBatch,
  type Difference,
  guardedDifferences,
  isWrite,
  txnBatchesOf,
  type UndoRange,
  withConflicts,
} from "../undo/changes.ts";
import { PlanFile } from "../undo/plan-file.ts";
import { resolveTarget } from "../undo/target.ts";

export const commands: readonly Command[] = [
  {
    name: "undo",
    summary: "Returns the keys under a prefix to an earlier revision or time",
    details:
      "Prints a preview, and asks for confirmation. A script runs it with --dry-run, and then runs the command that " +
      "it prints. Keys that another client changes after the preview are kept " +
      "and reported, with exit status 7. Keys that are attached to a lease are never deleted or overwritten. " +
      "To resume an interrupted undo, run it with --yes and the same --to and --from.",
    flags: [
      flag.string("prefix", 'Key prefix to undo; "" for all keys'),
      flag.string("to", "Revision to return to, or a time such as 2026-01-31T09:30:00Z or 10m (ago)"),
      flag.integer("from", "Undo the changes up to this revision; 0 for the current one"),
      flag.boolean("leased", "Also restore deleted keys whose lease is still alive"),
      flag.boolean("dry-run", "Print the preview and the command that applies it, and write nothing"),
      flag.boolean("yes", "Apply the changes without confirmation; requires the --from that --dry-run printed"),
      flag.string(
        "plan-file",
        "File that holds the changes until all are applied (default: quorate-undo-TO-FROM.jsonl)",
      ),
    ],
    run,
  },
];

/** Maximum number of keys that are listed by name. */
const maxListedKeys = 20;

const actionTexts: { readonly [A in Action]: string } = {
  restore: "restore (deleted)",
  revert: "revert (modified)",
  delete: "delete (created)",
  skipLeased: "skip (attached to a lease)",
  skipExpired: "skip (lease expired)",
  skipChanged: "skip (changed after --from)",
};

const keyText = (key: Uint8Array): string => Buffer.from(key).toString();

async function run(context: CommandContext): Promise<void> {
  const { flags } = context;
  context.expectAtMost(0, "undo takes no arguments");
  if (!flags.isGiven("prefix") || flags.string("to") === "")
    throw badArguments("undo requires --prefix and --to, for example: undo --prefix /app/ --to 10m");
  const mode = modeOf(context);

  const range = await resolveRange(context);
  if (mode !== "yes") {
    const hasChanges = await preview(context, range);
    if (mode === "dry-run" || !hasChanges) return;
    await context.out.flush();
    if (!(await confirm("Apply these changes?", context.io)))
      throw new CommandError("undo canceled; nothing was written");
  }
  await apply(context, range);
}

function modeOf({ flags, io }: CommandContext): "dry-run" | "confirm" | "yes" {
  // A dry run wins, so that adding the flag to any command line makes it harmless.
  if (flags.boolean("dry-run")) return "dry-run";
  if (flags.boolean("yes")) {
    // Without --from, the command would also undo the changes that were made after the preview.
    if (flags.integer("from") !== 0n) return "yes";
    throw badArguments("--yes requires --from: run the command with --dry-run to get a preview and that revision");
  }
  if (io.input.isTTY === true) return "confirm";
  throw badArguments(
    "failed to ask for confirmation: standard input is not a terminal; add --dry-run, and run the command that it prints",
  );
}

async function resolveRange(context: CommandContext): Promise<UndoRange> {
  const { flags } = context;
  const prefix = toBytes(flags.string("prefix"));
  const current = await currentRevision(context, prefix);
  const from = flags.integer("from") || current;
  const to = await resolveTarget(context, flags.string("to"));
  if (from > current) throw badArguments(`invalid --from: revision ${from} is after the current revision ${current}`);
  if (to > from) throw badArguments(`invalid --to: revision ${to} is after revision ${from}`);
  return { prefix, from, to, includesLeased: flags.boolean("leased") };
}

async function currentRevision(context: CommandContext, prefix: Uint8Array): Promise<bigint> {
  // The user may be unable to read any key outside the prefix.
  const key = prefix.length === 0 ? new Uint8Array(1) : prefix;
  const client = await context.client();
  return (await client.kv.list(key, { limit: 1, ...context.callOptions })).revision;
}

/** Yields the keys that `search` finds to differ, and shows the progress. */
async function* findDifferences(
  context: CommandContext,
  range: UndoRange,
  search: typeof withConflicts,
  stop: StopSignals,
): AsyncGenerator<Difference> {
  const client = await context.client();
  const current = await currentRevision(context, range.prefix);
  const bar = context.progressBar("undo");
  let count = 0;
  try {
    for await (const difference of search(client, range, current, stop.signal)) {
      bar.update(0, `found ${++count} changed keys`);
      yield difference;
    }
  } catch (error) {
    if (!(error instanceof QuorateError) || error.code !== "COMPACTED") stop.rethrow(error);
    throw new CommandError(
      `failed to undo to revision ${range.to}: it has been compacted, and nothing was written. ` +
        "Choose a later revision, or copy the keys from a restored backup with make-mirror.",
    );
  } finally {
    bar.clear();
  }
}

/** Prints what the undo would write. Returns whether it would write anything. */
async function preview(context: CommandContext, range: UndoRange): Promise<boolean> {
  using stop = onStop();
  const { from, to } = range;
  const counts = { restore: 0, revert: 0, delete: 0, skipLeased: 0, skipExpired: 0, skipChanged: 0 };
  const examples: { action: Action; key: string }[] = [];
  for await (const { action, key } of findDifferences(context, range, withConflicts, stop)) {
    if (++counts[action] <= maxListedKeys) examples.push({ action, key: keyText(key) });
  }
  const command = counts.restore + counts.revert + counts.delete === 0 ? undefined : applyCommand(context, range);
  await print(context, { to: Number(to), from: Number(from), counts, examples, command }, () => {
    const actions = Object.entries(counts).filter(([, count]) => count > 0) as [Action, number][];
    const rows = actions.flatMap(([action, count]) => {
      const keys = examples.filter((example) => example.action === action).map(({ key }) => key);
      if (count > keys.length) keys.push(`... and ${count - keys.length} more`);
      return keys.map((key, index) => (index === 0 ? [actionTexts[action], count, key] : ["", "", key]));
    });
    return (
      lines([`Preview: undo revisions ${to + 1n} to ${from}. Nothing was written.`]) +
      (rows.length === 0 ? "" : table(["Action", "Keys", "Key"], rows)) +
      lines(
        command === undefined
          ? ["There is nothing to undo."]
          : ["This command applies the changes without confirmation:", `  ${command}`],
      )
    );
  });
  return command !== undefined;
}

/** Returns the command that applies the previewed changes, with the same connection flags. */
function applyCommand(context: CommandContext, { from, to, includesLeased }: UndoRange): string {
  const { flags, io } = context;
  const words = [
    withNpxPrefix(adviceWithFlags(context, "quorate undo"), io.environment),
    `--prefix=${shellQuote(flags.string("prefix"))} --to=${to} --from=${from}`,
    ...(includesLeased ? ["--leased"] : []),
    ...(flags.isGiven("plan-file") ? [`--plan-file=${shellQuote(flags.string("plan-file"))}`] : []),
  ];
  return `${words.join(" ")} --yes`;
}

async function apply(context: CommandContext, range: UndoRange): Promise<void> {
  using stop = onStop();
  const { signal } = stop;
  const { prefix, from, to, includesLeased } = range;
  const client = await context.client();
  const path = context.flags.string("plan-file") || `quorate-undo-${to}-${from}.jsonl`;
  const fields = [client.clusterId, Buffer.from(prefix).toString("hex"), to, from, includesLeased].map(String);
  // The keys of a plan are relative to its namespace.
  if (context.namespace !== "") fields.push(context.namespace);
  // Unrelated clusters can have the same cluster ID.
  const header = JSON.stringify([...fields, client.lineageId]);
  async function* writes(): AsyncGenerator<Difference> {
    for await (const difference of findDifferences(context, range, guardedDifferences, stop)) {
      if (isWrite(difference)) yield difference;
    }
  }
  await using plan = await PlanFile.open(path, header, writes());
  const { progress } = plan;
  if (plan.processed > 0) context.warn(`resuming from ${path}: ${plan.processed} of ${progress.total} keys are done`);

  const bar = context.progressBar("undo");
  const skipped: { key: string; reason: string }[] = [];
  try {
    for await (const batch of txnBatchesOf(plan.remaining())) {
      const outcomes = await applyBatch(client, batch, { name: "cluster", signal, log: (text) => bar.log(text) });
      await plan.record(outcomes);
      for (const [index, reason] of outcomes.entries()) {
        if (reason !== "undone" && skipped.length < maxListedKeys)
          skipped.push({ key: keyText(batch[index]!.key), reason });
      }
      bar.update(plan.processed / progress.total, `${plan.processed} of ${progress.total} keys`);
    }
  } catch (error) {
    throw new CommandError(
      `failed to finish the undo after ${plan.processed} of ${progress.total} keys: ${(error as Error).message}. ` +
        `The plan is saved in ${path}. To resume, run: ${applyCommand(context, range)}`,
      exitStatus.error,
      { cause: error },
    );
  } finally {
    bar.clear();
  }
  await rm(path);
  const { total, undone, conflict, expired, tooLarge } = progress;
  await print(context, { to: Number(to), from: Number(from), ...progress, skipped }, () =>
    lines([
      `Returned ${undone} of ${total} keys to revision ${to}.`,
      ...(conflict === 0 ? [] : [`Kept ${conflict} keys that were changed after revision ${from}.`]),
      ...(expired === 0 ? [] : [`Skipped ${expired} keys whose lease has expired.`]),
      ...(tooLarge === 0
        ? []
        : [`Skipped ${tooLarge} keys that exceed the request size limit; restore them with put.`]),
      ...skipped.map(({ key, reason }) => `  ${key} (${reason})`),
    ]),
  );
  if (conflict + tooLarge > 0) throw new SilentExit(exitStatus.conflict);
}
