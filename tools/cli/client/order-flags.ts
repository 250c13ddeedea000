// The flags that say who gives an order to a job or a queue, and why.

import { hostname } from "node:os";
import type { JobOrderOptions } from "../../../recipes/for-tools.ts";
import { type Flag, flag } from "../flag.ts";
import type { CommandContext } from "./context.ts";

export const orderFlags: readonly Flag[] = [
  flag.string("reason", "Why; shown with the order"),
  flag.string("by", "A name to record beside the user of the credentials"),
];

export async function orderOf(context: CommandContext): Promise<JobOrderOptions> {
  const { flags, callOptions, io } = context;
  const login = io.environment["USER"] || io.environment["USERNAME"];
  // Without a user, the SDK would name this process, which means nothing once the command has ended.
  const hasUser = (await (await context.client()).readStatedUser()) !== undefined;
  const by = flags.string("by") || (hasUser ? undefined : login ? `${login}@${hostname()}` : hostname());
  return { by, reason: flags.string("reason") || undefined, ...callOptions };
}
