// Mustache templates for `config render`. Unlike standard Mustache, nothing is HTML-escaped and a missing value is an
// error: an empty string in a configuration file is often valid, and wrong.
import Mustache, { type TemplateSpans } from "mustache";
import { type ConfigTree, isTree, maxDocumentDepth, parsePath, valueAt } from "../../../recipes/for-tools.ts";

/** Renders a template. Its errors name paths, but never contain values. */
export type Template = (values: ConfigTree) => string;

/** @throws Error if the template is malformed or includes a partial. */
export function parseTemplate(text: string): Template {
  const spans = Mustache.parse(text);
  const tags = flatten(spans);
  const partial = tags.find(([type]) => type === ">");
  if (partial !== undefined) throw new Error(`partials are not supported: {{>${partial[1]}}}`);
  return (values) => {
    const writer = new StrictWriter(tags);
    const result = writer.renderTokens(spans as unknown as Token[], new PathContext(values), undefined, text);
    if (writer.missing.size > 0) throw new Error(`no value for ${[...writer.missing].join(", ")}`);
    return result;
  };
}

type Span = TemplateSpans[number];
/** A {@link Span}, as the declarations of Mustache's writer describe it. */
type Token = string[];

const bodyOf = (span: Span | Token): TemplateSpans => (Array.isArray(span[4]) ? span[4] : []);
const printsOwnValue = (section: Span): boolean =>
  bodyOf(section).some(
    ([type, tag]) => (type === "name" || type === "&") && [".", section[1]].includes(tag.replace(/^json\s+/, "")),
  );

/** Mustache parses without recursion, but renders with it. */
function flatten(spans: TemplateSpans, depth = 0): TemplateSpans {
  if (depth > maxDocumentDepth) throw new Error(`sections are nested more than ${maxDocumentDepth} levels deep`);
  return spans.flatMap((span) => [span, ...(Array.isArray(span[4]) ? flatten(span[4], depth + 1) : [])]);
}

/** Adds quoted names, as in `limits."a.example.com"`, and `entries NAME` to the dotted names of Mustache. */
class PathContext extends Mustache.Context {
  override push(view: unknown): Mustache.Context {
    return new PathContext(view, this);
  }

  override lookup(name: string): unknown {
    const looped = /^entries\s+(.+)/.exec(name)?.[1];
    if (looped !== undefined) {
      const mapping: unknown = this.lookup(looped);
      if (mapping === undefined) return undefined;
      if (!isTree(mapping)) throw new Error(`{{#${name}}} requires a mapping`);
      return Object.entries(mapping).map(([key, value]) => ({ key, value }));
    }
    const path = name.includes('"') ? parsePath(name) : undefined;
    if (path === undefined) return super.lookup(name);
    const value = valueAt(this.view, path);
    return value === undefined ? this.parent?.lookup(name) : value;
  }
}

class StrictWriter extends Mustache.Writer {
  readonly missing = new Set<string>();
  /** Sections that may be missing, because the template has an inverted section for that case. */
  readonly #optional: ReadonlySet<string>;

  /** The sections that print their value, and the inverted section that follows or precedes each of them. */
  readonly #printing = new Set<unknown>();
  /** Those of them that have the form of a default: `{{#port}}{{.}}{{/port}}{{^port}}80{{/port}}`. */
  readonly #defaults = new Set<unknown>();

  /** @param tags All tags of the template, in order. */
  constructor(tags: TemplateSpans) {
    super();
    this.#optional = new Set(tags.filter(([type]) => type === "^").map(([, name]) => name));
    const unpaired = new Map<string, Span>();
    for (const tag of tags.filter(([type]) => type === "#" || type === "^")) {
      const [type, name] = tag;
      if (type === "#" && printsOwnValue(tag)) this.#printing.add(tag);
      const other = unpaired.get(name);
      if (other === undefined || other[0] === type) {
        unpaired.set(name, tag);
        continue;
      }
      unpaired.delete(name);
      const [section, inverted] = type === "#" ? [tag, other] : [other, tag];
      if (!this.#printing.has(section)) continue;
      this.#printing.add(inverted);
      if (bodyOf(section).length === 1) this.#defaults.add(section).add(inverted);
    }
  }

  override renderSection(...args: Parameters<Mustache.Writer["renderSection"]>): string {
    const [token, context, partials, template] = args;
    const [, name = ""] = token;
    const value: unknown = context.lookup(name);
    if (value === undefined && !this.#optional.has(name)) this.missing.add(name);
    if (isTree(value) && bodyOf(token).some(([type, tag]) => (type === "name" || type === "&") && tag === ".")) {
      throw new Error(
        `{{#${name}}} does not loop over a mapping; write {{#entries ${name}}} with {{key}} and {{value}}`,
      );
    }
    if (!this.#isKept(token, value)) return super.renderSection(...args);
    return this.renderTokens(bodyOf(token) as unknown as Token[], context.push(value), partials, template);
  }

  override renderInverted(...args: Parameters<Mustache.Writer["renderInverted"]>): string {
    const [token, context] = args;
    return this.#isKept(token, context.lookup(token[1] ?? "")) ? "" : super.renderInverted(...args);
  }

  /** Whether a value that Mustache treats as absent is to be printed. @throws Error for a condition that spells false. */
  #isKept(token: Token, value: unknown): boolean {
    if (this.#printing.has(token)) return value === 0 || (value === false && this.#defaults.has(token));
    if (typeof value !== "string" || !/^(false|no?|off|0)$/i.test(value.trim())) return false;
    throw new Error(
      `the condition ${token[1]} is text, which would count as true; set it to true or false without quotes`,
    );
  }

  override escapedValue(token: string[], context: Mustache.Context): string {
    return this.unescapedValue(token, context);
  }

  override unescapedValue([, tag = ""]: string[], context: Mustache.Context): string {
    const name = tag.replace(/^json\s+/, "");
    const isJson = name !== tag;
    const value: unknown = context.lookup(name);
    if (value === undefined || (value === null && !isJson)) this.missing.add(name);
    return typeof value === "string" && !isJson ? value : JSON.stringify(value);
  }
}
