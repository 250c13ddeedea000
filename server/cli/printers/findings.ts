// Formats findings for a terminal: one line per finding, followed by its suggested command.
import type { Finding, Level } from "../../diagnostics/index.ts";

/** A symbol for each level, so that the output does not depend on color. */
const signs: { readonly [level in Level]: string } = { problem: "✖", warning: "!", note: "·", good: "✔" };
const colors: { readonly [level in Level]: number } = { problem: 31, warning: 33, note: 2, good: 32 };
const adviceColor = 36;

export function findingsText(findings: readonly Finding[], isColored = false): string {
  const paint = (text: string, color: number): string => (isColored ? `\u001b[${color}m${text}\u001b[0m` : text);
  return findings
    .map(({ level, text, advice }) => {
      const line = `${paint(signs[level], colors[level])} ${printable(text)}\n`;
      return advice === undefined ? line : `${line}    ${paint(printable(advice), adviceColor)}\n`;
    })
    .join("");
}

/** Escapes control characters: key names and values are untrusted and must not move the cursor or break the line. */
const printable = (text: string): string =>
  text.replace(
    /[\p{Cc}\p{Cf}\u2028\u2029]/gu,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
