// The configuration source for a file, or for a directory with one file for each setting.
import { stat } from "node:fs/promises";
import { InvalidArgumentError } from "../../sdk/index.ts";
import { checkOptions, checkType } from "../../sdk/internal/options.ts";
import {
  type ConfigSource,
  type ConfigSourceOptions,
  type ConfigSourceState,
  stateOfVariables,
  staticSource,
} from "./config-sources.ts";
import { describeExcess, isTree } from "./config-tree.ts";
import { hasOnlyComments, parseSourceDocument } from "./config-value.ts";
import { type Assignment, type Assignments, checkInexactNames } from "./config-variables.ts";
import { isEnvFile } from "./document-errors.ts";
import { parseEnvFile } from "./env-file.ts";
import { readDirectory, readOneVersion, readText } from "./mounted-files.ts";

/**
 * A source that reads a file or a directory, at startup and on {@link Config.reload}.
 *
 * - A file has JSON, YAML, or `NAME=value` lines as in `.env`. One that is blank or has only comments is an empty source;
 *   see {@link ConfigSourceOptions.required}.
 * - A directory has one file for each setting, as Docker and Kubernetes mount secrets. Names that start with a dot are
 *   ignored, and so are the line break and the blank lines after a value of one line.
 *
 * The names and values of a `.env` file or a directory are converted like those of {@link envSource}. Only those that the
 * schema reads must be valid, but a line without a clear end is always an error. If a name is set twice, the last line wins.
 *
 * @throws {InvalidArgumentError} Both `optional` and `required` are set, or an option is invalid.
 */
export function fileSource(
  path: string,
  options: ConfigSourceOptions & {
    /** If `true`, the file may be missing or empty. Default: `false`; a missing file is an error. */
    readonly optional?: boolean | undefined;
    /** Parses the file's content into an object, for example a TOML parser. */
    readonly parse?: ((text: string) => unknown) | undefined;
    /** In a `.env` file or a directory, only names with this prefix are read, and it is removed. Default: none. */
    readonly prefix?: string | undefined;
    /**
     * What a blank file in a directory means, and a blank value such as `HOST=""` in a `.env` file: a value if `true`, and
     * unset if `false`. Default: neither; it is an error. A bare `HOST=` is always unset.
     */
    readonly allowBlank?: boolean | undefined;
    /**
     * What to do with a name in a `.env` file or a directory that differs from a setting only in its separators, as
     * `DB_HOST` does from `DB__HOST`. `accept` reads it as that setting, and `ignore` skips it. Default: it is an error,
     * unless this source or a later one has the exact name too.
     */
    readonly inexactNames?: "accept" | "ignore" | undefined;
    /**
     * If `true`, a `.env` file can refer to the environment, or else to its earlier lines, as in Docker Compose: `$NAME`,
     * `${NAME}`, `${NAME:-default}`, `${NAME:+replacement}` and `${NAME:?message}`, also without the colon. `$$` is a dollar
     * sign, and single quotes keep a value as it is. A name that is not set and has no default is an error, and so is
     * `$(command)`. A file can have 1,000 references, in values of up to 65,536 characters before and after the expansion.
     * Default: `false`; a `$` that Compose would expand is an error.
     */
    readonly expand?: boolean | undefined;
  } = {},
): ConfigSource {
  const names = ["optional", "parse", "prefix", "allowBlank", "inexactNames", "expand", "required"];
  checkOptions(options, names, "fileSource");
  const { optional, parse, prefix = "", allowBlank, inexactNames, expand = false } = options;
  checkType(prefix, "string", "prefix");
  checkType(allowBlank ?? false, "boolean", "allowBlank");
  checkType(expand, "boolean", "expand");
  checkInexactNames(inexactNames);
  if (optional && options.required) {
    throw new InvalidArgumentError("invalid fileSource options: expected either `optional` or `required`");
  }
  const stateOf = (entries: readonly Entry[]): ConfigSourceState =>
    stateOfVariables(assignmentsOf(entries, allowBlank), { prefix, inexactNames, isFromFile: true });
  const read = async (): Promise<ConfigSourceState> => {
    const stats = await stat(path).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== "ENOENT") throw error;
      if (!optional) throw new Error(`${error.message}; create it, or pass \`optional: true\``, { cause: error });
    });
    if (stats === undefined) return emptyState;
    if (stats.isDirectory() && parse === undefined) {
      if (expand) throw new TypeError(expandProblem);
      const entries = await readDirectory(path, prefix);
      const skipped = entries.filter(({ isInjected }) => isInjected).map(({ name }) => JSON.stringify(name));
      const warning =
        skipped.length === 0 ? undefined : `ignoring ${skipped.join(", ")} in ${path}: only files are read`;
      return { ...stateOf(entries), warning };
    }
    const text = await readText(path);
    if (text.trim() === "") return emptyState;
    if (parse === undefined && isEnvFile(text)) return stateOf(await readEnvFile(text, expand));
    if (prefix !== "" && !hasOnlyComments(text))
      throw new TypeError("`prefix` requires NAME=value lines or a directory");
    if (expand && !hasOnlyComments(text)) throw new TypeError(expandProblem);
    return { ...emptyState, ...(parse === undefined ? await parseSourceDocument(text) : parseWith(parse, text)) };
  };
  const remedy = { required: options.required ?? !optional, fillHint: "write a setting into the file" };
  return staticSource(`file ${path}`, remedy, () => readOneVersion(path, read));
}

const emptyState: ConfigSourceState = { tree: {}, problems: [], revision: 0n };
const expandProblem = "`expand` requires a file with NAME=value lines";
const blankProblem =
  "the value is blank; give it one, or pass `allowBlank: true` to use it or `allowBlank: false` to skip it";

/** A line of a `.env` file, or a file of a directory. */
interface Entry extends Assignment {
  readonly name: string;
  readonly lineNumber?: number;
}

/** Returns the last line of each name, unless that is a bare `NAME=`. */
async function readEnvFile(text: string, isExpanded: boolean): Promise<readonly Entry[]> {
  const written = parseEnvFile(text, isExpanded);
  const used = new Set<string>();
  const lines = isExpanded
    ? (await import("./env-expansion.ts")).expandLines(written, process.env, (name) => used.add(name))
    : written;
  const last = new Map<string, Entry>();
  for (const [index, line] of lines.entries()) {
    const isBare = line.quote === "" && written[index]!.text === "" && line.problem === undefined;
    if (isBare) last.delete(line.name);
    else last.set(line.name, { ...line, isReferenced: used.has(line.name) });
  }
  return [...last.values()];
}

/** A secret that failed to be written looks like one that is empty on purpose, so only the program can choose. */
function assignmentsOf(entries: readonly Entry[], allowBlank: boolean | undefined): Assignments {
  const assignments = new Map<string, Assignment>();
  for (const entry of entries) {
    const { name, text, problem, lineNumber } = entry;
    const isBlank = problem === undefined && text.trim() === "";
    if (isBlank && allowBlank === false) continue;
    const reason = isBlank && allowBlank === undefined ? blankProblem : problem;
    const place = lineNumber === undefined ? "" : `line ${lineNumber}: `;
    assignments.set(name, { ...entry, problem: reason && place + reason });
  }
  return assignments;
}

function parseWith(parse: (text: string) => unknown, text: string): Pick<ConfigSourceState, "tree"> {
  let parsed: unknown;
  try {
    parsed = parse(text);
  } catch (error) {
    // Some parsers reject a text without a value. They are asked first, because `#` may be data in their format.
    if (hasOnlyComments(text)) return { tree: {} };
    // The errors of most parsers quote the text, which may contain secrets, so only the name and the line are kept.
    const { name = "an error", line } = (error ?? {}) as { name?: string; line?: unknown };
    throw new TypeError(`\`parse\` threw ${name}${typeof line === "number" ? ` in line ${line}` : ""}`);
  }
  if (!isTree(parsed) && hasOnlyComments(text)) return { tree: {} };
  if (!isTree(parsed)) throw new TypeError("expected an object from `parse`");
  const excess = describeExcess(parsed);
  if (excess !== undefined) throw new TypeError(excess);
  return { tree: parsed };
}
