// Parses the input of `txn`: comparisons such as `mod("key") > "0"`, and get, put and del requests in command-line
// syntax.

import type { wire } from "../../../sdk/for-recipes.ts";
import { delFlags, readDelete } from "../commands/del.ts";
import { getFlags, readGet } from "../commands/get.ts";
import { putFlags, readPut } from "../commands/put.ts";
import { CommandError, invalidInput } from "./command-error.ts";
import { FlagValues, isInt64 } from "./flag-values.ts";
import { parseCommandArguments } from "./parse-command.ts";
import { toBytes } from "./raw-text.ts";
import { readQuoted, splitWords } from "./split-words.ts";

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
  const malformed = (): CommandError => invalidInput(`malformed comparison: ${line}`);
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
  if (!pattern.test(text)) throw invalidInput(`invalid txn compare request: ${line}`);
  const value = BigInt(isHex ? `0x${text}` : text);
  if (!isInt64(value)) throw invalidInput(`invalid txn compare request: ${line}`);
  return { $case: target, value };
}

/** Parses one get, put or del request. @throws CommandError */
export async function parseOperation(line: string): Promise<wire.RequestOp> {
  const [word, ...rest] = splitWords(line);
  if (word !== "get" && word !== "put" && word !== "del") throw invalidInput(`invalid txn request: ${line}`);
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
    throw invalidInput(`invalid txn request: ${line.trim().split(/\s/, 2).join(" ")} (${error.message})`);
  }
}
