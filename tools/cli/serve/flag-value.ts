// Parses flag values. The syntax is Go's, for compatibility with existing etcd scripts and configuration files.

import { type HostPort, parseHostPort } from "../../../lib/net/host-port.ts";
import { parseDurationMs, parseSizeBytes, splitList } from "../../../lib/text/value-syntax.ts";
import type { Flag, FlagType } from "../flag.ts";

const trueTexts = ["1", "t", "T", "TRUE", "true", "True"];
const falseTexts = ["0", "f", "F", "FALSE", "false", "False"];

export function parseBoolean(text: string): boolean | undefined {
  if (trueTexts.includes(text.trim())) return true;
  return falseTexts.includes(text.trim()) ? false : undefined;
}

/** As in Go, `0x`, `0o`, `0b` or a leading zero selects the base, and underscores may separate digits. */
export function parseInteger(text: string): number | undefined {
  const [, sign, digits] = /^([+-]?)(\d(?:_?[\da-z])*)$/i.exec(text.trim()) ?? [];
  const literal = digits?.replaceAll("_", "").replace(/^0(?=\d)/, "0o") ?? "";
  const value = /^(\d+|0[box].+)$/i.test(literal) ? Number(literal) : Number.NaN;
  if (!Number.isSafeInteger(value)) return undefined;
  return sign === "-" ? -value : value;
}

/** etcd's flags take a size as an integer, which may be negative. */
export const parseSize = (text: string): number | undefined => parseInteger(text) ?? parseSizeBytes(text);

interface Reading {
  readonly parse: (text: string) => unknown;
  readonly expected: string;
  readonly example: string;
}

const readings: { readonly [T in FlagType]: Reading } = {
  string: { parse: (text) => text, expected: "a string", example: "..." },
  boolean: { parse: parseBoolean, expected: "true or false", example: "true" },
  integer: { parse: parseInteger, expected: "an integer", example: "100" },
  size: { parse: parseSize, expected: "a size such as 1048576, 500MB or 8GiB", example: "8GiB" },
  duration: { parse: parseDurationMs, expected: "a duration such as 500ms, 1m30s or 7d", example: "5s" },
  urls: { parse: splitList, expected: "comma-separated URLs", example: "http://127.0.0.1:2379" },
  list: { parse: splitList, expected: "a comma-separated list", example: "a,b" },
};

/** Returns the expected form and an example if `text` is invalid for the flag, and `undefined` if it is valid. */
export function faultOf(flag: Flag, text: string): { readonly expected: string; readonly example: string } | undefined {
  const { choices } = flag;
  if (choices !== undefined && !choices.includes(text)) {
    const shown = choices.filter((choice) => choice !== "");
    return { expected: `one of ${shown.join(", ")}`, example: flag.default === "" ? (shown[0] ?? "") : flag.default };
  }
  const { parse, expected, example } = readings[flag.type];
  if (parse(text) !== undefined) return undefined;
  return flag.invalidHint ?? { expected, example: flag.default === "" ? example : flag.default };
}

/** Whether `text`, which must be valid for the flag, equals the flag's default after parsing. */
export function isDefault(flag: Flag, text: string): boolean {
  const { parse } = readings[flag.type];
  return JSON.stringify(parse(text)) === JSON.stringify(parse(flag.default));
}

/** Like {@link parseHostPort}, but accepts a final slash. Without `defaultPort`, an empty host means every interface. */
export function readHostPort(text: string, defaultPort?: number): HostPort | undefined {
  const address = parseHostPort(text.replace(/\/$/, ""), defaultPort);
  return address?.host === "" && defaultPort === undefined ? { ...address, host: "::" } : address;
}
