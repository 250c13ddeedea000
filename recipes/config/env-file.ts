// Parses `.env` files. Node.js, dotenv, Docker Compose and shells read some values differently. Such a value gets a
// problem instead of one of its readings, which is an error only if the schema reads it: other programs share the file.
// A line whose end is uncertain fails the whole file, because it may hide other lines.
import { maxSettings, settingsProblem } from "./document-limits.ts";

/** No message quotes the text, which may contain secrets. */
export interface EnvLine {
  readonly name: string;
  readonly lineNumber: number;
  /** The kind of quotes around the value; empty if it has none. */
  readonly quote: string;
  /** The value without its quotes, and with line breaks for their escape sequences. */
  readonly text: string;
  /** Why `text` may not be what its author meant. */
  readonly problem: string | undefined;
}

const filler = /\s+|#[^\n]*/y;
const assignment = /(export[ \t]+)?(\w[\w.-]*)[ \t]*=([ \t]*)/y;
const restOfLine = /[^\n]*/y;
const furtherAssignment = /\s\w+=/;
const severalVariables = "a shell would read several variables; put each on its own line, or quote the value";
const textAfterQuote = "text follows the closing quote; use the other kind of quotes";

export const literalRemedy = "to keep the value as it is, enclose it in single quotes";

/**
 * Returns the assignments in the order of the file, including those of a name that is set again.
 *
 * @param isExpanded Whether the caller resolves each `$` outside single quotes.
 * @throws TypeError naming a line that cannot be delimited.
 */
export function parseEnvFile(source: string, isExpanded = false): EnvLine[] {
  const text = source.replace(/\r\n?/g, "\n");
  const lines: EnvLine[] = [];
  let [offset, lineNumber] = [0, 1];
  const advance = (end: number): string => {
    const passed = text.slice(offset, end);
    for (let at = passed.indexOf("\n"); at !== -1; at = passed.indexOf("\n", at + 1)) lineNumber++;
    offset = end;
    return passed;
  };
  const take = (pattern: RegExp): RegExpExecArray | null => {
    pattern.lastIndex = offset;
    const match = pattern.exec(text);
    if (match !== null) advance(pattern.lastIndex);
    return match;
  };
  while (offset < text.length) {
    if (take(filler) !== null) continue;
    if (lines.length === maxSettings) throw new TypeError(settingsProblem);
    const start = lineNumber;
    const invalid = (reason: string): TypeError => new TypeError(`line ${start}: ${reason}`);
    const [, exported, name, space = ""] = take(assignment) ?? [];
    if (name === undefined) throw invalid("expected NAME=value; for another format, pass `parse`");
    const quote = /["'`]/.test(text.charAt(offset)) ? text.charAt(offset) : "";
    let value: string;
    let problem: string | undefined;
    if (quote === "") {
      const written = take(restOfLine)![0];
      value = (space + written).replace(/[ \t]#.*/s, "").trim();
      if (exported !== undefined && furtherAssignment.test(value)) throw invalid(severalVariables);
      if (value === "" && /^#\S/.test(written)) problem = "the value would be empty; quote a value that starts with #";
      else if (value.includes("#")) problem = `a comment needs a space before its #; ${literalRemedy}`;
    } else {
      const closing = text.indexOf(quote, offset + 1);
      if (closing === -1) throw invalid("the closing quote is missing");
      value = advance(closing + 1).slice(1, -1);
      const rest = take(restOfLine)![0];
      const reason = describeUncertainEnd(quote, value, rest);
      if (reason !== undefined) throw invalid(reason);
      if (!isBlankOrComment(rest)) problem = textAfterQuote;
      else if (quote === '"' && (isExpanded ? /\\[^nr$]/ : /\\[^nr]/).test(value))
        problem = `only \\n and \\r are escape sequences; ${literalRemedy}`;
      if (quote === '"') value = value.replaceAll("\\n", "\n").replaceAll("\\r", "\r");
    }
    if (quote !== "'") problem ??= describeDollar(value, isExpanded);
    lines.push({ name, lineNumber: start, quote, text: value, problem });
  }
  return lines;
}

const isBlankOrComment = (rest: string): boolean => /^([ \t]+#|[ \t]*$)/.test(rest);

/** Node.js ends a value at the first quote, and Compose at the first that has no backslash. `rest` follows the first. */
function describeUncertainEnd(quote: string, value: string, rest: string): string | undefined {
  // Shells and Node.js agree that 'C:\' is complete.
  if (quote !== '"' && isBlankOrComment(rest)) return undefined;
  const unescaped = `${value}${quote}${rest}`.replace(/\\./gs, "");
  if (!unescaped.includes(quote)) return `the closing quote follows a backslash; ${literalRemedy}`;
  const after = unescaped.slice(unescaped.indexOf(quote) + 1);
  if (isBlankOrComment(after)) return undefined;
  // After a quote that was never closed, the opening quote of a later line looks like this.
  if (value.includes("\n")) return textAfterQuote;
  return furtherAssignment.test(after) ? severalVariables : undefined;
}

function describeDollar(value: string, isExpanded: boolean): string | undefined {
  if (value.includes("$(")) return `commands are not run; ${literalRemedy}`;
  // As in Compose, the flags make U+017F and U+212A letters of a name.
  if (isExpanded || !/\$[${a-z_]/iu.test(value)) return undefined;
  return `Compose would expand the $, and Node.js would not; pass \`expand: true\`, or, ${literalRemedy}`;
}
