// Exports all keys under a prefix at a single revision.

import { type ByteString, byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import { bytesCodec, type CallOptions, type Client } from "../../../sdk/index.ts";
import { rangeOf, spanOf } from "../keys/key-span.ts";
import type { TransferFormat } from "../shared/transfer.ts";
import { writeEnd, writeEntry } from "./entries.ts";

const chunkLength = 64 * 1024;

export interface ExportOptions {
  readonly call: CallOptions;
  /** Receives the number of keys that have been read. */
  readonly onProgress?: (keys: number) => void;
}

/** Yields the text of the file. Only a complete file has the trailer. */
export async function* exportKeys(
  client: Client,
  prefix: ByteString,
  format: TransferFormat,
  { call, onProgress }: ExportOptions,
): AsyncGenerator<string> {
  let chunk = "";
  let keys = 0;
  const scan = client.kv.scan(rangeOf(spanOf(prefix)), { codec: bytesCodec, ...call });
  for await (const { keyBytes, value, leaseId } of scan) {
    keys += 1;
    chunk += writeEntry({ key: byteStringFrom(keyBytes), value, isLeased: leaseId !== 0n }, format);
    if (chunk.length < chunkLength) continue;
    onProgress?.(keys);
    yield chunk;
    chunk = "";
  }
  yield chunk + writeEnd(keys, format);
}
