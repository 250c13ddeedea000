// API routes for exporting and importing keys.

import { z } from "zod";
import { bytesCodec, type Client } from "../../../../sdk/index.ts";
import { type ByteString, byteStringFrom } from "../../../lib/byte-string.ts";
import type { RequestContext, Route } from "../http/routes.ts";
import { revisionSchema, validate } from "../http/validate.ts";
import { keyOf } from "../keys/key-id.ts";
import { rangeOf, spanOf } from "../keys/key-span.ts";
import type { ImportResponse, TransferFormat } from "../shared/transfer.ts";
import { readEntries, writeEnd, writeEntry } from "../transfer/entries.ts";
import { importKeys } from "../transfer/import-keys.ts";

const types = { jsonl: "application/x-ndjson", yaml: "application/yaml" } as const;

const formatSchema = z.object({ format: z.enum(["jsonl", "yaml"]) });
const importSchema = formatSchema.extend({ text: z.string(), withLeased: z.boolean().default(false) });
const applySchema = z.object({ revision: revisionSchema });

export const transferRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/keys/export",
    async download({ client, query, signal }) {
      const { format } = validate(formatSchema, { format: query.get("format") });
      const prefix = keyOf(query.get("prefix") ?? "");
      return {
        name: `${prefix.replace(/^\/|\/$/g, "").slice(0, 100) || "keys"}.${format}`,
        type: types[format],
        chunks: exportKeys(client, prefix, format, signal),
      };
    },
  },
  { method: "POST", path: "/keys/import-preview", read: (context) => handleImport(context, false) },
  { method: "POST", path: "/keys/import", write: (context) => handleImport(context, true) },
];

async function handleImport({ client, body, signal }: RequestContext, isApply: boolean): Promise<ImportResponse> {
  const { format, text, withLeased } = validate(importSchema, body);
  const until = isApply ? { until: validate(applySchema, body).revision } : {};
  const { entries, end } = readEntries(text, format);
  const result = await importKeys(client, entries, { withLeased, ...until, signal });
  return { ...result, ...(end === undefined ? {} : { end }) };
}

// Exports all keys under a prefix at a single revision.

const chunkLength = 64 * 1024;

async function* exportKeys(
  client: Client,
  prefix: ByteString,
  format: TransferFormat,
  signal: AbortSignal,
): AsyncGenerator<string> {
  let chunk = "";
  let keys = 0;
  for await (const { keyBytes, value, leaseId } of client.kv.scan(rangeOf(spanOf(prefix)), {
    codec: bytesCodec,
    signal,
  })) {
    keys += 1;
    chunk += writeEntry({ key: byteStringFrom(keyBytes), value, isLeased: leaseId !== 0n }, format);
    if (chunk.length < chunkLength) continue;
    yield chunk;
    chunk = "";
  }
  yield chunk + writeEnd(keys, format);
}
