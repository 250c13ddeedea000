// API routes for exporting and importing keys.

import { z } from "zod";
import { ApiError } from "../http/api-error.ts";
import type { RequestContext, Route } from "../http/routes.ts";
import { revisionSchema, validate } from "../http/validate.ts";
import { keyOf } from "../keys/key-id.ts";
import type { ImportResponse, TransferFormat } from "../shared/transfer.ts";
import { type Entries, readEntries } from "../transfer/entries.ts";
import { checkKeys, InvalidFileError } from "../transfer/entry.ts";
import { exportKeys } from "../transfer/export-keys.ts";
import { importKeys } from "../transfer/import-keys.ts";

const types = { jsonl: "application/x-ndjson", yaml: "application/yaml" } as const;

const formatSchema = z.object({ format: z.enum(["jsonl", "yaml"]) });
const importSchema = formatSchema.extend({
  text: z.string(),
  firstLine: z.int().positive().default(1),
  withLeased: z.boolean().default(false),
});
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
        chunks: exportKeys(client, prefix, format, { call: { signal } }),
      };
    },
  },
  { method: "POST", path: "/keys/import-preview", read: (context) => handleImport(context, false) },
  { method: "POST", path: "/keys/import", write: (context) => handleImport(context, true) },
];

async function handleImport({ client, body, signal }: RequestContext, isApply: boolean): Promise<ImportResponse> {
  const { format, text, firstLine, withLeased } = validate(importSchema, body);
  const until = isApply ? { until: validate(applySchema, body).revision } : {};
  const { entries, end } = readChunk(text, format, firstLine);
  const result = await importKeys(client, entries, { withLeased, ...until, call: { signal } });
  return { ...result, ...(end === undefined ? {} : { end }) };
}

function readChunk(text: string, format: TransferFormat, firstLine: number): Entries {
  try {
    const chunk = readEntries(text, format, firstLine);
    checkKeys(chunk.entries);
    return chunk;
  } catch (error) {
    if (!(error instanceof InvalidFileError)) throw error;
    const isArray = format === "jsonl" && firstLine === 1 && text.trimStart().startsWith("[");
    const cause = isArray ? "it is a JSON array; for an export of Consul, use `quorate import`" : error.message;
    throw new ApiError("INVALID", `invalid import file: ${cause}`);
  }
}
