// The export file format: one JSON line or YAML list item per key. Binary data is stored in `keyBase64` and
// `valueBase64`.

import { byteStringFrom, bytesOf } from "../../../lib/bytes/byte-string.ts";
import { isObject, type JsonFields } from "../../../lib/text/json-fields.ts";
import { describeYamlMistake, formatYaml, isSeq, lineAt, parseYaml, visit } from "../../../recipes/for-tools.ts";
import { storedValue } from "../../diagnostics/index.ts";
import type { TransferFormat } from "../shared/transfer.ts";
import {
  base64Field,
  type Entry,
  InvalidFileError,
  knownFields,
  problemFrom,
  readAt,
  readJson,
  textField,
} from "./entry.ts";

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

export interface Entries {
  readonly entries: readonly Entry[];
  /** Key count from the trailer, if present. */
  readonly end: number | undefined;
}

/** An entry or the trailer, and the line where it starts. */
interface Item {
  readonly line: number;
  readonly value: unknown;
}

/**
 * Parses a chunk of an import file. The chunk must contain only complete entries. The caller runs `checkKeys`.
 *
 * @param firstLine The line of the file at which the chunk starts.
 * @throws InvalidFileError
 */
export function readEntries(text: string, format: TransferFormat, firstLine = 1): Entries {
  const entries: Entry[] = [];
  let end: number | undefined;
  for (const { line, value } of format === "jsonl" ? readLines(text, firstLine) : readYaml(text, firstLine)) {
    readAt(`line ${line}`, () => {
      // Files that were joined have several trailers.
      if (isObject(value) && "end" in value) end = (end ?? 0) + toCount(value);
      else entries.push(toEntry(value));
    });
  }
  return { entries, end };
}

function* readLines(text: string, firstLine: number): Generator<Item> {
  for (const [index, json] of text.split("\n").entries()) {
    const line = firstLine + index;
    if (json.trim() !== "") yield { line, value: readJson(json, line) };
  }
}

/** The parser needs many times the memory of its text. */
const maxYamlChunkBytes = 16 * 1024 * 1024;

const notAList = 'expected a list of entries with "key" and "value" fields';

/** Refuses most other text, such as a log, by the starts of its lines. The parser would need seconds for each megabyte. */
function checkIsList(text: string, firstLine: number): void {
  let listIndent: number | undefined;
  // Blank lines, comments, directives and the markers of a document can be anywhere.
  for (const { 1: indent, index } of text.matchAll(/(?<=^|[\r\n])(?!%|---|\.\.\.)( *)[^\s#]/g)) {
    const start = text.slice(index + indent!.length, index + indent!.length + 1000);
    if (listIndent === undefined && /^\[\s*[{\]#]/.test(start)) return;
    listIndent ??= indent!.length;
    if (indent!.length > listIndent || /^-(\s|$)/.test(start)) continue;
    throw problemFrom(firstLine, `line ${lineAt(text, index)}: ${notAList}`);
  }
}

function* readYaml(text: string, firstLine: number): Generator<Item> {
  checkIsList(text, firstLine);
  // The failsafe schema parses every scalar as a string, so values such as 1.10 are preserved.
  const parsed = parseYaml(text, { schema: "failsafe", maxBytes: maxYamlChunkBytes });
  if ("problem" in parsed) throw problemFrom(firstLine, parsed.problem);
  const { document } = parsed;
  visit(document, {
    // A few aliases of a large value would exhaust memory.
    Alias() {
      throw new InvalidFileError("YAML aliases (*name) are not supported");
    },
    Scalar(role, scalar) {
      const mistake = role === "value" ? describeYamlMistake(text, scalar, false) : undefined;
      if (mistake !== undefined) throw problemFrom(firstLine, mistake);
    },
  });
  if (!isSeq(document.contents)) {
    if (!document.toJS()) return;
    throw new InvalidFileError(notAList);
  }
  let [line, countedTo] = [firstLine, 0];
  for (const item of document.contents.items) {
    for (; countedTo < item.range[0]; countedTo++) if (text[countedTo] === "\n") line++;
    yield { line, value: item.toJSON() };
  }
}

function toCount(trailer: JsonFields): number {
  const count = String(knownFields(trailer, ["end"])["end"]);
  if (/^\d+$/.test(count)) return Number(count);
  throw new InvalidFileError('"end" is not a number of keys');
}

function toEntry(value: unknown): Entry {
  if (isObject(value) && ("flags" in value || "header" in value))
    throw new InvalidFileError("it is an export of Consul or etcdctl; use `quorate import` without --format");
  const fields = knownFields(value, ["key", "value", "keyBase64", "valueBase64", "leased"]);
  const { leased } = fields;
  if (leased !== undefined && leased !== "yes") throw new InvalidFileError('"leased" is not "yes"; remove it');
  return {
    key: byteStringFrom(readBytes(fields, "key")),
    value: readBytes(fields, "value"),
    isLeased: leased === "yes",
  };
}

function readBytes(fields: JsonFields, name: string): Uint8Array {
  const encoded = `${name}Base64`;
  if (!(encoded in fields)) return textField(fields, name);
  if (name in fields) throw new InvalidFileError(`both "${name}" and "${encoded}" are set; remove one of the two`);
  return base64Field(fields, encoded);
}
