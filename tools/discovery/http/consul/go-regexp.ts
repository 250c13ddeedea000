// Compiles the regular expressions of filters. They come from any client, so they run on V8's engine that needs linear time, as
// Go's does.
import { setFlagsFromString } from "node:v8";

/** Escapes and classes that Go and JavaScript read differently. */
const foreignSyntax = /^(?:\\[^dDwWsSbBtnrf\W]|\[:|\[\^?\])/;
/** The engine copies a repeated term at most this often, and rejects a higher count. */
const maxCopies = 16;

/** An upper bound of the steps that `pattern` takes for each character of a text. */
export const costOf = (pattern: string): number => pattern.length * (pattern.includes("{") ? maxCopies : 1);

/** @throws SyntaxError if the pattern is invalid, or needs syntax that only Go has. */
export function compileGoRegExp(pattern: string): (text: string) => boolean {
  // The engine has no flag for this, so both sides are converted to lower case.
  const ignoresCase = pattern.startsWith("(?i)");
  let isInClass = false;
  const source = pattern.slice(ignoresCase ? 4 : 0).replace(/\\.|\[:|\[\^?\]|\(\?(?:P?<\w+>)?|./gsu, (token) => {
    if (foreignSyntax.test(token)) throw new SyntaxError(`${token} is not supported`);
    if (token === "[" || token === "]") isInClass = token === "[";
    // The engine copies all captures at every step, and nothing reads them.
    if (!isInClass && token.startsWith("(") && token !== "(?") return "(?:";
    return ignoresCase && !token.startsWith("\\") ? token.toLowerCase() : token;
  });
  // This only makes the flag `l` available.
  setFlagsFromString("--enable-experimental-regexp-engine");
  const expression = new RegExp(source, "l");
  return (text) => expression.test(ignoresCase ? text.toLowerCase() : text);
}
