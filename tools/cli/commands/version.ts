// `version`: prints the Quorate version and the etcd API version.

import { defaultApiVersion } from "../../../server/config.ts";
import { productVersion } from "../../../server/version.ts";
import type { Command } from "../client/command.ts";
import type { CommandContext } from "../client/context.ts";

export const commands: readonly Command[] = [
  {
    name: "version",
    summary: "Shows the Quorate version and the etcd API version",
    run,
  },
];

async function run(context: CommandContext): Promise<void> {
  const [major, minor] = defaultApiVersion.split(".");
  await context.out.write(`quorate version: ${productVersion}\nAPI version: ${major}.${minor}\n`);
}
