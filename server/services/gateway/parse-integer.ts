// Parses JSON numbers as exact integers. `JSON.parse` would round values above 2^53, such as lease IDs.

const ranges = {
  int32: [-(2n ** 31n), 2n ** 31n - 1n],
  uint32: [0n, 2n ** 32n - 1n],
  int64: [-(2n ** 63n), 2n ** 63n - 1n],
  uint64: [0n, 2n ** 64n - 1n],
} as const;

const number = /^(-?)(0|[1-9][0-9]*)(?:\.([0-9]+))?(?:[eE]([+-]?[0-9]+))?$/;
/** The number of digits in the largest uint64. */
const maxDigits = 20;

/** Parses integers such as `12`, `1e1` and `10.0`. Returns undefined for `1.5`, `0x10` and out-of-range values. */
export function parseInteger(text: string, type: keyof typeof ranges): bigint | undefined {
  const match = number.exec(text);
  if (match === null) return undefined;
  const [, sign = "", whole = "", fraction = "", exponent = "0"] = match;
  const digits = (whole + fraction).replace(/^0+/, "");
  const power = Number(exponent) - fraction.length;
  const significant = digits.replace(/0+$/, "");
  const zeros = digits.length - significant.length + power;
  if (significant === "") return 0n;
  if (zeros < 0 || significant.length + zeros > maxDigits) return undefined;
  const value = BigInt(`${sign}${significant}${"0".repeat(zeros)}`);
  const [min, max] = ranges[type];
  return value >= min && value <= max ? value : undefined;
}
