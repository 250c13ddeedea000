// Go's syntax of quoted strings, hex bytes, JSON, sizes and durations, as needed to match etcd, etcdctl and Consul.
import { asBuffer } from "../bytes/byte-string.ts";
import { fromBytes } from "./lossless-utf8.ts";

const shortEscapes: { readonly [character: string]: string } = {
  "\x07": "\\a",
  "\b": "\\b",
  "\f": "\\f",
  "\n": "\\n",
  "\r": "\\r",
  "\t": "\\t",
  "\v": "\\v",
  "\\": "\\\\",
  '"': '\\"',
};

const printable = /^[\p{L}\p{M}\p{N}\p{P}\p{S} ]$/u;

/** Equivalent of Go's `%q`: escapes non-printable characters, and writes invalid UTF-8 bytes as `\xff`. */
export function goQuote(content: Uint8Array | string): string {
  const bytes = typeof content === "string" ? Buffer.from(content) : content;
  return `"${Array.from(fromBytes(asBuffer(bytes)), escaped).join("")}"`;
}

function escaped(character: string): string {
  const short = shortEscapes[character];
  if (short !== undefined) return short;
  if (printable.test(character)) return character;
  const code = character.codePointAt(0)!;
  // A lone surrogate stands for a byte that is not valid UTF-8.
  if (code >= 0xdc80 && code <= 0xdcff) return `\\x${hexByte(code - 0xdc00)}`;
  if (code < 0x20 || code === 0x7f) return `\\x${hexByte(code)}`;
  return code < 0x10000 ? `\\u${code.toString(16).padStart(4, "0")}` : `\\U${code.toString(16).padStart(8, "0")}`;
}

const hexByte = (byte: number): string => byte.toString(16).padStart(2, "0");

/** Formats "ab" as `\x61\x62`. */
export const hexBytes = (bytes: Uint8Array): string => [...bytes].map((byte) => `\\x${hexByte(byte)}`).join("");

/** A value that {@link goJson} can encode. Object fields are written in insertion order. */
export type GoJson =
  | string
  | number
  | bigint
  | boolean
  | null
  | Uint8Array
  | readonly GoJson[]
  | { readonly [name: string]: GoJson | undefined };

/** Encodes like Go's `encoding/json`: exact 64-bit integers, base64 for bytes, and `<`, `>` and `&` escaped. */
export function goJson(value: GoJson): string {
  if (value === null || typeof value === "number" || typeof value === "bigint" || typeof value === "boolean") {
    return String(value);
  }
  if (typeof value === "string") return goJsonText(value);
  if (value instanceof Uint8Array) return `"${Buffer.from(value).toString("base64")}"`;
  if (Array.isArray(value)) return `[${value.map(goJson).join(",")}]`;
  const fields = Object.entries(value as { readonly [name: string]: GoJson | undefined })
    .filter((field): field is [string, GoJson] => field[1] !== undefined)
    .map(([name, field]) => `${goJsonText(name)}:${goJson(field)}`);
  return `{${fields.join(",")}}`;
}

const goJsonText = (text: string): string =>
  JSON.stringify(text).replace(
    /[<>&\u2028\u2029]/g,
    (found) => `\\u${found.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );

const sizeUnits = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];

/** Formats a size in SI units, with one decimal below 10: `25 kB`, `1.5 MB`. */
export function goSize(bytes: number): string {
  if (bytes < 10) return `${bytes} B`;
  let exponent = 0;
  while (exponent < sizeUnits.length - 1 && bytes >= 1000 ** (exponent + 1)) exponent += 1;
  const value = Math.floor((bytes / 1000 ** exponent) * 10 + 0.5) / 10;
  // Go rounds ties to even, whereas `toFixed` rounds them up.
  const whole = value % 2 === 0.5 ? Math.floor(value) : Math.round(value);
  return `${value < 10 ? value.toFixed(1) : whole} ${sizeUnits[exponent]}`;
}

/** Formats like Go's `Duration.String`: `1.234567ms`, `902.586µs`, `5.001s`, `1m0.5s`. */
export function goDuration(nanoseconds: number): string {
  if (nanoseconds < 1000) return nanoseconds === 0 ? "0s" : `${nanoseconds}ns`;
  if (nanoseconds < 1e6) return `${trimmed(nanoseconds / 1e3, 3)}µs`;
  if (nanoseconds < 1e9) return `${trimmed(nanoseconds / 1e6, 6)}ms`;
  const minutes = Math.floor(nanoseconds / 60e9);
  const seconds = `${trimmed((nanoseconds - minutes * 60e9) / 1e9, 9)}s`;
  if (minutes === 0) return seconds;
  return minutes < 60 ? `${minutes}m${seconds}` : `${Math.floor(minutes / 60)}h${minutes % 60}m${seconds}`;
}

const trimmed = (value: number, digits: number): string => value.toFixed(digits).replace(/\.?0+$/, "");

/** Formats a lease ID as 16 hexadecimal digits, like etcdctl. */
export const leaseId = (id: bigint): string =>
  id < 0n ? `-${(-id).toString(16).padStart(15, "0")}` : id.toString(16).padStart(16, "0");
