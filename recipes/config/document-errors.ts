// Explains why a text is not a configuration document. A description has a line and a reason, and never quotes the
// text, which may contain secrets. That rules out the messages of the parsers.

export const lineAt = (text: string, offset: number): number => text.slice(0, offset).split(/\r\n?|\n/).length;

/** A string, a literal, the start of a comment, or any other character. */
const jsonToken = /"[^"\\\n]*(?:\\.[^"\\\n]*)*"|-?\d[\d.eE+-]*|true|false|null|\/[/*]|\S/g;

/** Describes the first error in a text that `JSON.parse` rejects. */
export function describeJsonError(text: string): string {
  const reported = reportedOffset(text);
  let previous = { token: "", index: 0 };
  for (const { 0: token, index } of text.matchAll(jsonToken)) {
    if (reported !== undefined && index > reported) break;
    const at = (reason: string, offset = index): string => `line ${lineAt(text, offset)}: ${reason}`;
    if (token === "//" || token === "/*" || token === "#") return at("JSON has no comments; remove them, or use YAML");
    if (previous.token === "," && /^[}\]]$/.test(token)) return at("JSON allows no trailing comma", previous.index);
    if (/^[:,]$/.test(previous.token) && /^[:,}\]]$/.test(token)) return at("a value is missing");
    if (/^[^\d{}[\]:,]$/.test(token)) return at("a name or string is not enclosed in double quotes");
    previous = { token, index };
  }
  const reason = "invalid JSON; check the commas, brackets and escapes";
  return reported === undefined ? reason : `line ${lineAt(text, reported)}: ${reason}`;
}

/** V8 reports an offset for most errors, but not for an unexpected token. */
function reportedOffset(text: string): number | undefined {
  try {
    JSON.parse(text);
    return undefined;
  } catch (error) {
    const { message } = error as Error;
    if (message.startsWith("Unexpected end")) return text.trimEnd().length;
    const offset = / JSON at position (\d+)/.exec(message)?.[1];
    return offset === undefined ? undefined : Number(offset);
  }
}

/** Describes the first key that an object of valid JSON has twice. `JSON.parse` keeps only its last value. */
export function describeDuplicateKey(text: string): string | undefined {
  const openObjects: Set<string>[] = [];
  let previous = "";
  for (const { 0: token, index } of text.matchAll(jsonToken)) {
    if (token === "{") openObjects.push(new Set());
    if (token === "}") openObjects.pop();
    if (token === ":") {
      const [keys, key] = [openObjects.at(-1)!, JSON.parse(previous) as string];
      if (keys.has(key)) return `line ${lineAt(text, index)}: ${yamlReasons["DUPLICATE_KEY"]}`;
      keys.add(key);
    }
    previous = token;
  }
  return undefined;
}

/** Returns the number of the first line that is not blank or a comment, if that line has the form `NAME=`. */
function firstAssignmentLine(text: string): number | undefined {
  const lines = text.split(/\r\n?|\n/);
  const first = lines.findIndex((line) => !/^\s*(#|$)/.test(line));
  return /^\s*(export\s+)?\d*[A-Za-z_][\w.-]*\s*=/.test(lines[first] ?? "") ? first + 1 : undefined;
}

/** Whether a text starts like a `.env` file. No document may start like that. */
export const isEnvFile = (text: string): boolean => firstAssignmentLine(text) !== undefined;

export function describeEnvFile(text: string): string | undefined {
  const line = firstAssignmentLine(text);
  return line === undefined
    ? undefined
    : `line ${line}: NAME=value, as in a .env file, is not supported; write NAME: "value"`;
}

const yamlReasons: { readonly [code: string]: string } = {
  BAD_ALIAS: "invalid alias; quote a value that starts with *",
  DUPLICATE_KEY: "duplicate key; remove one of the two",
  MULTIPLE_DOCS: "a second document starts here; remove it",
  TAB_AS_INDENT: "YAML is indented with spaces, not tabs",
  TAG_RESOLVE_FAILED: "unknown tag; quote a value that starts with !",
  BLOCK_AS_IMPLICIT_KEY: "unexpected mapping; check the indentation, and quote a value that contains a colon",
  MISSING_CHAR: "a colon, comma, quote or bracket is missing",
};

/** Describes an error of the `yaml` package by its code, such as `BAD_INDENT`. */
export const describeYamlError = (text: string, offset: number, code: string): string =>
  `line ${lineAt(text, offset)}: ${yamlReasons[code] ?? `invalid YAML (${code.toLowerCase().replaceAll("_", " ")})`}`;

/** A node of the `yaml` package. */
interface YamlScalar {
  readonly type?: string;
  readonly source?: string;
  readonly anchor?: string;
  readonly range?: readonly number[] | null;
}

/** Describes a scalar of valid YAML that has lost its text to an anchor or a comment, or that is a comment of JSON. */
export function describeYamlMistake(text: string, scalar: YamlScalar, isInBraces: boolean): string | undefined {
  const { type, source = "", anchor, range } = scalar;
  if (type !== "PLAIN") return undefined;
  const offset = range?.[0] ?? 0;
  const at = (reason: string): string => `line ${lineAt(text, offset)}: ${reason}`;
  if (isInBraces && /(^|\s)\/[/*]/.test(source)) return at("JSON has no comments; remove them, or quote the text");
  if (source !== "") return undefined;
  const emptyValue = (start: string): string =>
    at(`the value would be read as null; quote a value that starts with ${start}, or write null`);
  if (anchor !== undefined) return emptyValue("&");
  return /^#\S/.test(text.slice(offset, offset + 2)) ? emptyValue("#") : undefined;
}
