// `compaction`: discards the key history before a revision.

import { rpcMethods } from "../../../sdk/for-recipes.ts";
import type { Command } from "../client/command.ts";
import { CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { integerFault } from "../client/flag-values.ts";
import { flag } from "../flag.ts";

export const commands: readonly Command[] = [
  {
    name: "compaction",
    usage: "<revision>",
    summary: "Discards the key history before a revision",
    flags: [flag.boolean("physical", "Wait until the old revisions are removed from storage")],
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  const text = context.onlyArgument("compaction command needs 1 argument");
  const fault = integerFault(text);
  if (fault !== undefined) throw new CommandError(fault);
  const revision = BigInt(text);
  const physical = context.flags.boolean("physical");
  const client = await context.client();
  // Physical compaction time grows with the amount of data, so --command-timeout does not apply.
  const options = physical ? { timeout: 3_600_000 } : context.callOptions;
  await client.raw.call(rpcMethods.kv.compact, { revision, physical }, options);
  await context.out.write(`compacted revision ${revision}\n`);
}
