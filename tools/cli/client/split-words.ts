// Splits an input line of `txn` or `watch -i` at whitespace. Double quotes support Go's escape sequences; single quotes
// support none. As in etcdctl, only a quote at the start of a word is special, so `{"port":80}` stays as it is.

import { fromBytes } from "../../../lib/text/lossless-utf8.ts";
import { invalidInput } from "./command-error.ts";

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
      throw invalidInput(
        `failed to parse a request: it exceeds the limit of ${maxWords} words; quote a value with spaces`,
      );
    at = end;
  }
  return words;
}

function readWord(line: string, start: number): { readonly text: string; readonly end: number } {
  if (line[start] === '"') return readQuoted(line, start);
  if (line[start] === "'") {
    const end = line.indexOf("'", start + 1);
    if (end < 0) throw invalidInput("unclosed quote in a request");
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
 * Parses the Go string literal at `start`. Returns its value and the index after the closing quote.
 *
 * @throws CommandError
 */
export function readQuoted(line: string, start: number): { readonly text: string; readonly end: number } {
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
    if (!escaped) throw invalidInput("invalid escape in a request");
    bytes.push(escaped);
    at += found[0].length;
  }
  throw invalidInput("unclosed quote in a request");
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
