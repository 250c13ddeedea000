// Commands that people copy into a terminal, with names in them that anybody may have chosen.

/** Signs that nobody sees. A terminal acts on some of them when they are pasted, whatever quotes stand around them. */
const unseen = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/u;

/** A text as a shell takes it for one word, and for nothing else. */
export function shellWord(text: string): string {
  if (/^[\w./:@][\w./:@%+=,#~-]*$/.test(text)) return text;
  if (!unseen.test(text)) return `'${text.replaceAll("'", "'\\''")}'`;
  const parts = [...text].map((sign) => (/['\\]/.test(sign) ? `\\${sign}` : unseen.test(sign) ? inBytes(sign) : sign));
  return `$'${parts.join("")}'`;
}

/** The same for a name that a command is about: it must not be taken for a flag. Comes last. */
export const shellArgument = (text: string): string => `${text.startsWith("-") ? "-- " : ""}${shellWord(text)}`;

const inBytes = (sign: string): string =>
  Array.from(new TextEncoder().encode(sign), (byte) => `\\x${byte.toString(16).padStart(2, "0")}`).join("");
