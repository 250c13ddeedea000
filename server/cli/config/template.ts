// Mustache templates for `config render`. Unlike standard Mustache, nothing is HTML-escaped and a missing value is an
// error: an empty string in a configuration file is often valid, and wrong.
import Mustache, { type TemplateSpans } from "mustache";
import { valueAt } from "../../../recipes/config/config-tree.ts";
import type { ConfigTree } from "../../../recipes/index.ts";
import { maxDocumentDepth, parsePath } from "../../../recipes/internal.ts";

/** Renders a template. Its errors name paths, but never contain values. */
export type Template = (values: ConfigTree) => string;

/** @throws Error if the template is malformed or includes a partial. */
export function parseTemplate(text: string): Template {
  const tags = flatten(Mustache.parse(text));
  const partial = tags.find(([type]) => type === ">");
  if (partial !== undefined) throw new Error(`partials are not supported: {{>${partial[1]}}}`);
  const optional = new Set(tags.filter(([type]) => type === "^").map(([, name]) => name));
  return (values) => {
    const writer = new StrictWriter(optional);
    const result = writer.render(text, new PathContext(values));
    if (writer.missing.size > 0) throw new Error(`no value for ${[...writer.missing].join(", ")}`);
    return result;
  };
}

/** Mustache parses without recursion, but renders with it. */
function flatten(spans: TemplateSpans, depth = 0): TemplateSpans {
  if (depth > maxDocumentDepth) throw new Error(`sections are nested more than ${maxDocumentDepth} levels deep`);
  return spans.flatMap((span) => [span, ...(Array.isArray(span[4]) ? flatten(span[4], depth + 1) : [])]);
}

/** Adds quoted names, as in `limits."a.example.com"`, to the dotted names of Mustache. */
class PathContext extends Mustache.Context {
  override push(view: unknown): Mustache.Context {
    return new PathContext(view, this);
  }

  override lookup(name: string): unknown {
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

  constructor(optional: ReadonlySet<string>) {
    super();
    this.#optional = optional;
  }

  override renderSection(...args: Parameters<Mustache.Writer["renderSection"]>): string {
    const [[, name = ""], context] = args;
    if (context.lookup(name) === undefined && !this.#optional.has(name)) this.missing.add(name);
    return super.renderSection(...args);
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
