// Parses lease and member IDs, which are hexadecimal on the command line and in all output.
import { badArguments } from "./command-error.ts";

/** Parses a signed 64-bit lease ID. `label` is the prefix of the error message. */
export const parseLeaseId = (text: string, label: string): bigint => parseHex(text, label, "Int");

/** Parses an unsigned 64-bit member ID. `label` is the prefix of the error message. */
export const parseMemberId = (text: string, label: string): bigint => parseHex(text, label, "Uint");

function parseHex(text: string, label: string, type: "Int" | "Uint"): bigint {
  const fault = (why: string) =>
    badArguments(`${label} (strconv.Parse${type}: parsing "${text}": ${why}), expecting ID in Hex`);
  const [, sign, digits] = /^([+-])?([0-9a-fA-F]+)$/.exec(text) ?? [];
  if (digits === undefined || (type === "Uint" && sign !== undefined)) throw fault("invalid syntax");
  const value = BigInt(`0x${digits}`) * (sign === "-" ? -1n : 1n);
  if (BigInt[`as${type}N`](64, value) !== value) throw fault("value out of range");
  return value;
}
