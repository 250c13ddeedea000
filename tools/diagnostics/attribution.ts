// Reads revision metadata: when a key was changed, by whom, and why. etcd does not record it.
import { RevisionMetadata_Cause } from "../../proto/gen/quoratepb/history.ts";
import { readRevisionMetadata } from "../../sdk/for-recipes.ts";
import type { Client, Key } from "../../sdk/index.ts";
import { type Finding, finding } from "./finding.ts";
import type { Attribution } from "./history-types.ts";

const causes: { readonly [cause: number]: Attribution["cause"] } = {
  [RevisionMetadata_Cause.LEASE_EXPIRED]: "lease-expired",
  [RevisionMetadata_Cause.LEASE_REVOKED]: "lease-revoked",
};

/**
 * Returns the metadata of changes, by revision. A change without metadata is omitted, and on etcd all of them are.
 */
export async function readAttributions(
  client: Client,
  changes: readonly { readonly key: Key; readonly revision: number }[],
  signal?: AbortSignal,
): Promise<ReadonlyMap<number, Attribution>> {
  const found = new Map<number, Attribution>();
  for (const { revision, timeMs, user, address, cause } of await readRevisionMetadata(client.raw, changes, signal)) {
    found.set(Number(revision), {
      time: new Date(Number(timeMs)).toISOString(),
      ...(user === "" ? {} : { user }),
      ...(address === "" ? {} : { address }),
      cause: causes[cause] ?? "request",
    });
  }
  return found;
}

/** Returns `changes`, each with its `attribution` if it has one. */
export async function withAttributions<Change extends { readonly revision: number }>(
  client: Client,
  changes: readonly Change[],
  keyOf: (change: Change) => Key,
  signal?: AbortSignal,
): Promise<(Change & { readonly attribution?: Attribution })[]> {
  const keys = changes.map((change) => ({ key: keyOf(change), revision: change.revision }));
  const found = await readAttributions(client, keys, signal);
  return changes.map((change) => {
    const attribution = found.get(change.revision);
    return attribution === undefined ? change : { ...change, attribution };
  });
}

/** Appends a sentence about who made the change that `base` describes. */
export function attributed(base: Finding, attribution: Attribution | undefined): Finding {
  if (attribution === undefined) return base;
  const { time, user, address, cause } = attribution;
  const who = user === undefined ? address : address === undefined ? user : `${user} (${address})`;
  const detail =
    cause === "lease-expired"
      ? finding("note", "change.expired", { time })
      : who === undefined
        ? finding("note", "change.time", { time })
        : finding("note", cause === "request" ? "change.request" : "change.revoked", { time, who });
  return { ...base, text: `${base.text} ${detail.text}`, detail };
}
