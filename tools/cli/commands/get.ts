// `get`: reads a key or a range of keys.

import { rpcMethods, type wire } from "../../../sdk/for-recipes.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import type { FlagValues } from "../client/flag-values.ts";
import { readRange } from "../client/key-range.ts";
import { flag } from "../flag.ts";

export const getFlags = [
  flag.string("consistency", "Read consistency: linearizable (l) or serializable (s)", "l"),
  flag.string("order", "Sort order: ASCEND or DESCEND"),
  flag.string("sort-by", "Sort field: CREATE, KEY, MODIFY, VALUE or VERSION"),
  flag.integer("limit", "Maximum number of keys to return; 0 for no limit"),
  flag.boolean("prefix", "Get all keys with the prefix <key>"),
  flag.boolean("from-key", "Get all keys greater than or equal to <key>, in byte order"),
  flag.integer("rev", "Revision to read at; 0 for the latest"),
  flag.boolean("keys-only", "Return keys without their values"),
  flag.boolean("count-only", "Return only the number of keys (requires -w fields)"),
  flag.boolean("print-value-only", "Print values without their keys (requires -w simple)"),
  flag.integer("min-create-rev", "Minimum create revision of the returned keys"),
  flag.integer("max-create-rev", "Maximum create revision of the returned keys"),
  flag.integer("min-mod-rev", "Minimum mod revision of the returned keys"),
  flag.integer("max-mod-rev", "Maximum mod revision of the returned keys"),
];

export const commands: readonly Command[] = [
  {
    name: "get",
    usage: "<key> [range_end]",
    summary: "Gets a key or a range of keys",
    flags: getFlags,
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  const { flags, format } = context;
  const request = readGet(context.args, flags);
  if (request.countOnly && format !== "fields") throw badArguments("--count-only is only for `--write-out=fields`");
  const isValueOnly = flags.boolean("print-value-only");
  if (isValueOnly && format !== "simple") throw badArguments("print-value-only is only for `--write-out=simple`");
  const response = await context.call(rpcMethods.kv.range, request);
  await context.print({ kind: "get", response, isValueOnly });
}

const sortOrders = { "": 0, ASCEND: 1, DESCEND: 2 } as const;
const sortTargets = { "": 0, KEY: 0, VERSION: 1, CREATE: 2, MODIFY: 3, VALUE: 4 } as const;

/** Builds the request for `get`, on the command line or inside `txn`. @throws CommandError */
export function readGet(args: readonly string[], flags: FlagValues): wire.RangeRequest {
  const keysOnly = flags.boolean("keys-only");
  const countOnly = flags.boolean("count-only");
  const range = readRange(args, flags, "get");
  if (keysOnly && countOnly) {
    throw badArguments("`--keys-only` and `--count-only` cannot be set at the same time, choose one");
  }
  const consistency = flags.string("consistency");
  if (consistency !== "l" && consistency !== "s") {
    throw unsupported(`unknown consistency flag ${JSON.stringify(consistency)}`);
  }
  const order = flags.string("order");
  const target = flags.string("sort-by");
  const sortOrder = pick(sortOrders, order.toUpperCase(), `bad sort order ${order}`);
  const sortTarget = pick(sortTargets, target.toUpperCase(), `bad sort target ${target}`);
  const revision = flags.integer("rev");
  return {
    ...range,
    limit: flags.integer("limit"),
    revision: revision > 0n ? revision : 0n,
    // Results are in ascending key order by default, so the server need not sort.
    sortOrder: sortTarget === 0 && sortOrder === 1 ? 0 : sortOrder,
    sortTarget,
    serializable: consistency === "s",
    keysOnly,
    countOnly,
    minModRevision: flags.integer("min-mod-rev"),
    maxModRevision: flags.integer("max-mod-rev"),
    minCreateRevision: flags.integer("min-create-rev"),
    maxCreateRevision: flags.integer("max-create-rev"),
  };
}

function pick<Values extends { readonly [name: string]: number }>(
  values: Values,
  name: string,
  message: string,
): Values[keyof Values] {
  if (!Object.hasOwn(values, name)) throw unsupported(message);
  return values[name as keyof Values];
}

const unsupported = (message: string): CommandError => new CommandError(message, exitStatus.unsupported);
