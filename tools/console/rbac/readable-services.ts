// Reads all services, or those that a user may read.

import { isDenied } from "../../../sdk/for-recipes.ts";
import type { RequestContext } from "../http/routes.ts";
import { readablePrefixes } from "./readable-roots.ts";

/** Calls `read` with `startsWith`, or if that is denied, with each longer start of service names that the user may read. */
export async function readReadableServices<T>(
  { client, user }: Pick<RequestContext, "client" | "user">,
  startsWith: string,
  signal: AbortSignal,
  read: (startsWith: string) => Promise<T>,
): Promise<{ readonly results: readonly T[]; readonly isPartial: boolean }> {
  try {
    return { results: [await read(startsWith)], isPartial: false };
  } catch (error) {
    if (!isDenied(error) || user === undefined) throw error;
  }
  const { servicePrefix } = client;
  const results: T[] = [];
  for (const prefix of await readablePrefixes(client, user, signal))
    if (prefix.startsWith(servicePrefix + startsWith)) results.push(await read(prefix.slice(servicePrefix.length)));
  return { results, isPartial: true };
}
