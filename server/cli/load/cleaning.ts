// What a check does before and after: it writes only where there is nothing yet, and takes away what it wrote.
import { type Client, methods } from "../../../sdk/index.ts";
import { CommandError, exitStatus } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { goQuote } from "../printers/go-text.ts";

/** Deleting millions of keys, compacting and defragmenting take as long as they take. */
const patientCall = { timeout: 600_000 } as const;

export async function expectNoKeys(client: Client, prefix: Uint8Array): Promise<void> {
  if ((await client.kv.count({ prefix })) === 0) return;
  const shown = Buffer.from(prefix).toString();
  const text = `prefix ${goQuote(prefix)} has keys. Delete with quorate del --prefix ${shown} first`;
  throw new CommandError(text, exitStatus.invalidInput);
}

/** Deletes the keys, and as the flags say compacts the history and defragments every endpoint. */
export async function cleanUp(context: CommandContext, client: Client, prefix: Uint8Array): Promise<void> {
  const { header } = await client.kv.delete({ prefix }, patientCall);
  const { revision } = header;
  if (context.flags.boolean("auto-compact")) {
    await context.out.write(`Compacting with revision ${revision}\n`);
    await client.raw.call(methods.kv.compact, { revision, physical: true }, patientCall);
    await context.out.write(`Compacted with revision ${revision}\n`);
  }
  if (!context.flags.boolean("auto-defrag")) return;
  for (const endpoint of await context.endpoints()) {
    await context.out.write(`Defragmenting ${goQuote(endpoint)}\n`);
    const member = await context.connect([endpoint]);
    await member.raw.call(methods.maintenance.defragment, {}, patientCall);
    await context.out.write(`Defragmented ${goQuote(endpoint)}\n`);
  }
}

/** `s`, `m`, `l` and `xl`, or in words. */
export function readLoad<Load>(
  context: CommandContext,
  loads: { readonly [size in "s" | "m" | "l" | "xl"]: Load },
): Load {
  const given = context.flags.text("load");
  const sizes = { s: "s", small: "s", m: "m", medium: "m", l: "l", large: "l", xl: "xl", xLarge: "xl" } as const;
  if (!Object.hasOwn(sizes, given)) throw new CommandError(`unknown load option ${given}`, exitStatus.unsupported);
  return loads[sizes[given as keyof typeof sizes]];
}

/** Prints what went wrong; true when something did. */
export async function tellErrors(context: CommandContext, errors: ReadonlyMap<string, number>): Promise<boolean> {
  if (errors.size === 0) return false;
  await context.out.write("FAIL: too many errors\n");
  for (const [text, count] of errors) await context.out.write(`FAIL: ERROR(${text}) -> ${count}\n`);
  return true;
}
