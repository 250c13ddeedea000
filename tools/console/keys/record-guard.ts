// Keeps the key browser from changing the records of recipes as if they were plain keys.

import { asBuffer, type ByteString, bytesOf } from "../../../lib/bytes/byte-string.ts";
import { describeRecipe, identifyRecord, type RecordMatch, recipeTable } from "../../../recipes/for-tools.ts";
import { bytesCodec, type Client } from "../../../sdk/index.ts";
import { ApiError } from "../http/api-error.ts";
import type { RecordOwner } from "../shared/keys.ts";
import { keyName } from "./key-id.ts";
import { rangeOf, spanOf } from "./key-span.ts";

const maxNameLength = 200;

export const ownerOf = ({ recipe, name }: RecordMatch): RecordOwner => ({
  description: describeRecipe({ recipe, name: name.slice(0, maxNameLength) }),
  remedy: recipeTable[recipe].remedy,
});

/** Returns the record that is stored at `key`, if it is one. */
export async function readRecord(
  client: Client,
  key: ByteString,
  signal: AbortSignal,
): Promise<RecordMatch | undefined> {
  const stored = await client.kv.get(bytesOf(key), { codec: bytesCodec, signal });
  return stored && identifyRecord(client, stored, { signal });
}

/** @throws {ApiError} `INVALID` if the key is a record, or would be one with `value`. */
export async function refuseRecord(
  client: Client,
  {
    key,
    value,
    leaseId = 0n,
  }: { readonly key: ByteString; readonly value: Uint8Array; readonly leaseId?: bigint | undefined },
  signal: AbortSignal,
): Promise<void> {
  const written = { key: asBuffer(bytesOf(key)).toString(), value, leaseId };
  const record = (await readRecord(client, key, signal)) ?? (await identifyRecord(client, written, { signal }));
  if (record === undefined) return;
  const { description, remedy } = ownerOf(record);
  const subject = keyName(key.slice(0, maxNameLength));
  throw new ApiError("INVALID", `failed to write ${subject}: it is a record of ${description}. ${remedy}`);
}

/** Returns a record of the recipe that `prefix` has only a part of, if there is one. */
export async function readPartialRecipe(
  client: Client,
  prefix: ByteString,
  signal: AbortSignal,
): Promise<RecordMatch | undefined> {
  const { items } = await client.kv.list(rangeOf(spanOf(prefix)), { codec: bytesCodec, limit: 1, signal });
  const record = items[0] && (await identifyRecord(client, items[0], { signal }));
  if (record === undefined || record.isSelfContained) return undefined;
  return Buffer.byteLength(client.namespace) + prefix.length > Buffer.byteLength(`${record.storedName}/`)
    ? record
    : undefined;
}

/** @throws {ApiError} `INVALID` unless the user has seen that the deletion concerns `record`. */
export function requireConfirmation(record: RecordMatch | undefined, isConfirmed: boolean): void {
  if (record === undefined || isConfirmed) return;
  const cause = `it concerns the records of ${ownerOf(record).description}`;
  throw new ApiError("INVALID", `failed to delete: ${cause}; open the dialog again, and confirm that`);
}
