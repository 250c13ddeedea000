// `put`: writes a key, with a value from the command line or from standard input.

import { rpcMethods, type wire } from "../../../sdk/for-recipes.ts";
import type { Command } from "../client/command.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import type { FlagValues } from "../client/flag-values.ts";
import { parseLeaseId } from "../client/ids.ts";
import { toBytes } from "../client/raw-text.ts";
import { readStdin } from "../client/read-input.ts";
import { flag } from "../flag.ts";

export const putFlags = [
  flag.string("lease", "ID of the lease to attach the key to, in hexadecimal", "0"),
  flag.boolean("prev-kv", "Return the previous key-value pair"),
  flag.boolean("ignore-value", "Keep the key's current value"),
  flag.boolean("ignore-lease", "Keep the key's current lease"),
];

export const commands: readonly Command[] = [
  {
    name: "put",
    usage: "<key> [value]",
    summary: "Sets the value of a key",
    details:
      "If <value> is omitted, it is read from stdin unchanged. Put a key or value that starts with a dash " +
      "after --: quorate put -- -key -value",
    flags: putFlags,
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  const request = await readPut(context.args, context.flags, () => readStdin(context.io.input));
  const response = await context.call(rpcMethods.kv.put, request);
  await context.print({ kind: "put", response });
}

const usageMessage = "put command needs 1 argument and input from stdin or 2 arguments";

/**
 * Builds the request for `put`, on the command line or inside `txn`.
 *
 * @param readValue Reads the value if it is not an argument. Undefined if there is no other source.
 *
 * @throws CommandError
 */
export async function readPut(
  args: readonly string[],
  flags: FlagValues,
  readValue: (() => Promise<Uint8Array>) | undefined,
): Promise<wire.PutRequest> {
  const [key, given] = args;
  if (key === undefined) throw badArguments(usageMessage);
  if (args.length > 2)
    throw badArguments(
      `put takes a key and a value, got ${args.length} arguments; quote arguments that contain spaces`,
    );
  const ignoreValue = flags.boolean("ignore-value");
  if (ignoreValue && given !== undefined) {
    throw badArguments("put command needs only 1 argument when 'ignore-value' is set");
  }
  const lease = parseLeaseId(flags.string("lease"), "bad lease ID");
  return {
    key: toBytes(key),
    value: ignoreValue ? new Uint8Array(0) : given === undefined ? await requireValue(readValue) : toBytes(given),
    lease,
    prevKv: flags.boolean("prev-kv"),
    ignoreValue,
    ignoreLease: flags.boolean("ignore-lease"),
  };
}

/** Empty stdin is treated as a missing value. To store an empty value, pass '' as the argument. */
async function requireValue(readValue: (() => Promise<Uint8Array>) | undefined): Promise<Uint8Array> {
  const value = await readValue?.();
  if (value === undefined || value.length === 0) throw badArguments(usageMessage);
  return value;
}
