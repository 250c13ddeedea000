// Setup and cleanup for `check`: verifies that the prefix is empty, and deletes the written keys afterwards.
import { type Client, methods } from "../../../sdk/index.ts";
import { CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { goQuote } from "../printers/go-text.ts";

/** Long timeout for deleting millions of keys, compacting and defragmenting. */
const longCall = { timeout: 600_000 } as const;

export async function expectNoKeys(client: Client, prefix: Uint8Array): Promise<void> {
  if ((await client.kv.count({ prefix })) === 0) return;
  const shown = Buffer.from(prefix).toString();
  const text = `prefix ${goQuote(prefix)} has keys. Delete with quorate del --prefix ${shown} first`;
  throw new CommandError(text, exitStatus.invalidInput);
}

/** Deletes the keys, then compacts (--auto-compact) and defragments every endpoint (--auto-defrag). */
export async function cleanUp(context: CommandContext, client: Client, prefix: Uint8Array): Promise<void> {
  const { header } = await client.kv.delete({ prefix }, longCall);
  const { revision } = header;
  if (context.flags.boolean("auto-compact")) {
    await context.out.write(`Compacting with revision ${revision}\n`);
    await client.raw.call(methods.kv.compact, { revision, physical: true }, longCall);
    await context.out.write(`Compacted with revision ${revision}\n`);
  }
  if (!context.flags.boolean("auto-defrag")) return;
  for (const endpoint of await context.endpoints()) {
    await context.out.write(`Defragmenting ${goQuote(endpoint)}\n`);
    const member = await context.connect([endpoint]);
    await member.raw.call(methods.maintenance.defragment, {}, longCall);
    await context.out.write(`Defragmented ${goQuote(endpoint)}\n`);
  }
}

/** Returns the workload selected by --load: `s`, `m`, `l`, `xl` or their long names. */
export function readLoad<Load>(
  context: CommandContext,
  loads: { readonly [size in "s" | "m" | "l" | "xl"]: Load },
): Load {
  const given = context.flags.string("load");
  const sizes = { s: "s", small: "s", m: "m", medium: "m", l: "l", large: "l", xl: "xl", xLarge: "xl" } as const;
  if (!Object.hasOwn(sizes, given)) throw new CommandError(`unknown load option ${given}`, exitStatus.unsupported);
  return loads[sizes[given as keyof typeof sizes]];
}

/** Prints the error counts. Returns true if there were any errors. */
export async function reportErrors(context: CommandContext, errors: ReadonlyMap<string, number>): Promise<boolean> {
  if (errors.size === 0) return false;
  await context.out.write("FAIL: too many errors\n");
  for (const [text, count] of errors) await context.out.write(`FAIL: ERROR(${text}) -> ${count}\n`);
  return true;
}
