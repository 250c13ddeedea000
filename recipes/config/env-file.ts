// Parses `.env` files. dotenv, Docker Compose and shells read some lines differently, and dotenv and Node.js skip a line
// that they cannot read. Such a line is rejected here, because any reading of it could be the wrong one.
import { lineAt } from "./document-errors.ts";

const filler = /(?:\s+|#.*)*/y;
const assignment = /(?:export[ \t]+)?([A-Za-z_][\w.-]*)[ \t]*=([ \t]*)("[^"]*"|'[^']*'|`[^`]*`|.*)/y;
const lineEnd = /(?:[ \t]+#.*|[ \t]*)$/my;

/** @throws TypeError naming the line. The message never quotes the text, which may contain secrets. */
export function parseEnvFile(source: string): { readonly [name: string]: string } {
  const text = source.replace(/\r\n?/g, "\n");
  const variables = new Map<string, string>();
  let offset = 0;
  const take = (pattern: RegExp): RegExpExecArray | null => {
    pattern.lastIndex = offset;
    const match = pattern.exec(text);
    offset += match?.[0].length ?? 0;
    return match;
  };
  for (take(filler); offset < text.length; take(filler)) {
    const start = offset;
    const invalid = (reason: string): TypeError => new TypeError(`line ${lineAt(text, start)}: ${reason}`);
    const [line = "", name, space = "", written = ""] = take(assignment) ?? [];
    if (name === undefined) throw invalid("expected NAME=value; for another format, pass `parse`");
    if (take(lineEnd) === null) throw invalid("text follows the closing quote; use the other kind of quotes");
    if (variables.has(name)) throw invalid("duplicate name; remove one of the two");
    const isQuoted = /^(["'`]).*\1$/s.test(written);
    const value = isQuoted ? written.slice(1, -1) : (space + written).replace(/[ \t]#.*/, "").trim();
    if (value === "" && /^#\S/.test(written))
      throw invalid("the value would be empty; quote a value that starts with #");
    if (!isQuoted && /^export\s/.test(line) && /\s\w+=/.test(value))
      throw invalid("a shell would read several variables; put each on its own line, or quote the value");
    const ambiguity = describeAmbiguity(isQuoted ? written[0]! : "", value);
    if (ambiguity !== undefined) throw invalid(ambiguity);
    variables.set(name, written.startsWith('"') ? value.replaceAll("\\n", "\n").replaceAll("\\r", "\r") : value);
  }
  return Object.fromEntries(variables);
}

function describeAmbiguity(quote: string, value: string): string | undefined {
  const remedy = "to keep the value as it is, enclose it in single quotes";
  if (quote === "'") return undefined;
  if (/\$[{(A-Za-z_]/.test(value)) return `variables are not expanded; ${remedy}`;
  if (quote === '"' && /\\[^nr]|\\$/.test(value)) return `only \\n and \\r are escape sequences; ${remedy}`;
  if (quote !== "") return undefined;
  if (/^["'`]/.test(value)) return "the closing quote is missing";
  return value.includes("#") ? `a comment needs a space before its #; ${remedy}` : undefined;
}
