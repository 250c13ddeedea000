// Lists recipes for a user whose role covers their names, but no prefix that they share, as an application's role does.
import { byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import { waitForCluster } from "../../../recipes/for-tools.ts";
import { isDenied } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import { spanOf } from "../../console/keys/key-span.ts";
import { readableRoots, readableSpans } from "../../console/rbac/readable-roots.ts";
import type { CommandContext } from "./context.ts";

export const deniedListHelp = "If the roles cover none of those keys, the command is denied.";

export interface Listing<T> {
  /** The start of the names that the command was asked for. */
  readonly prefix: string;
  /** Lists everything that the command was asked for. */
  all(client: Client): Promise<T>;
  /** Lists as much of it as the roles of `user` cover. */
  readable(client: Client, user: string, signal: AbortSignal): Promise<T>;
}

/** `plural` names what is listed, such as `jobs`. */
export async function listReadable<T>(context: CommandContext, plural: string, listing: Listing<T>): Promise<T> {
  const client = await context.client();
  try {
    return await listing.all(client);
  } catch (error) {
    const user = isDenied(error) ? await client.readStatedUser() : undefined;
    if (user === undefined) throw error;
    const asked = spanOf(byteStringFrom(Buffer.from(listing.prefix)));
    const found = await waitForCluster(client, `the list of ${plural}`, context.callOptions, async ({ signal }) => {
      // An empty list would hide a wrong namespace or the wrong credentials.
      if (readableSpans(await readableRoots(client, user, signal), asked).length === 0) throw error;
      return listing.readable(client, user, signal);
    });
    context.warn(`Listing only the ${plural} that user ${user} may read.`);
    return found;
  }
}
