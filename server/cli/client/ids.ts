// Parses lease and member IDs, which are hexadecimal on the command line and in all output.
import { badArguments } from "./command-error.ts";

const hex = /^[+-]?[0-9a-fA-F]+$/;

/** Parses a signed 64-bit lease ID. `label` is the prefix of the error message. */
export function parseLeaseId(text: string, label: string): bigint {
  const fault = (why: string) =>
    badArguments(`${label} (strconv.ParseInt: parsing "${text}": ${why}), expecting ID in Hex`);
  if (!hex.test(text)) throw fault("invalid syntax");
  const value = fromHex(text);
  if (value >= 2n ** 63n || value < -(2n ** 63n)) throw fault("value out of range");
  return value;
}

/** Parses an unsigned 64-bit member ID. `label` is the prefix of the error message. */
export function parseMemberId(text: string, label: string): bigint {
  const fault = (why: string) =>
    badArguments(`${label} (strconv.ParseUint: parsing "${text}": ${why}), expecting ID in Hex`);
  if (!/^[0-9a-fA-F]+$/.test(text)) throw fault("invalid syntax");
  const value = fromHex(text);
  if (value >= 2n ** 64n) throw fault("value out of range");
  return value;
}

function fromHex(text: string): bigint {
  const value = BigInt(`0x${text.replace(/^[+-]/, "")}`);
  return text.startsWith("-") ? -value : value;
}
