// API routes for exporting and importing keys.

import { z } from "zod";
import { type RecipeKind, recipeTable } from "../../../recipes/for-tools.ts";
import { ApiError } from "../http/api-error.ts";
import type { RequestContext, Route } from "../http/routes.ts";
import { repeatWrite } from "../http/run-write.ts";
import { revisionSchema, validate } from "../http/validate.ts";
import { keyId, keyOf } from "../keys/key-id.ts";
import {
  type ImportPreview,
  type ImportResponse,
  maxTalliesPerRequest,
  type RecordVerdict,
  type TransferFormat,
} from "../shared/transfer.ts";
import { type Entries, readEntries } from "../transfer/entries.ts";
import { checkKeys, InvalidFileError } from "../transfer/entry.ts";
import { exportKeys } from "../transfer/export-keys.ts";
import { importKeys } from "../transfer/import-keys.ts";
import { judgeRecords, RecordRefusedError } from "../transfer/import-records.ts";

const types = { jsonl: "application/x-ndjson", yaml: "application/yaml" } as const;

const formatSchema = z.object({ format: z.enum(["jsonl", "yaml"]) });
const recipeSchema = z.object({ recipe: z.enum(Object.keys(recipeTable) as RecipeKind[]), name: z.string() });
const importSchema = formatSchema.extend({
  text: z.string(),
  firstLine: z.int().positive().default(1),
  withLeased: z.boolean().default(false),
  isPlainOnly: z.boolean().default(false),
  recipes: z.array(recipeSchema).default([]),
});
const tallySchema = recipeSchema.extend({
  storedNames: z.array(z.string()).max(100),
  parts: z.array(z.string()).max(100),
  same: z.int().nonnegative(),
  created: z.int().nonnegative(),
  obstacle: z.object({ cause: z.enum(["different", "name", "revision", "lease"]), key: z.string() }).optional(),
});
const judgeSchema = z.object({
  tallies: z.array(tallySchema).max(maxTalliesPerRequest),
  isPlainOnly: z.boolean().default(false),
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
  { method: "POST", path: "/keys/import-preview", read: preview },
  { method: "POST", path: "/keys/import-records", read: judge },
  { method: "POST", path: "/keys/import", write: apply, findOutcome: repeatWrite },
];

async function preview({ client, body, signal }: RequestContext): Promise<ImportPreview> {
  const { format, text, firstLine, ...options } = validate(importSchema, body);
  const { entries, end } = readChunk(text, format, firstLine);
  const result = await importKeys(client, entries, { ...options, call: { signal } });
  return { ...result, keys: entries.map(({ key }) => keyId(key)), ...(end === undefined ? {} : { end }) };
}

function judge({ client, body, signal }: RequestContext): Promise<RecordVerdict> {
  const { tallies, isPlainOnly } = validate(judgeSchema, body);
  return judgeRecords(client, tallies, { isPlainOnly, call: { signal } });
}

async function apply({ client, body, signal }: RequestContext): Promise<ImportResponse> {
  const { format, text, firstLine, ...options } = validate(importSchema, body);
  const { revision: until } = validate(applySchema, body);
  const { entries } = readChunk(text, format, firstLine);
  try {
    return await importKeys(client, entries, { ...options, until, call: { signal } });
  } catch (error) {
    if (!(error instanceof RecordRefusedError)) throw error;
    throw new ApiError("CONFLICT", `failed to import the file: ${error.message}`);
  }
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
