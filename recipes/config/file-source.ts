// The configuration source for a file, or for a directory with one file for each setting.
import { createReadStream } from "node:fs";
import { readdir, realpath, stat } from "node:fs/promises";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { InvalidArgumentError } from "../../sdk/index.ts";
import { checkOptions, checkType } from "../../sdk/internal/options.ts";
import { decodeFile } from "../../sdk/internal/text.ts";
import { reasonOf } from "../errors.ts";
import {
  type ConfigSource,
  type ConfigSourceOptions,
  type ConfigSourceState,
  stateOfVariables,
  staticSource,
} from "./config-sources.ts";
import { exceedsDepth, isTree } from "./config-tree.ts";
import { hasOnlyComments, parseSourceDocument } from "./config-value.ts";
import { isEnvFile } from "./document-errors.ts";
import { depthProblem, maxDocumentDepth } from "./document-limits.ts";
import { parseEnvFile } from "./env-file.ts";

/**
 * A source that reads a file or a directory, at startup and on {@link Config.reload}.
 *
 * - A file has JSON, YAML, or `NAME=value` lines as in `.env`. One that is blank or has only comments is an empty source;
 *   see {@link ConfigSourceOptions.required}.
 * - A directory has one file for each setting, as Docker and Kubernetes mount secrets. Names that start with a dot are
 *   ignored, and so is the line break that ends a value of one line.
 *
 * The names and values of a `.env` file or a directory are converted like those of {@link envSource}.
 *
 * @throws {InvalidArgumentError} Both `optional` and `required` are set.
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
  } = {},
): ConfigSource {
  checkOptions(options, ["optional", "parse", "prefix", "required"], "fileSource");
  const { optional, parse, prefix = "" } = options;
  checkType(prefix, "string", "prefix");
  if (optional && options.required) {
    throw new InvalidArgumentError("invalid fileSource options: expected either `optional` or `required`");
  }
  const remedy = { required: options.required ?? !optional, fillHint: "write a setting into the file" };
  return staticSource(`file ${path}`, remedy, async () => {
    const stats = await stat(path).catch((error: NodeJS.ErrnoException) => {
      if (error.code !== "ENOENT") throw error;
      if (!optional) throw new Error(`${error.message}; create it, or pass \`optional: true\``, { cause: error });
    });
    if (stats === undefined) return emptyState;
    if (stats.isDirectory() && parse === undefined) return readDirectory(path, prefix);
    const text = await readText(path);
    if (text.trim() === "") return emptyState;
    if (parse === undefined && isEnvFile(text))
      return stateOfVariables(parseEnvFile(text), { prefix, isFromFile: true });
    if (prefix !== "" && !hasOnlyComments(text))
      throw new TypeError("`prefix` requires NAME=value lines or a directory");
    return { ...emptyState, ...(parse === undefined ? await parseSourceDocument(text) : parseWith(parse, text)) };
  });
}

const emptyState: ConfigSourceState = { tree: {}, problems: [], revision: 0n };

/** The largest value that a cluster can be set to accept. */
const maxFileBytes = 32 * 1024 * 1024;
const maxDirectoryFiles = 10_000;

async function readText(path: string, maxBytes = maxFileBytes): Promise<string> {
  const bytes = await buffer(createReadStream(path, { end: Math.max(maxBytes, 0) }));
  if (bytes.length > maxBytes) throw new TypeError(`the source exceeds the limit of ${maxFileBytes} bytes`);
  return decodeFile(bytes);
}

async function readDirectory(path: string, prefix: string): Promise<ConfigSourceState> {
  // Kubernetes updates a volume by replacing the link `..data`. Following it once reads all files from one version.
  const dir = (await readdir(path)).includes("..data") ? await realpath(join(path, "..data")) : path;
  const names = (await readdir(dir)).filter((name) => !name.startsWith(".") && name.startsWith(prefix));
  if (names.length > maxDirectoryFiles)
    throw new TypeError(`the source exceeds the limit of ${maxDirectoryFiles} files`);
  const [variables, skipped] = [new Map<string, string>(), [] as string[]];
  let remainingBytes = maxFileBytes;
  for (const name of names) {
    const stats = await stat(join(dir, name));
    if (!stats.isFile()) {
      skipped.push(JSON.stringify(name));
      continue;
    }
    const text = await readText(join(dir, name), remainingBytes).catch((cause: unknown) => {
      throw new TypeError(`failed to read ${JSON.stringify(name)}: ${reasonOf(cause)}`, { cause });
    });
    remainingBytes -= stats.size;
    variables.set(name, text.replace(/^([^\r\n]*)\r?\n$/, "$1"));
  }
  const warning = skipped.length === 0 ? undefined : `ignoring ${skipped.join(", ")} in ${path}: only files are read`;
  return { ...stateOfVariables(Object.fromEntries(variables), { prefix, isFromFile: true }), warning };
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
  if (exceedsDepth(parsed, maxDocumentDepth)) throw new TypeError(depthProblem);
  return { tree: parsed };
}
