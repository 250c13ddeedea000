// Reads and writes YAML for the recipes and the tools. Import it on demand: the `yaml` package is slow to load.
import { CST, Document, isAlias, isMap, isPair, isScalar, Lexer, Parser, parseDocument, visit } from "yaml";
import { describeYamlError } from "./document-errors.ts";
import { depthProblem, maxDocumentDepth, maxSettings, maxYamlBytes, settingsProblem } from "./document-limits.ts";

export { type Document, isAlias, isMap, isScalar, isSeq, type Scalar, visit, type YAMLMap } from "yaml";

export interface YamlOptions {
  /** `failsafe` reads every scalar as a string. Default: `core`. */
  readonly schema?: "core" | "failsafe";
  readonly maxBytes?: number;
  /** Whether the text is a configuration, so that parsing can stop once it certainly has too many settings. */
  readonly isConfig?: boolean;
  readonly intAsBigInt?: boolean;
  /** The errors and warnings of the `yaml` package that the caller resolves itself. */
  readonly tolerated?: readonly ("DUPLICATE_KEY" | "MULTIPLE_DOCS" | "TAG_RESOLVE_FAILED" | "NON_STRING_KEY")[];
}

/** A problem names a line and never quotes the text, which may contain secrets. */
export type ParsedYaml =
  { readonly document: Document.Parsed } | { readonly problem: string; readonly isExcess: boolean };

/** Parses a document whose aliases all resolve, and which is within the limits even when they are expanded. */
export function parseYaml(source: string, options: YamlOptions = {}): ParsedYaml {
  // YAML ends a line at a lone CR, but the package continues a comment there. All offsets stay the same.
  const text = source.replace(/\r(?!\n)/g, "\n");
  const { maxBytes = maxYamlBytes, isConfig = false, tolerated = [], ...reading } = options;
  const excess = describeExcess(text, maxBytes, isConfig);
  if (excess !== undefined) return { problem: excess, isExcess: true };
  // These two take quadratic time. Duplicate keys are found below.
  const linear = { uniqueKeys: false, prettyErrors: false };
  const document = parseDocument(text, { merge: true, stringKeys: true, logLevel: "error", ...linear, ...reading });
  // An unknown tag is only a warning to the parser.
  const reported = [...document.errors, ...document.warnings].map(({ code, pos }) => ({ code, offset: pos[0] }));
  const error = [...reported, ...findNodeErrors(document)].find(({ code }) => !tolerated.some((one) => one === code));
  if (error !== undefined) return { problem: describeYamlError(text, error.offset, error.code), isExcess: false };
  const expansion = describeExpansionExcess(document.contents);
  return expansion === undefined ? { document } : { problem: expansion, isExcess: true };
}

/** Finds the duplicate keys, and the aliases without an earlier anchor. */
function findNodeErrors(document: Document): readonly { readonly code: string; readonly offset: number }[] {
  const errors: { code: string; offset: number }[] = [];
  const anchors = new Set<string | undefined>();
  visit(document, (_, node) => {
    if (isAlias(node) && !anchors.has(node.source)) errors.push({ code: "BAD_ALIAS", offset: node.range?.[0] ?? 0 });
    anchors.add((node as YamlNode | null)?.anchor);
    if (!isMap(node)) return;
    const names = new Set<unknown>();
    for (const key of node.items.map((item) => item.key).filter(isScalar)) {
      if (names.has(key.value)) errors.push({ code: "DUPLICATE_KEY", offset: key.range?.[0] ?? 0 });
      names.add(key.value);
    }
  });
  return errors;
}

/** Formats a value so that it reads back exactly, also in YAML 1.1, where `no` is a boolean. */
export function formatYaml(value: unknown): string {
  const document = new Document(value, { compat: "yaml-1.1", aliasDuplicateObjects: false });
  // The package changes a line that has only white space, both in a block and in its own double-quoted form. So text
  // with white space at its start or at the end of a line is written as in JSON.
  visit(document, {
    Scalar(role, node) {
      if (typeof node.value !== "string") return;
      // Unquoted, this would make a document look like a `.env` file, which the readers refuse.
      const isLikeVariable = role !== "value" && node.value.includes("=");
      if (isLikeVariable || /^\s|[ \t]$|[ \t]\n|[\r\uFEFF]/.test(node.value)) node.type = "QUOTE_DOUBLE";
    },
  });
  return document.toString({ lineWidth: 0, doubleQuotedAsJSON: true });
}

/** Resolving an alias takes time in proportion to the number of aliases and anchors. */
const maxAliases = 1000;

/**
 * Describes the limit that `text` exceeds, if any. The package's composer is recursive, and V8 can abort the process if the
 * stack overflows inside it. So a text is first checked with the package's parser, which keeps an explicit stack.
 */
function describeExcess(text: string, maxBytes: number, isConfig: boolean): string | undefined {
  if (Buffer.byteLength(text) > maxBytes) return `it has more than ${maxBytes} bytes of YAML`;
  const parser = new Parser();
  let [aliases, entries, commas, isInScalar] = [0, 0, 0, false];
  for (const lexeme of new Lexer().lex(text)) {
    Array.from(parser.next(lexeme));
    // Besides the open collections, the stack holds the document and at most one scalar.
    if (parser.stack.length > maxDocumentDepth + 2) return depthProblem;
    if (!isInScalar && lexeme.startsWith("*") && ++aliases > maxAliases)
      return `it has more than ${maxAliases} aliases`;
    if (!isInScalar && (lexeme === ":" || lexeme === "-")) entries++;
    if (!isInScalar && lexeme === ",") commas++;
    if (isConfig && Math.max(entries, commas) > maxSettings) return settingsProblem;
    isInScalar = lexeme === CST.SCALAR;
  }
  return undefined;
}

/** More than a text within {@link maxYamlBytes} can hold without aliases. */
const maxValues = 2_000_000;

interface Extent {
  readonly depth: number;
  readonly values: number;
}

/** The parts of a node or a pair of the `yaml` package that are used here. */
interface YamlNode {
  readonly anchor?: string;
  readonly source?: string;
  readonly items?: readonly unknown[];
  readonly key?: unknown;
  readonly value?: unknown;
}

/**
 * Describes the limit that the parsed `contents` exceed once their aliases are expanded, if any. The package's own limit
 * counts no empty collections, so 40 lines can stand for 2^40 of them.
 */
function describeExpansionExcess(contents: unknown): string | undefined {
  const anchors = new Map<string | undefined, Extent>();
  const combine = (parts: readonly unknown[], own: number): Extent =>
    parts
      .map(measure)
      .reduce((sum, { depth, values }) => ({ depth: Math.max(sum.depth, depth + own), values: sum.values + values }), {
        depth: own,
        values: own,
      });
  const measure = (node: unknown): Extent => {
    const { anchor, source, items, key, value } = (node ?? {}) as YamlNode;
    if (isPair(node)) return combine([key, value], 0);
    const scalar = { depth: 0, values: 1 };
    if (isAlias(node)) return anchors.get(source) ?? scalar;
    // An alias inside its own anchor is endless.
    if (anchor) anchors.set(anchor, { depth: Number.POSITIVE_INFINITY, values: 1 });
    const extent = items === undefined ? scalar : combine(items, 1);
    if (anchor) anchors.set(anchor, extent);
    return extent;
  };
  const { depth, values } = measure(contents);
  if (depth === Number.POSITIVE_INFINITY) return "an alias refers to itself";
  if (depth > maxDocumentDepth) return depthProblem;
  return values > maxValues ? `its aliases expand to more than ${maxValues} values` : undefined;
}
