// The limits of every YAML reader. The composer of the `yaml` package is recursive, and V8 can abort the process if the
// stack overflows inside it. So a text is first checked with the package's parser, which keeps an explicit stack.

/** How deep objects and arrays may be nested in a configuration, and in any YAML document. */
export const maxDocumentDepth = 100;
export const depthProblem = `it is nested more than ${maxDocumentDepth} levels deep`;
/** The largest value that a cluster accepts by default fits. Parsing takes seconds at this size. */
export const maxYamlBytes = 2 * 1024 * 1024;
/** Resolving an alias takes time in proportion to the number of aliases and anchors. */
const maxAliases = 1000;

/** The exports of the `yaml` package that are used here. The caller decides when to load it. */
interface YamlParsing {
  readonly CST: { readonly SCALAR: string };
  readonly Lexer: new () => { lex(text: string): Iterable<string> };
  readonly Parser: new () => { readonly stack: readonly unknown[]; next(lexeme: string): Iterable<unknown> };
}

/** Describes the limit that `text` exceeds, if any. A reader that expands aliases needs {@link describeExpansionExcess} too. */
export function describeYamlExcess(yaml: YamlParsing, text: string, maxBytes = maxYamlBytes): string | undefined {
  if (Buffer.byteLength(text) > maxBytes) return `it has more than ${maxBytes} bytes of YAML`;
  const parser = new yaml.Parser();
  let [aliases, isScalar] = [0, false];
  for (const lexeme of new yaml.Lexer().lex(text)) {
    Array.from(parser.next(lexeme));
    // Besides the open collections, the stack holds the document and at most one scalar.
    if (parser.stack.length > maxDocumentDepth + 2) return depthProblem;
    if (!isScalar && lexeme.startsWith("*") && ++aliases > maxAliases) return `it has more than ${maxAliases} aliases`;
    isScalar = lexeme === yaml.CST.SCALAR;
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
export function describeExpansionExcess(
  yaml: { isAlias(node: unknown): boolean; isPair(node: unknown): boolean },
  contents: unknown,
): string | undefined {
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
    if (yaml.isPair(node)) return combine([key, value], 0);
    const scalar = { depth: 0, values: 1 };
    if (yaml.isAlias(node)) return anchors.get(source) ?? scalar;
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
