// Shell quoting for suggested commands, which users copy into a terminal and which may contain untrusted names.

/** Control and invisible characters. Terminals interpret some of them on paste, even inside quotes. */
const invisible = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u;

/** Quotes `text` so that a shell reads it as exactly one literal word. */
export function shellQuote(text: string): string {
  if (/^[\w./:@][\w./:@%+=,#~-]*$/.test(text)) return text;
  if (!invisible.test(text)) return `'${text.replaceAll("'", "'\\''")}'`;
  const parts = [...text].map((char) =>
    /['\\]/.test(char) ? `\\${char}` : invisible.test(char) ? hexEscape(char) : char,
  );
  return `$'${parts.join("")}'`;
}

/** Quotes a positional argument, prefixing `--` if it could be parsed as a flag. It must come after all flags. */
export const shellQuotePositional = (text: string): string => `${text.startsWith("-") ? "-- " : ""}${shellQuote(text)}`;

const hexEscape = (char: string): string =>
  Array.from(new TextEncoder().encode(char), (byte) => `\\x${byte.toString(16).padStart(2, "0")}`).join("");
