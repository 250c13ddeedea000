// Lossless parsing of configuration values: a string is converted only if no information is lost.
import { isTooDeep } from "../../lib/text/json-fields.ts";
import { reasonOf } from "../errors.ts";
import { ConfigError } from "./config-error.ts";
import {
  type ConfigTree,
  describeExcess,
  findPaths,
  isTree,
  type Path,
  pathId,
  pathText,
  valueAt,
} from "./config-tree.ts";
import { describeDuplicateKey, describeEnvFile, describeJsonError, describeYamlMistake } from "./document-errors.ts";
import { countJsonValues, depthProblem, maxDocumentDepth, maxSettings, settingsProblem } from "./document-limits.ts";

/**
 * The other reading of values that were parsed from text, by `pathId`. Text does not say whether `483920` is a number
 * or a password, so the schema decides. An entry holds the source text, except that a string in a document has the
 * number that it spells. A string without an entry is its own text. `lastGood` files store this format.
 */
export interface SourceTexts {
  readonly [pathId: string]: string;
}

export interface ParsedDocument {
  readonly isDocument: true;
  readonly tree: ConfigTree;
  readonly texts: SourceTexts;
}

/** Matches digit runs that may exceed double precision, and exponents that may overflow. */
const suspicious = /\d{16}|\d[eE]/;
const stringOrNumber = /"(?:[^"\\]+|\\.)*"|-?\d[\d.eE+-]*/g;

/**
 * Parses JSON. Integers whose digits a `number` would change, and numbers that overflow or underflow, are kept as
 * strings, so that a schema can convert them (`z.coerce.bigint()`) or reject them.
 */
export function parseJson(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (!suspicious.test(text)) return value;
  return parseQuoting(text, isOutOfRange);
}

/** Parses valid JSON. The numbers that satisfy `isQuoted` become strings. */
const parseQuoting = (text: string, isQuoted: (token: string) => boolean): unknown =>
  JSON.parse(text.replace(stringOrNumber, (token) => (token[0] !== '"' && isQuoted(token) ? `"${token}"` : token)));

function isOutOfRange(token: string): boolean {
  const value = Number(token);
  if (/^-?\d+$/.test(token)) return !Number.isSafeInteger(value) && String(value) !== token;
  return !Number.isFinite(value) || (value === 0 && /^-?[0.]*[1-9]/.test(token));
}

/**
 * Parses `text` as JSON, or returns it unchanged if that fails. `8080` is a number and `"8080"` is a string. Numbers
 * that do not round-trip stay strings: `1.10` may be a version, `007` a name and `1e5` part of a hash.
 */
export function parseValue(text: string): unknown {
  // A failure of `JSON.parse` is slow.
  if (!/^\s*([-\d"[{]|true|false|null)/.test(text)) return text;
  const number = Number(text);
  if (Number.isSafeInteger(number) && String(number) === text) return number;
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

/** Stands for the YAML mapping in a text, which is only parsed if that reading is chosen. */
export const yamlMapping: ConfigTree = Object.freeze({});

/** Whether a number differs from the digits that it prints, so that `BigInt` needs the text. */
export const isInexactInteger = (value: unknown): boolean =>
  typeof value === "number" && /^-?\d{16,}$/.test(String(value)) && String(BigInt(value)) !== String(value);

/** Returns what a parsed value may mean, in order of preference. `entry` is its entry in {@link SourceTexts}. */
export function readingsOf(parsed: unknown, entry: string | undefined, isDocument = false): readonly unknown[] {
  const isSpelledNumber = typeof parsed === "string" && entry !== undefined && !entry.includes('"');
  const text = isSpelledNumber ? parsed : (entry ?? String(parsed));
  const word = text.trim();
  const readings = new Set(isInexactInteger(parsed) ? [text, parsed] : [parsed, text]);
  if (/^["[{]/.test(word)) return [...readings];
  const isDecimal = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i.test(word) && !isOutOfRange(word.replace(/^\+/, ""));
  if (isDecimal || isSpelledNumber) readings.add(Number(entry ?? word));
  if (/^(true|1|yes|on)$/i.test(word)) readings.add(true);
  if (/^(false|0|no|off)$/i.test(word)) readings.add(false);
  if (/:\s/.test(text)) readings.add(yamlMapping);
  // In a document, `origins: false` is not meant as a list.
  if (isDocument && typeof parsed === "boolean") return [...readings];
  // Several lines without commas are a list in another syntax, not a single item.
  const items = word.split(",").flatMap((item) => item.trim() || []);
  if (!items.some((item) => item.includes("\n"))) readings.add(items);
  return [...readings];
}

/** A document read twice: with the types of its format, and with its unquoted scalars as text. */
interface Readings {
  readonly typed: unknown;
  readonly literal: unknown;
}

/** An unquoted scalar. */
interface Scalar {
  readonly path: Path;
  readonly text: string;
  readonly value: unknown;
}

interface ReadDocument {
  readonly tree: ConfigTree;
  readonly scalars: readonly Scalar[];
}

async function readDocument(source: string): Promise<ReadDocument> {
  // Strip the byte order mark that some editors write.
  const text = source.replace(/^\uFEFF/, "");
  // YAML would read the line `A=b: c` as the key `A=b`.
  const envFile = describeEnvFile(text);
  if (envFile !== undefined) throw invalidDocument(envFile);
  // Malformed JSON is often valid YAML with another meaning, so it is never parsed as YAML.
  const { typed, literal } = isJsonLike(text) ? readJson(text) : await readYaml(text);
  if (!isTree(typed)) throw invalidDocument("the document has no keys at its top level");
  const excess = describeExcess(typed);
  if (excess !== undefined) throw excessiveDocument(excess);
  const paths = findPaths(literal, (inner, path) => typeof inner === "string" && inner !== valueAt(typed, path));
  const scalars = paths.map((path) => ({ path, text: valueAt(literal, path) as string, value: valueAt(typed, path) }));
  return { tree: typed, scalars };
}

/** Whether the text starts with a brace, possibly after comments in the style of JavaScript. */
const isJsonLike = (text: string): boolean =>
  /^\s*\{/.test(text) || (/^\s*\/[/*]/.test(text) && /(^|\*\/)[ \t]*\{/m.test(text));

const invalidDocument = (reason: string): ConfigError =>
  ConfigError.of([{ path: "", message: `expected a JSON object or a YAML mapping: ${reason}` }]);

const excessPrefix = "the document exceeds a limit: ";
const excessiveDocument = (reason: string): ConfigError =>
  ConfigError.of([{ path: "", message: excessPrefix + reason }]);

/** Whether a document was rejected because of a limit, and may well be valid otherwise. */
export const isExcessive = (error: unknown): boolean => reasonOf(error).startsWith(excessPrefix);

/** How the JSON serializers of other languages print floats: `1.0`, `1e-07` and `1.0E10`. */
const serializedFloat = /^-?(\d{1,15}\.0|\d(\.\d{1,16})?(e[+-]|E[+-]?)\d+)$/;

function readJson(text: string): Readings {
  if (isTooDeep(text, maxDocumentDepth)) throw excessiveDocument(depthProblem);
  if (countJsonValues(text) > maxSettings) throw excessiveDocument(settingsProblem);
  const typed = parseValue(text);
  if (!isTree(typed)) throw invalidDocument(describeJsonError(text));
  const duplicate = describeDuplicateKey(text);
  if (duplicate !== undefined) throw invalidDocument(duplicate);
  const isChanged = (token: string): boolean =>
    isOutOfRange(token) || (String(Number(token)) !== token && !serializedFloat.test(token));
  return { typed, literal: parseQuoting(text, isChanged) };
}

async function readYaml(text: string): Promise<Readings> {
  const yaml = await import("./yaml.ts");
  const parsed = yaml.parseYaml(text, { isConfig: true });
  if ("problem" in parsed) throw (parsed.isExcess ? excessiveDocument : invalidDocument)(parsed.problem);
  const { document } = parsed;
  const isInBraces = yaml.isMap(document.contents) && document.contents.flow === true;
  yaml.visit(document, {
    Scalar(_, node) {
      const mistake = describeYamlMistake(text, node, isInBraces);
      if (mistake !== undefined) throw invalidDocument(mistake);
    },
  });
  // Editing the nodes, instead of the result, also covers aliases and merged mappings.
  const withTexts = (isReplaced: (source: string) => boolean): unknown => {
    yaml.visit(document, {
      Scalar(role, node) {
        if (role !== "key" && node.tag === undefined && node.source && isReplaced(node.source))
          node.value = node.source;
      },
    });
    return document.toJS();
  };
  try {
    const typed = withTexts((source) => /^[+-]?\d+$/.test(source) && isOutOfRange(source.replace("+", "")));
    return { typed, literal: withTexts(() => true) };
  } catch (cause) {
    // The package's message may quote the text.
    throw /alias/i.test(reasonOf(cause))
      ? excessiveDocument("an anchor has too many aliases")
      : invalidDocument("a merge key (<<) or a tag has an invalid value");
  }
}

/** Whether a number has lost the text that it was written as. YAML 1.2 leaves no doubt about `True` or `NULL`. */
const isLossy = ({ text, value }: Scalar): boolean => typeof value === "number" && String(value) !== text;

/**
 * Parses a document for a schema. A number that would lose its text, such as `1.10` or `0x1F`, is a string unless the
 * schema rejects that.
 */
export async function parseDocument(source: string): Promise<ParsedDocument> {
  const { tree, scalars } = await readDocument(source);
  const texts: Record<string, string> = {};
  for (const scalar of scalars) {
    // Tools write null for a setting that is not set, so it must not become the string "null".
    if (scalar.value === null) continue;
    const isText = isLossy(scalar);
    if (isText) Reflect.set(valueAt(tree, scalar.path.slice(0, -1)) as object, scalar.path.at(-1)!, scalar.text);
    texts[pathId(scalar.path)] = isText ? String(scalar.value) : scalar.text;
  }
  return { tree, texts, isDocument: true };
}

/** White space, comments in the style of YAML or JavaScript, and YAML's markers. Sticky, so that it takes linear time. */
const filler = /\s+|(#|\/\/|%YAML ).*|\/\*[\s\S]*?\*\/|(---|\.\.\.)(?!\S)/gy;

export const hasOnlyComments = (text: string): boolean => text.replace(filler, "") === "";

/** Like {@link parseDocument}, for the whole content of a source, which may be empty. */
export const parseSourceDocument = (text: string): Promise<ParsedDocument> =>
  parseDocument(hasOnlyComments(text) ? "{}" : text);

const maxListedScalars = 20;

/**
 * Parses a JSON object or a YAML mapping, to publish it. Integers whose digits a `number` would change are kept as
 * strings. Any other unquoted number that would lose its text, such as `1.10`, `000415` or `0x1F`, is rejected: only
 * its author knows whether it is a string.
 *
 * @throws {ConfigError} `CONFIG_INVALID` for such a value, for a duplicate key and for any other text. The message does
 *   not quote it.
 */
export async function parseConfigDocument(text: string): Promise<ConfigTree> {
  const { tree, scalars } = await readDocument(text);
  // The value may be a secret, so the message shows an example instead.
  const message =
    "the unquoted value would be read as a number and change, as 007 becomes 7; " +
    "quote it to keep it as a string, or write the number in its shortest decimal form";
  const issues = scalars.filter(isLossy).map(({ path }) => ({ path: pathText(path), message }));
  if (issues.length > 0) throw ConfigError.of(issues.slice(0, maxListedScalars));
  return tree;
}

/**
 * Parses the value to publish at `path` like {@link parseValue}. Objects and arrays have the rules of a document. Any
 * other value with white space around it stays a string.
 */
export async function parseSetting(path: Path, text: string): Promise<unknown> {
  const value = parseValue(text);
  if (typeof value !== "object" || value === null) return text === text.trim() ? value : text;
  const document = path.reduceRight((inner, name) => `{${JSON.stringify(name)}:${inner}}`, text);
  return valueAt(await parseConfigDocument(document), path);
}
