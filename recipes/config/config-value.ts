// Lossless parsing of configuration values: a string is converted only if no information is lost.
import { reasonOf } from "../errors.ts";
import { ConfigError } from "./config-error.ts";
import { type ConfigTree, isTree, type Path, pathId, valueAt, withValueAt } from "./config-tree.ts";

/**
 * The source text of values that were parsed to something other than a string, by `pathId`. Text does not say whether
 * `483920` is a number or a password, so the schema decides.
 */
export interface SourceTexts {
  readonly [pathId: string]: string;
}

export interface ParsedDocument {
  readonly tree: ConfigTree;
  readonly texts: SourceTexts;
}

/** Matches digit runs that may exceed double precision, and exponents that may overflow. */
const suspicious = /\d{16}|\d[eE]/;
const stringOrNumber = /"(?:[^"\\]+|\\.)*"|-?\d[\d.eE+-]*/g;

/**
 * Parses JSON. Integers that a `number` cannot represent exactly, and numbers that overflow, are kept as strings, so
 * that a schema can convert them (`z.coerce.bigint()`) or reject them.
 */
export function parseJson(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (!suspicious.test(text)) return value;
  return JSON.parse(text.replace(stringOrNumber, (token) => (isKept(token) ? token : `"${token}"`)));
}

function isKept(token: string): boolean {
  if (token.startsWith('"')) return true;
  const value = Number(token);
  return Number.isFinite(value) && (!/^-?\d+$/.test(token) || BigInt(token) === BigInt(value));
}

/**
 * Parses `text` as JSON, or returns it unchanged if that fails. `8080` is a number and `"8080"` is a string. Numbers
 * that do not round-trip stay strings: `1.10` may be a version, `007` a name and `1e5` part of a hash.
 */
export function parseValue(text: string): unknown {
  let value: unknown;
  try {
    value = parseJson(text);
  } catch {
    // Not JSON: treat it as a plain string.
    return text;
  }
  const isNumber = /^\s*-?\d/.test(text);
  return isNumber && String(value) !== text.trim() ? text : value;
}

/** Like {@link parseConfigDocument}, and also returns the text of YAML's unquoted scalars. */
export async function parseDocument(source: string): Promise<ParsedDocument> {
  // Strip the byte order mark that some editors write.
  const text = source.replace(/^\uFEFF/, "");
  // Malformed JSON is often valid YAML with another meaning, so it is never parsed as YAML.
  const { tree, texts } = /^\s*\{/.test(text) ? { tree: parseValue(text), texts: {} } : await parseYaml(text);
  if (!isTree(tree)) throw invalidDocument("");
  return { tree, texts };
}

const invalidDocument = (detail: string): ConfigError =>
  ConfigError.of([{ path: "", message: `expected a JSON object or a YAML mapping${detail}` }]);

async function parseYaml(text: string): Promise<{ readonly tree: unknown; readonly texts: SourceTexts }> {
  const yaml = await import("yaml");
  const document = yaml.parseDocument(text, { merge: true, logLevel: "error" });
  // The parser's messages quote the text, which may contain secrets. An unknown tag is only a warning to the parser.
  const [error] = [...document.errors, ...document.warnings];
  if (error !== undefined) throw invalidDocument(`: ${error.code} in line ${error.linePos?.[0].line}`);
  let tree: unknown;
  try {
    tree = document.toJS();
    // An alias can refer to its own ancestor.
    JSON.stringify(tree);
  } catch (cause) {
    throw invalidDocument(/alias|circular/i.test(reasonOf(cause)) ? ": invalid alias" : "");
  }
  const texts: Record<string, string> = {};
  const visit = (node: unknown, path: Path): void => {
    if (yaml.isMap(node)) for (const { key, value } of node.items) visit(value, [...path, String(key)]);
    else if (yaml.isSeq(node)) for (const [index, item] of node.items.entries()) visit(item, [...path, `${index}`]);
    else if (yaml.isScalar(node) && node.source && typeof node.value !== "string") {
      const isLossy = typeof valueAt(tree, path) === "number" && /^-?\d+$/.test(node.source) && !isKept(node.source);
      if (isLossy) tree = withValueAt(tree, path, node.source);
      else texts[pathId(path)] = node.source;
    }
  };
  visit(document.contents, []);
  return { tree, texts };
}

/**
 * Parses a JSON object or a YAML mapping. Integers that a `number` cannot represent exactly are kept as strings.
 *
 * @throws {ConfigError} `CONFIG_INVALID` for any other text. The message does not quote it.
 */
export const parseConfigDocument = async (text: string): Promise<ConfigTree> => (await parseDocument(text)).tree;
