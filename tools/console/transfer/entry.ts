// A key of an export file, and the checks that all formats share.

import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import { isObject, type JsonFields, parseLimitedJson } from "../../../lib/text/json-fields.ts";
import { describeDuplicateKey, describeJsonError } from "../../../recipes/for-tools.ts";
import { keyName } from "../keys/key-id.ts";

export interface Entry {
  readonly key: ByteString;
  readonly value: Uint8Array;
  /** True if the key was attached to a lease when it was exported. */
  readonly isLeased: boolean;
}

/** The message is only the cause. It never quotes a value, which may be a secret. */
export class InvalidFileError extends Error {
  override readonly name = "InvalidFileError";
}

/** Runs `read`, and adds `place`, such as "line 3", to its error. */
export function readAt<Result>(place: string, read: () => Result): Result {
  try {
    return read();
  } catch (error) {
    throw error instanceof InvalidFileError ? new InvalidFileError(`${place}: ${error.message}`) : error;
  }
}

/** Returns the error for a problem of a text that starts at `firstLine` of its file. */
export const problemFrom = (firstLine: number, problem: string): InvalidFileError =>
  new InvalidFileError(problem.replace(/^line (\d+)/, (_, line) => `line ${Number(line) + firstLine - 1}`));

export function readJson(text: string, firstLine = 1): unknown {
  let value: unknown;
  try {
    value = parseLimitedJson(text);
  } catch (error) {
    const problem = error instanceof TypeError ? error.message : describeJsonError(text);
    throw problemFrom(firstLine, problem.startsWith("line ") || text.includes("\n") ? problem : `line 1: ${problem}`);
  }
  const duplicate = describeDuplicateKey(text);
  if (duplicate !== undefined) throw problemFrom(firstLine, duplicate);
  return value;
}

/** Returns the fields of an object that has no others than `names`. */
export function knownFields(value: unknown, names: readonly string[]): JsonFields {
  if (!isObject(value)) throw new InvalidFileError(`expected an object with the fields ${names.join(", ")}`);
  const unknown = Object.keys(value).find((name) => !names.includes(name));
  if (unknown === undefined) return value;
  throw new InvalidFileError(`unknown field ${JSON.stringify(unknown.slice(0, 100))}; expected ${names.join(", ")}`);
}

function stringField(fields: JsonFields, name: string): string {
  const text = fields[name];
  if (typeof text === "string") return text;
  throw new InvalidFileError(`"${name}" ${text === undefined ? "is missing" : "is not a string; quote it"}`);
}

export function textField(fields: JsonFields, name: string): Uint8Array {
  const text = stringField(fields, name);
  if (text.isWellFormed()) return Buffer.from(text);
  throw new InvalidFileError(`"${name}" has half of a surrogate pair; encode binary data with base64`);
}

/** Accepts line breaks, as the `base64` program writes them and Go reads them. */
export function base64Field(fields: JsonFields, name: string): Uint8Array {
  const text = stringField(fields, name).replace(/[\r\n]/g, "");
  const bytes = Buffer.from(text, "base64");
  // The decoder skips whatever it does not understand.
  if (bytes.toString("base64") === text) return bytes;
  throw new InvalidFileError(`"${name}" is not valid base64`);
}

/** @throws InvalidFileError if a key is empty or appears twice. */
export function checkKeys(entries: readonly Entry[]): void {
  const keys = new Set<ByteString>();
  for (const { key } of entries) {
    if (key === "") throw new InvalidFileError("an entry has an empty key");
    if (keys.has(key))
      throw new InvalidFileError(`the key "${keyName(key.slice(0, 200))}" appears twice; remove one of the two`);
    keys.add(key);
  }
}
