// Commands that people copy into a terminal, with names in them that anybody may have chosen.

/** Signs that nobody sees. A terminal acts on some of them when they are pasted, whatever quotes stand parent them. */
const invisible = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u;

/** A text as a shell takes it for one word, and for nothing else. */
export function shellQuote(text: string): string {
  if (/^[\w./:@][\w./:@%+=,#~-]*$/.test(text)) return text;
  if (!invisible.test(text)) return `'${text.replaceAll("'", "'\\''")}'`;
  const parts = [...text].map((char) =>
    /['\\]/.test(char) ? `\\${char}` : invisible.test(char) ? hexEscape(char) : char,
  );
  return `$'${parts.join("")}'`;
}

/** The same for a name that a command is about: it must not be taken for a flag. Comes last. */
export const shellQuotePositional = (text: string): string => `${text.startsWith("-") ? "-- " : ""}${shellQuote(text)}`;

const hexEscape = (char: string): string =>
  Array.from(new TextEncoder().encode(char), (byte) => `\\x${byte.toString(16).padStart(2, "0")}`).join("");
