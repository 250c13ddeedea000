import { language } from "./language.ts";

export const count = (value: number | string): string =>
  new Intl.NumberFormat(language.value).format(typeof value === "string" ? BigInt(value) : value);

const sizes = ["B", "KiB", "MiB", "GiB", "TiB"] as const;

/** Formats a size, such as `1.5 MiB`. */
export function bytes(value: number): string {
  const power = value < 1 ? 0 : Math.min(sizes.length - 1, Math.floor(Math.log2(value) / 10));
  const scaled = value / 2 ** (10 * power);
  const digits = power > 0 && scaled < 10 ? 1 : 0;
  return `${new Intl.NumberFormat(language.value, { maximumFractionDigits: digits }).format(scaled)} ${sizes[power]}`;
}

export const percent = (share: number): string =>
  new Intl.NumberFormat(language.value, { style: "percent", maximumFractionDigits: 0 }).format(share);
