// The declarations in the cluster. They only name what a role grants: no permission is ever derived from them.
import type { Client } from "../../../sdk/index.ts";
import { CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { readDeclaration } from "./declaration-file.ts";
import type { Scope } from "./permissions.ts";
import type { Declaration } from "./uses.ts";

/** Followed by the user's name. It is outside of the namespaces, so that their roles, quotas and copies do not include it. */
const keyPrefix = ".quorate/apps/";

export interface StoredDeclaration extends Scope {
  readonly uses: Declaration;
}

/** Returns a client without a namespace, which the other functions need. */
export const connectOutsideNamespace = async (context: CommandContext): Promise<Client> =>
  context.connect(await context.endpoints(), { followMembership: true, namespace: "" });

/** @throws CommandError or SyntaxError if the value is not a declaration of `user` in this format. */
function parse(user: string, text: string): StoredDeclaration {
  const { version, namespace, servicePrefix, uses } = JSON.parse(text) ?? {};
  const hasScope = typeof namespace === "string" && typeof servicePrefix === "string" && user.startsWith(namespace);
  if (version !== 1 || !hasScope) throw new CommandError("expected version 1 of its format");
  return { namespace, servicePrefix, uses: readDeclaration(uses, "uses") };
}

/** Returns the declarations of the users whose names start with the namespace. It warns about unreadable ones. */
export async function readStoredDeclarations(
  context: CommandContext,
  client: Client,
): Promise<ReadonlyMap<string, StoredDeclaration>> {
  const declarations = new Map<string, StoredDeclaration>();
  for await (const { key, value } of client.kv.scan({ prefix: keyPrefix + context.namespace })) {
    const user = key.slice(keyPrefix.length);
    try {
      declarations.set(user, parse(user, value));
    } catch (error) {
      if (!(error instanceof CommandError || error instanceof SyntaxError)) throw error;
      context.warn(`Ignoring the stored declaration in ${key}: ${error.message}`);
    }
  }
  return declarations;
}

export async function storeDeclaration(client: Client, user: string, stored: StoredDeclaration): Promise<void> {
  await client.kv.put(keyPrefix + user, JSON.stringify({ version: 1, ...stored }));
}

export async function deleteDeclaration(client: Client, user: string): Promise<void> {
  await client.kv.delete(keyPrefix + user);
}
