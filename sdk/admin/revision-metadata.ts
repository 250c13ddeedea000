// Reads the server's record of when a key was changed, by whom, and why. etcd has none.

import { HistoryDefinition, type RevisionMetadata } from "../../proto/gen/quoratepb/history.ts";
import { method } from "../call/methods.ts";
import { QuorateError } from "../errors.ts";
import type { Key } from "../keys/keys.ts";
import type { RawApi } from "./raw.ts";

const attribute = method(HistoryDefinition, HistoryDefinition.methods.attribute, "read");
/** The server's limit. */
const maxChangesPerCall = 100;
/** Keeps a request below the default maximum size, unless a single key exceeds it. */
const maxKeyBytesPerCall = 512 * 1024;

/** Omits a change that did not happen, is compacted or has no metadata. On etcd, that is all of them. */
export async function readRevisionMetadata(
  raw: RawApi,
  changes: readonly { readonly key: Key; readonly revision: number | bigint }[],
  signal: AbortSignal | undefined,
): Promise<readonly RevisionMetadata[]> {
  const found: RevisionMetadata[] = [];
  const all = changes.map(({ key, revision }) => ({ key: Buffer.from(key), revision: BigInt(revision) }));
  const maxKeyBytes = all.reduce((max, { key }) => Math.max(max, key.length), 1);
  const perCall = Math.min(maxChangesPerCall, Math.ceil(maxKeyBytesPerCall / maxKeyBytes));
  try {
    for (let at = 0; at < all.length; at += perCall)
      found.push(...(await raw.call(attribute, { changes: all.slice(at, at + perCall) }, { signal })).revisions);
  } catch (error) {
    if (!(error instanceof QuorateError) || error.code !== "UNIMPLEMENTED") throw error;
  }
  return found;
}
