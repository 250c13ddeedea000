// Exports all keys under a prefix at a single revision.
import { bytes, type Client } from "../../../sdk/index.ts";
import { type ByteString, byteStringFrom } from "../../lib/byte-string.ts";
import { rangeOf, spanOf } from "../keys/key-span.ts";
import type { TransferFormat } from "../shared/transfer.ts";
import { writeEnd, writeEntry } from "./entries.ts";

const chunkLength = 64 * 1024;

export async function* exportKeys(
  client: Client,
  prefix: ByteString,
  format: TransferFormat,
  signal: AbortSignal,
): AsyncGenerator<string> {
  let chunk = "";
  let keys = 0;
  for await (const { keyBytes, value, leaseId } of client.kv.scan(rangeOf(spanOf(prefix)), { codec: bytes, signal })) {
    keys += 1;
    chunk += writeEntry({ key: byteStringFrom(keyBytes), value, isLeased: leaseId !== 0n }, format);
    if (chunk.length < chunkLength) continue;
    yield chunk;
    chunk = "";
  }
  yield chunk + writeEnd(keys, format);
}
