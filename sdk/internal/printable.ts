// Makes text from keys, values and names safe to show in a terminal or a log.

/** Control characters, line separators, and the marks that reverse the direction of text. */
const unprintable = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu;

/** Returns `text` on one line, with an escape sequence such as `\x1b` for each character that a terminal would act on. */
export const printable = (text: string): string =>
  text.replace(unprintable, (character) => {
    const code = character.charCodeAt(0);
    return code > 0xff ? `\\u${code.toString(16).padStart(4, "0")}` : `\\x${code.toString(16).padStart(2, "0")}`;
  });
