import type { Client } from "../../../sdk/index.ts";
import { bytesOf } from "../../lib/byte-string.ts";
import { readableRoots } from "./readable-roots.ts";

/** Returns the prefixes that `user` can read, decoded as UTF-8. */
export async function readablePrefixes(client: Client, user: string, signal: AbortSignal): Promise<readonly string[]> {
  const roots = await readableRoots(client, user, signal);
  return roots.filter(({ isPrefix }) => isPrefix).map(({ key }) => Buffer.from(bytesOf(key)).toString());
}
