// The syntax of the durations, sizes and lists in options, flags and variables. White space around a value has no meaning.

const unitMs: { readonly [unit: string]: number } = {
  ns: 1e-6,
  us: 1e-3,
  µs: 1e-3,
  μs: 1e-3,
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
};

const durationPart = /(\d+(?:\.\d*)?|\.\d+)(ns|us|µs|μs|ms|s|m|h|d)/gy;

/** Parses a duration such as `1h30m`, `1.5s`, `-5m`, `7d` or `0` into milliseconds. It is Go's syntax, and days. */
export function parseDurationMs(text: string): number | undefined {
  const signed = text.trim();
  const body = signed.replace(/^[+-]/, "");
  if (body === "0") return 0;
  let [totalMs, length] = [0, 0];
  for (const [part, amount, unit] of body.matchAll(durationPart)) {
    totalMs += Number(amount) * unitMs[unit!]!;
    length += part.length;
  }
  if (length === 0 || length < body.length) return undefined;
  return signed.startsWith("-") ? -totalMs : totalMs;
}

/** Parses a size such as `1048576`, `500kB` or `1.5GiB` into bytes. `kB` is 1,000 bytes, and `KiB` is 1,024. */
export function parseSizeBytes(text: string): number | undefined {
  const [, amount, prefix = "", binary] = /^(\d+(?:\.\d+)?) ?(?:([kmgt])(i)?)?b?$/i.exec(text.trim()) ?? [];
  const power = prefix === "" ? 0 : "kmgt".indexOf(prefix.toLowerCase()) + 1;
  // Without a unit, a fraction is a mistake: `1.024` may be a thousand and twenty-four.
  if (power === 0 && amount?.includes(".")) return undefined;
  const bytes = Math.ceil(Number(amount) * (binary === undefined ? 1000 : 1024) ** power);
  return Number.isSafeInteger(bytes) ? bytes : undefined;
}

/** Splits a comma-separated list, such as one of endpoints, and drops its empty items. */
export const splitList = (text: string): string[] => text.split(",").flatMap((item) => item.trim() || []);

/** Returns the value of a variable without the carriage return that a file with CRLF leaves; `undefined` if it is empty. */
export const variableText = (text: string | undefined): string | undefined => text?.replace(/\r$/, "") || undefined;

/** Describes a line end that a variable or flag has kept from the file that set it. */
export const describeStrayLineEnd = (text: string): string | undefined =>
  text.endsWith("\r") ? "it ends with a carriage return; save the file that sets it with LF line ends" : undefined;
