// API routes for exporting and importing keys.
import { ApiError } from "../http/api-error.ts";
import type { Route, Visit } from "../http/routes.ts";
import { keyOf } from "../keys/key-id.ts";
import type { ImportAnswer, TransferFormat } from "../shared/transfer.ts";
import { readEntries } from "../transfer/entries.ts";
import { exportKeys } from "../transfer/export-keys.ts";
import { importKeys } from "../transfer/import-keys.ts";

const types = { jsonl: "application/x-ndjson", yaml: "application/yaml" } as const;

export const transferRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/keys/export",
    async file({ client, query, signal }) {
      const format = formatOf(query.get("format"));
      const folder = keyOf(query.get("folder") ?? "", "folder");
      return {
        name: `${folder.replace(/^\/|\/$/g, "").slice(0, 100) || "keys"}.${format}`,
        type: types[format],
        chunks: exportKeys(client, folder, format, signal),
      };
    },
  },
  { method: "POST", path: "/keys/import-preview", answer: (visit) => bringIn(visit, false) },
  { method: "POST", path: "/keys/import", change: (visit) => bringIn(visit, true) },
];

async function bringIn({ client, body, signal }: Visit, isReal: boolean): Promise<ImportAnswer> {
  const { format, text, withLeased, revision } = (body ?? {}) as { readonly [field: string]: unknown };
  if (typeof text !== "string") throw new ApiError("INVALID", "text: expected entries of a file");
  if (isReal && !Number.isSafeInteger(revision)) throw new ApiError("INVALID", "revision: expected a whole number");
  const { entries, end } = readEntries(text, formatOf(format));
  const until = isReal ? { until: revision as number } : {};
  const answer = await importKeys(client, entries, { withLeased: withLeased === true, ...until, signal });
  return { ...answer, ...(end === undefined ? {} : { end }) };
}

function formatOf(value: unknown): TransferFormat {
  if (value === "jsonl" || value === "yaml") return value;
  throw new ApiError("INVALID", "format: expected jsonl or yaml");
}
