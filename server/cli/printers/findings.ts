// Findings as people read them: one line each, and below it what to type.
import type { Finding, Level } from "../../diagnostics/index.ts";

/** A sign for each level, so that nothing hangs on colours alone. */
const signs: { readonly [level in Level]: string } = { problem: "✖", warning: "!", note: "·", good: "✔" };
const colours: { readonly [level in Level]: number } = { problem: 31, warning: 33, note: 2, good: 32 };
const adviceColour = 36;

export function findingsText(findings: readonly Finding[], isColoured = false): string {
  const paint = (text: string, colour: number): string => (isColoured ? `\u001b[${colour}m${text}\u001b[0m` : text);
  return findings
    .map(({ level, text, advice }) => {
      const line = `${paint(signs[level], colours[level])} ${printable(text)}\n`;
      return advice === undefined ? line : `${line}    ${paint(printable(advice), adviceColour)}\n`;
    })
    .join("");
}

/** Names and values come from anybody: nothing in them may move the cursor or break a line. */
const printable = (text: string): string =>
  text.replace(
    /[\p{Cc}\p{Cf}\u2028\u2029]/gu,
    (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`,
  );
