// Resolves the `--to` flag of `undo` to a revision.

import { parseDurationMs } from "../../../lib/text/value-syntax.ts";
import { HistoryDefinition } from "../../../proto/gen/quoratepb/history.ts";
import { method } from "../../../sdk/call/methods.ts";
import { QuorateError } from "../../../sdk/index.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { callExtension } from "../client/extension-call.ts";
import { parseTimestampMs } from "../client/timestamp.ts";

const revisionAt = method(HistoryDefinition, HistoryDefinition.methods.revisionAt, "read");

/** @throws CommandError if `text` is invalid, or a time that the server cannot resolve. */
export async function resolveTarget(context: CommandContext, text: string): Promise<bigint> {
  if (/^[1-9]\d*$/.test(text)) return BigInt(text);
  const agoMs = parseDurationMs(text) ?? 0;
  const timeMs = agoMs > 0 ? Math.floor(Date.now() - agoMs) : parseTimestampMs(text);
  if (!(timeMs >= 0)) {
    throw badArguments(
      `invalid --to "${text}": expected a revision, a time such as 2026-01-31T09:30:00Z, or a duration such as 10m`,
    );
  }
  try {
    return (await callExtension(context, "a time as --to", revisionAt, { timeMs: BigInt(timeMs) })).revision;
  } catch (error) {
    if (!(error instanceof QuorateError) || error.code !== "INVALID_ARGUMENT") throw error;
    throw new CommandError(
      `failed to undo to ${new Date(timeMs).toISOString()}: the time is older than the recorded history, and nothing ` +
        "was written. Choose a later time, or find the revision with `quorate history`.",
    );
  }
}
