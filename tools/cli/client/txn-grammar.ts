// Parses the input of `txn`: comparisons such as `mod("key") > "0"`, and get, put and del requests in command-line
// syntax.

import type { wire } from "../../../sdk/internal.ts";
import { fromBytes } from "../../../server/lib/lossless-utf8.ts";
import { delFlags, readDelete } from "../commands/del.ts";
import { getFlags, readGet } from "../commands/get.ts";
import { putFlags, readPut } from "../commands/put.ts";
import { CommandError, exitStatus } from "./command-error.ts";
import { FlagValues, isInt64 } from "./flag-values.ts";
import { parseCommandArguments } from "./parse-command.ts";
import { toBytes } from "./raw-text.ts";

const targets: { readonly [word: string]: "version" | "createRevision" | "modRevision" | "value" | "lease" } = {
  ver: "version",
  version: "version",
  c: "createRevision",
  create: "createRevision",
  m: "modRevision",
  mod: "modRevision",
  val: "value",
  value: "value",
  lease: "lease",
};
const targetNumbers = { version: 0, createRevision: 1, modRevision: 2, value: 3, lease: 4 } as const;
const results = { "=": 0, ">": 1, "<": 2, "!=": 3 } as const;

/** Parses `target("key") operator "value"`. Lease IDs are hexadecimal. @throws CommandError */
export function parseCompare(line: string): wire.Compare {
  const malformed = (): CommandError => invalid(`malformed comparison: ${line}`);
  const start = /^\s*([A-Za-z]+)\s*\(\s*(?=")/.exec(line);
  const target = targets[start?.[1] ?? ""];
  if (start === null || target === undefined) throw malformed();
  const key = readQuoted(line, start[0].length);
  const middle = /^\s*\)\s*(!=|=|<|>)\s*(?=")/.exec(line.slice(key.end));
  if (middle === null) throw malformed();
  const value = readQuoted(line, key.end + middle[0].length);
  if (line.slice(value.end).trim() !== "") throw malformed();
  return {
    result: results[middle[1] as keyof typeof results],
    target: targetNumbers[target],
    key: toBytes(key.text),
    rangeEnd: new Uint8Array(0),
    targetUnion: unionOf(target, value.text, line),
  };
}

function unionOf(
  target: keyof typeof targetNumbers,
  text: string,
  line: string,
): NonNullable<wire.Compare["targetUnion"]> {
  if (target === "value") return { $case: "value", value: toBytes(text) };
  const isHex = target === "lease";
  const pattern = isHex ? /^[0-9a-fA-F]+$/ : /^[+-]?\d+$/;
  if (!pattern.test(text)) throw invalid(`invalid txn compare request: ${line}`);
  const value = BigInt(isHex ? `0x${text}` : text);
  if (!isInt64(value)) throw invalid(`invalid txn compare request: ${line}`);
  return { $case: target, value };
}

/** Parses one get, put or del request. @throws CommandError */
export async function parseOperation(line: string): Promise<wire.RequestOp> {
  const [word, ...rest] = splitWords(line);
  if (word !== "get" && word !== "put" && word !== "del") throw invalid(`invalid txn request: ${line}`);
  try {
    const flags = { get: getFlags, put: putFlags, del: delFlags }[word];
    const { given, args } = parseCommandArguments(rest, flags, []);
    const values = new FlagValues(flags, given, {}, []);
    if (word === "get") return { request: { $case: "requestRange", value: readGet(args, values) } };
    if (word === "put") return { request: { $case: "requestPut", value: await readPut(args, values, undefined) } };
    return { request: { $case: "requestDeleteRange", value: readDelete(args, values) } };
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    // The rest of the line may be a secret.
    throw invalid(`invalid txn request: ${line.trim().split(/\s/, 2).join(" ")} (${error.message})`);
  }
}

// Splits an input line of `txn` or `watch -i` at whitespace. Double quotes support Go's escape sequences; single quotes
// support none. As in etcdctl, only a quote at the start of a word is special, so `{"port":80}` stays as it is.

export const invalid = (message: string): CommandError => new CommandError(message, exitStatus.invalidInput);

/**
 * Whether the line ends inside a double-quoted string, which then continues on the next line.
 *
 * @param isComparison In a comparison, a quote also opens a string in the middle of a word.
 */
export function isOpen(line: string, isComparison: boolean): boolean {
  if (!line.includes('"')) return false;
  let quote = "";
  for (let at = 0, isInWord = false; at < line.length; at++) {
    const letter = line[at]!;
    if (quote === '"' && letter === "\\") at += 1;
    else if (quote !== "") quote = letter === quote ? "" : quote;
    else if (letter === '"' || letter === "'") quote = isInWord ? "" : letter;
    else isInWord = !isComparison && !separator.test(letter);
  }
  return quote === '"';
}

/** Go's `\s`, which excludes the spaces outside ASCII. */
const separator = /[\t\n\f\r ]/;

/** Far more than the arguments of any request. Parsing them takes long. */
const maxWords = 1000;

/** @throws CommandError for an unclosed quote, an invalid escape sequence, or too many words. */
export function splitWords(line: string): string[] {
  const words: string[] = [];
  for (let at = 0; at < line.length;) {
    if (separator.test(line[at]!)) {
      at += 1;
      continue;
    }
    const { text, end } = readWord(line, at);
    if (words.push(text) > maxWords)
      throw invalid(`failed to parse a request: it exceeds the limit of ${maxWords} words; quote a value with spaces`);
    at = end;
  }
  return words;
}

function readWord(line: string, start: number): { readonly text: string; readonly end: number } {
  if (line[start] === '"') return readQuoted(line, start);
  if (line[start] === "'") {
    const end = line.indexOf("'", start + 1);
    if (end < 0) throw invalid("unclosed quote in a request");
    return { text: line.slice(start + 1, end), end: end + 1 };
  }
  const [text = ""] = line.slice(start).split(separator, 1);
  return { text, end: start + text.length };
}

const simpleEscapes: { readonly [letter: string]: string } = {
  a: "\x07",
  b: "\b",
  f: "\f",
  n: "\n",
  r: "\r",
  t: "\t",
  v: "\v",
  "\\": "\\",
  "'": "'",
  '"': '"',
};

/**
 * Parses the Go string literal at `start`. Returns its value and the index after the closing quote. @throws
 * CommandError
 */
function readQuoted(line: string, start: number): { readonly text: string; readonly end: number } {
  const bytes: Buffer[] = [];
  for (let at = start + 1; at < line.length;) {
    const letter = line[at]!;
    if (letter === '"') return { text: fromBytes(Buffer.concat(bytes)), end: at + 1 };
    if (letter !== "\\") {
      const [run] = /^[^"\\]+/.exec(line.slice(at))!;
      bytes.push(Buffer.from(run));
      at += run.length;
      continue;
    }
    const found = /^\\(?:x([0-9a-fA-F]{2})|([0-7]{3})|u([0-9a-fA-F]{4})|U([0-9a-fA-F]{8})|(.))/s.exec(line.slice(at));
    const escaped = found && escapedBytes(found);
    if (!escaped) throw invalid("invalid escape in a request");
    bytes.push(escaped);
    at += found[0].length;
  }
  throw invalid("unclosed quote in a request");
}

/** Returns undefined for an invalid escape sequence. */
function escapedBytes([, hex, octal, short, long, single]: RegExpExecArray): Buffer | undefined {
  if (hex !== undefined) return Buffer.from([Number.parseInt(hex, 16)]);
  if (octal !== undefined && Number.parseInt(octal, 8) < 256) return Buffer.from([Number.parseInt(octal, 8)]);
  const code = short ?? long;
  if (code !== undefined) {
    const point = Number.parseInt(code, 16);
    if (point <= 0x10ffff && (point < 0xd800 || point > 0xdfff)) return Buffer.from(String.fromCodePoint(point));
  }
  const known = single === undefined ? undefined : simpleEscapes[single];
  return known === undefined ? undefined : Buffer.from(known);
}
