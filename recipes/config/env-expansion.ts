// Expands the references in the values of a `.env` file.
//
// dotenv-expand evaluates them, but it gets a placeholder for each value. It would otherwise expand what it has inserted
// again, which corrupts a password with a `$`, and never ends for some values. It also decrypts values that look
// encrypted, and reads a name that is not set as an empty text.
import { expand } from "dotenv-expand";
import { maxExpandedLength, maxReferences } from "./document-limits.ts";
import { type EnvLine, literalRemedy } from "./env-file.ts";

type Value = Pick<EnvLine, "text" | "problem">;
type Environment = { readonly [name: string]: string | undefined };

/** A dollar sign that is escaped, starts a reference or stands alone; a brace; or a backslash. */
const token = /\$?\\\$|\$\$|\$([A-Za-z_]\w*)|\$\{([A-Za-z_]\w*)(\}|:?[-+?])|\$\{?|[{}\\]/g;
/** A text file has no NUL, so no value can contain a placeholder. */
const placeholder = /\0(\d+)\0/g;

const failure = (problem: string): Value => ({ text: "", problem });
const malformed = failure(`expected a reference such as \${NAME} or \${NAME:-default}; ${literalRemedy}`);
const tooLong = failure(`a value with references exceeds the limit of ${maxExpandedLength} characters`);

/**
 * Returns the lines with their references replaced. As in Compose and dotenv-expand, a name means a variable of
 * `environment`, or else an earlier line.
 *
 * @param onUse Called with the name of each line that a later one refers to.
 * @throws TypeError if the file has too many references.
 */
export function expandLines(
  lines: readonly EnvLine[],
  environment: Environment,
  onUse?: (name: string) => void,
): EnvLine[] {
  const earlier = new Map<string, Value>();
  let references = 0;
  const lookUp = (name: string): Value | undefined => {
    if (++references > maxReferences) throw new TypeError(`it has more than ${maxReferences} references to variables`);
    if (earlier.has(name)) onUse?.(name);
    const text = Object.hasOwn(environment, name) ? environment[name] : undefined;
    return text === undefined ? earlier.get(name) : { text, problem: undefined };
  };
  return lines.map((line) => {
    const isTemplate = line.problem === undefined && line.quote !== "'" && line.text.includes("$");
    const { text, problem } = isTemplate ? expandValue(line, lookUp) : line;
    earlier.set(line.name, { text, problem: problem && `it refers to the invalid line ${line.lineNumber}` });
    return { ...line, text, problem };
  });
}

function expandValue(line: EnvLine, lookUp: (name: string) => Value | undefined): Value {
  if (line.text.length > maxExpandedLength) return tooLong;
  const hidden: Value[] = [];
  const hide = (value: Value): string => `\0${hidden.push(value) - 1}\0`;
  const literal = (text: string): string => hide({ text, problem: undefined });
  const processEnv: Record<string, string> = {};
  let [depth, isMalformed] = [0, false];
  const template = line.text.replace(token, (written, bare?: string, braced?: string, operator = "}") => {
    const name = bare ?? braced;
    if (name === undefined) {
      if (written === "}" && depth > 0) {
        depth--;
        return written;
      }
      // Compose and dotenv-expand disagree on a brace in a default, and on `\$` after a `$` or outside double quotes.
      isMalformed ||=
        written === "${" ||
        written === "$\\$" ||
        (written === "{" && depth > 0) ||
        (written === "\\$" && line.quote !== '"');
      return literal(written.at(-1)!);
    }
    // The library treats some names specially.
    const alias = `V${hidden.length}`;
    // The name may be a part of a password, so the message omits it.
    const unset = hide(failure(`it refers to a variable that has no value; set that earlier, or, ${literalRemedy}`));
    const value = lookUp(name);
    if (value !== undefined) processEnv[alias] = value.text === "" && value.problem === undefined ? "" : hide(value);
    if (operator === "}") return `\${${alias}-${unset}}`;
    depth++;
    return `\${${alias}${operator.endsWith("?") ? operator.replace("?", `-${unset}`) : operator}`;
  });
  if (isMalformed || depth > 0) return malformed;
  const { parsed } = expand({ parsed: { value: template }, processEnv, exec: false });
  const parts = parsed!
    ["value"]!.split(placeholder)
    .map((part, index): Value => (index % 2 === 0 ? { text: part, problem: undefined } : hidden[Number(part)]!));
  const failed = parts.find(({ problem }) => problem !== undefined);
  if (failed !== undefined) return failed;
  if (parts.reduce((length, { text }) => length + text.length, 0) > maxExpandedLength) return tooLong;
  return { text: parts.map(({ text }) => text).join(""), problem: undefined };
}
