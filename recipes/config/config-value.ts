// Lossless parsing of configuration values: a string is converted only if no information is lost.

/** Matches digit runs that may exceed double precision, and exponents that may overflow. */
const suspicious = /\d{16}|\d[eE]/;
const stringOrNumber = /"(?:[^"\\]+|\\.)*"|-?\d[\d.eE+-]*/g;

/**
 * Parses JSON. Integers that a `number` cannot represent exactly, and numbers that overflow, are kept as strings, so
 * that a schema can convert them (`z.coerce.bigint()`) or reject them.
 */
export function parseJson(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (!suspicious.test(text)) return value;
  return JSON.parse(text.replace(stringOrNumber, (token) => (isKept(token) ? token : `"${token}"`)));
}

function isKept(token: string): boolean {
  if (token.startsWith('"')) return true;
  const value = Number(token);
  return Number.isFinite(value) && (!/^-?\d+$/.test(token) || BigInt(token) === BigInt(value));
}

/**
 * Parses `text` as JSON, or returns it unchanged if that fails. `8080` is a number and `"8080"` is a string. Numbers
 * that do not round-trip stay strings: `1.10` may be a version, `007` a name and `1e5` part of a hash.
 */
export function parseValue(text: string): unknown {
  let value: unknown;
  try {
    value = parseJson(text);
  } catch {
    // Not JSON: treat it as a plain string.
    return text;
  }
  const isNumber = /^\s*-?\d/.test(text);
  return isNumber && String(value) !== text.trim() ? text : value;
}
