// Converts values to and from editor text. Binary values are edited as hex.
import type { StoredValue } from "../../../shared/keys.ts";
import { toBytes } from "../../ui/value-view.tsx";

export function toEditable({ text, encoding }: StoredValue): string {
  if (encoding === "utf-8") return text.replace(/\r\n?/g, "\n");
  const bytes = Array.from(toBytes(text, encoding), (byte) => byte.toString(16).padStart(2, "0"));
  return bytes
    .map((byte, index) => byte + (index % 16 === 15 ? "\n" : " "))
    .join("")
    .trim();
}

/** Returns `undefined` if the value is binary and `typed` is not valid hex. */
export function fromEditable(typed: string, base: StoredValue): Pick<StoredValue, "text" | "encoding"> | undefined {
  if (base.encoding === "utf-8") {
    // A textarea normalizes line endings to LF, so restore CRLF if the original value used it.
    return { text: hasWindowsLines(base) ? typed.replace(/\n/g, "\r\n") : typed, encoding: "utf-8" };
  }
  const digits = typed.replace(/\s+/g, "");
  if (digits.length % 2 !== 0 || /[^\da-f]/i.test(digits)) return undefined;
  const bytes = (digits.match(/../g) ?? []).map((pair) => String.fromCharCode(Number.parseInt(pair, 16)));
  return { text: btoa(bytes.join("")), encoding: "base64" };
}

export const hasWindowsLines = ({ text }: StoredValue): boolean =>
  text.includes("\r\n") && !/(?:^|[^\r])\n|\r(?!\n)/.test(text);

/** Reports whether the value has mixed or CR-only line endings, which saving would normalize. */
export const losesLineEnds = (value: StoredValue): boolean =>
  value.encoding === "utf-8" && value.text.includes("\r") && !hasWindowsLines(value);
