// The export file format: one JSON line or YAML list item per key. Binary data is stored in `keyBase64` and
// `valueBase64`.

import { formatYaml, parseYaml, visit } from "../../../../recipes/config/yaml.ts";
import { type ByteString, byteStringFrom, bytesOf } from "../../../lib/byte-string.ts";
import { isObject, type JsonFields, parseLimitedJson } from "../../../lib/json-fields.ts";
import { storedValue } from "../../diagnostics/index.ts";
import { ApiError } from "../http/api-error.ts";
import type { TransferFormat } from "../shared/transfer.ts";

export interface Entry {
  readonly key: ByteString;
  readonly value: Uint8Array;
  /** True if the key was attached to a lease when it was exported. */
  readonly isLeased: boolean;
}

export function writeEntry({ key, value, isLeased }: Entry, format: TransferFormat): string {
  const fields = {
    ...written("key", bytesOf(key)),
    ...written("value", value),
    ...(isLeased ? { leased: "yes" } : {}),
  };
  return format === "jsonl" ? `${JSON.stringify(fields)}\n` : formatYaml([fields]);
}

function written(name: string, bytes: Uint8Array): JsonFields {
  const { text, encoding } = storedValue(bytes);
  return { [encoding === "utf-8" ? name : `${name}Base64`]: text };
}

/** Formats the trailer, which lets an import detect a truncated file. */
export const writeEnd = (keys: number, format: TransferFormat): string =>
  format === "jsonl" ? `${JSON.stringify({ end: keys })}\n` : `- end: ${keys}\n`;

const invalidFile = (cause: string): ApiError => new ApiError("INVALID", `invalid import file: ${cause}`);

export interface Entries {
  readonly entries: readonly Entry[];
  /** Key count from the trailer, if present. */
  readonly end: number | undefined;
}

/** Parses a chunk of an import file. The chunk must contain only complete entries. */
export function readEntries(text: string, format: TransferFormat): Entries {
  const all = format === "jsonl" ? readLines(text) : readYaml(text);
  const entries = new Map<ByteString, Entry>();
  let end: number | undefined;
  for (const fields of all) {
    if (fields["end"] !== undefined && Object.keys(fields).length === 1) end = Number(fields["end"]);
    else {
      const entry = toEntry(fields);
      // If a key appears twice, the last entry wins.
      entries.set(entry.key, entry);
    }
  }
  return { entries: [...entries.values()], end };
}

function readLines(text: string): readonly JsonFields[] {
  return text
    .split("\n")
    .filter((line) => line.trim() !== "")
    .map((line) => {
      try {
        return fieldsOf(parseLimitedJson(line));
      } catch (error) {
        if (error instanceof ApiError) throw error;
        if (error instanceof TypeError) throw invalidFile(error.message);
        throw invalidFile(`malformed JSON line: ${line.slice(0, 200)}`);
      }
    });
}

function readYaml(text: string): readonly JsonFields[] {
  // The limit of the request body bounds the size: one entry may hold the largest value. The failsafe schema parses every
  // scalar as a string, so values such as 1.10 are preserved.
  const parsed = parseYaml(text, { schema: "failsafe", maxBytes: Number.POSITIVE_INFINITY });
  if ("problem" in parsed) throw invalidFile(parsed.problem);
  visit(parsed.document, {
    // A few aliases of a large value would exhaust memory.
    Alias() {
      throw invalidFile("YAML aliases (*name) are not supported");
    },
  });
  const list: unknown = parsed.document.toJS();
  if (list === null) return [];
  if (!Array.isArray(list)) throw invalidFile('expected a list of entries with "key" and "value" fields');
  return list.map(fieldsOf);
}

function fieldsOf(value: unknown): JsonFields {
  if (isObject(value)) return value;
  throw invalidFile(`expected an entry with "key" and "value" fields, got ${JSON.stringify(value)?.slice(0, 200)}`);
}

function toEntry(fields: JsonFields): Entry {
  const key = byteStringFrom(readBytes(fields, "key"));
  if (key === "") throw invalidFile("an entry has an empty key");
  return { key, value: readBytes(fields, "value"), isLeased: fields["leased"] !== undefined };
}

function readBytes(fields: JsonFields, name: string): Uint8Array {
  const [text, base64] = [fields[name], fields[`${name}Base64`]];
  if (typeof text === "string") return Buffer.from(text, "utf8");
  if (typeof base64 === "string") return Buffer.from(base64, "base64");
  throw invalidFile(`expected a string field "${name}", got ${JSON.stringify(fields).slice(0, 200)}`);
}
