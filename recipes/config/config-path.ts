// The text form of a path, which every option, command and message uses: names are separated by dots, and a name that
// has a dot or another special character is a JSON string, as in `limits."a.example.com"`.

export type Path = readonly string[];

/** In a pattern, an unquoted `*` stands for any name. */
export const anyName = Symbol.for("quorate.config.anyName");
export type Pattern = readonly (string | typeof anyName)[];

/** Names that are printed without quotes. A leading dash would start a flag on a command line. */
const plainName = /^(?!-)[\p{L}\p{N}_$@/:+-]+$/u;
/** A name and its separator. Brackets, apostrophes and backslashes are the syntax of other tools, so they need quotes. */
const segment = /("(?:[^"\\]|\\.)*"|[^."'\\[\]]+)(\.|$)/gy;

/** Output escapes the control characters that JSON allows, in a form that could not be parsed again. */
const quote = (name: string): string =>
  JSON.stringify(name).replace(/\p{Cc}/gu, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`);

/** The inverse of {@link parsePath}. */
export const pathText = (path: Path): string =>
  path.map((name) => (plainName.test(name) ? name : quote(name))).join(".");

/** Returns `undefined` if `text` is malformed. */
export function parsePattern(text: string): Pattern | undefined {
  const names: Pattern[number][] = [];
  for (const [, token = "", separator] of text.matchAll(segment)) {
    try {
      names.push(token === "*" ? anyName : token.startsWith('"') ? (JSON.parse(token) as string) : token);
    } catch {
      // The quoted name has an invalid escape.
      return undefined;
    }
    if (separator === "") return names;
  }
  return undefined;
}

/** Returns `undefined` if `text` is malformed or has a wildcard. */
export function parsePath(text: string): Path | undefined {
  const pattern = parsePattern(text);
  return pattern?.every((name) => name !== anyName) ? (pattern as Path) : undefined;
}

/** Never fails, because other processes have stored these patterns, and one that is dropped would unmask a secret. */
export const parseStoredPattern = (text: string): Pattern =>
  parsePattern(text) ?? text.split(".").map((name) => (name === "*" ? anyName : name));

/** Returns a path that stands for `pattern` in a comparison with other patterns. */
export const patternAsPath = (pattern: string): Path =>
  parseStoredPattern(pattern).map((name) => (name === anyName ? "*" : name));

export const pathSyntax =
  'expected names separated by dots, with special characters in double quotes, as in servers.0 or limits."a.example.com"';
