// Roles that an application's user was granted by hand. They add to what it declares, so every report names them. No
// command revokes them.

import { shellQuote, shellQuotePositional } from "../../../lib/text/shell-quote.ts";
import type { Client } from "../../../sdk/index.ts";
import { ignoreCodes } from "../../diagnostics/client-errors.ts";
import type { CommandContext } from "../client/context.ts";
import { rolePrefix } from "./permissions.ts";

export const otherRolesOf = (user: string, held: readonly string[] = []): string[] =>
  held.filter((role) => role !== rolePrefix + user);

export const describeOtherRole = (user: string, role: string): string =>
  `${user} also has the role ${role}, which is not declared and is kept. To take it away, run: ` +
  `quorate user revoke-role ${shellQuotePositional(user)} ${shellQuote(role)}`;

export async function warnOfOtherRoles(
  context: CommandContext,
  client: Client,
  users: readonly string[],
): Promise<void> {
  for (const user of users) {
    const found = await client.auth.users.get(user).catch(ignoreCodes("NOT_FOUND"));
    for (const role of otherRolesOf(user, found?.roles)) context.warn(describeOtherRole(user, role));
  }
}
