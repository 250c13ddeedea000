// Reads and checks a whole import file, in any of the formats.

import { fieldsOf, isObject } from "../../../lib/text/json-fields.ts";
import type { TransferFormat } from "../shared/transfer.ts";
import { readEntries, writeEnd } from "./entries.ts";
import { checkKeys, type Entry, InvalidFileError, readJson } from "./entry.ts";
import { type ForeignEntries, readConsulEntries, readEtcdctlEntries } from "./foreign-entries.ts";

export const importFormats = ["jsonl", "yaml", "consul", "etcdctl"] as const;

/** The entries are held in memory, so that nothing is written before all are known to be valid. */
export const maxImportBytes = 256 * 1024 * 1024;
const chunkLength = 256 * 1024;

export interface ImportFileOptions {
  /** Default: the only format that the content can have. */
  readonly format: (typeof importFormats)[number] | undefined;
  /** Whether a file of our own formats may lack the trailer. */
  readonly isEndOptional: boolean;
  /** Receives the fraction of the text that has been read. */
  readonly onProgress?: (fraction: number) => void;
}

/** @throws InvalidFileError */
export function readImportFile(text: string, options: ImportFileOptions): ForeignEntries {
  const file = readFormat(text, options);
  checkKeys(file.entries);
  return file;
}

function readFormat(text: string, options: ImportFileOptions): ForeignEntries {
  const { format } = options;
  const start = text.trimStart();
  // A failed command leaves such a file behind its `>`.
  if (start === "") throw new InvalidFileError("it is empty");
  if (format === "consul") return readConsulEntries(readJson(text));
  if (format === "jsonl" || format === "yaml") return readOwn(text, format, options);
  if (format === "etcdctl" || /^\{\s*"(header|kvs|count)"/.test(start)) return readEtcdctlEntries(readJson(text));
  if (!start.startsWith("[")) return readOwn(text, start.startsWith("{") ? "jsonl" : "yaml", options);
  const list = readJson(text) as readonly unknown[];
  const hasFlags = (item: unknown): boolean => "flags" in fieldsOf(item) || "Flags" in fieldsOf(item);
  if (list.length === 0 || list.some(hasFlags) || !list.every(isObject)) return readConsulEntries(list);
  // Text can be valid base64.
  throw new InvalidFileError(
    "its values may be base64 or text; pass --format=consul for base64, or --format=yaml for text",
  );
}

function readOwn(text: string, format: TransferFormat, options: ImportFileOptions): ForeignEntries {
  const boundary = format === "yaml" ? "\n- " : "\n";
  const entries: Entry[] = [];
  let end: number | undefined;
  for (let [at, line] = [0, 1]; at < text.length;) {
    // The first chunks are small, so that a file of another kind is refused at once.
    const chunk = text.slice(at, text.indexOf(boundary, at + Math.min(at + 1024, chunkLength)) + 1 || text.length);
    const read = readEntries(chunk, format, line);
    for (const entry of read.entries) entries.push(entry);
    if (read.end !== undefined) end = (end ?? 0) + read.end;
    at += chunk.length;
    line += chunk.split("\n").length - 1;
    options.onProgress?.(at / text.length);
  }
  const trailer = `\`${writeEnd(entries.length, format).trim()}\``;
  if (end === undefined && !options.isEndOptional)
    throw new InvalidFileError(
      `it has no "end" entry, so it may be truncated; if it is complete, append the line ${trailer}, or pass --without-end`,
    );
  if (end !== undefined && end !== entries.length)
    throw new InvalidFileError(
      `it has ${entries.length} keys, but its "end" entry says ${end}; if you have edited it, write ${trailer}`,
    );
  return { entries };
}
