// `del`: deletes a key or a range of keys.

import { rpcMethods, type wire } from "../../../sdk/for-recipes.ts";
import type { Command } from "../client/command.ts";
import type { CommandContext } from "../client/context.ts";
import type { FlagValues } from "../client/flag-values.ts";
import { readRange } from "../client/key-range.ts";
import { flag } from "../flag.ts";

export const delFlags = [
  flag.boolean("prefix", "Delete all keys with the prefix <key>"),
  flag.boolean("from-key", "Delete all keys greater than or equal to <key>, in byte order"),
  flag.boolean("range", "Confirm that the range [key, range_end) is intended (optional)"),
  flag.boolean("prev-kv", "Return the deleted key-value pairs"),
];

export const commands: readonly Command[] = [
  {
    name: "del",
    usage: "<key> [range_end]",
    summary: "Deletes a key or a range of keys",
    flags: delFlags,
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  const request = readDelete(context.args, context.flags);
  const response = await context.call(rpcMethods.kv.deleteRange, request);
  await context.print({ kind: "del", response });
}

/** Builds the request for `del`, on the command line or inside `txn`. @throws CommandError */
export function readDelete(args: readonly string[], flags: FlagValues): wire.DeleteRangeRequest {
  return { ...readRange(args, flags, "del"), prevKv: flags.boolean("prev-kv") };
}
