// A JSON tree that preserves the source text of numbers and keeps duplicate keys. `JSON.parse` loses both.
import { visit } from "jsonc-parser";

export type JsonNode =
  | { readonly kind: "leaf"; readonly text: string }
  | { readonly kind: "list" | "map"; readonly entries: readonly JsonEntry[] };

export interface JsonEntry {
  /** The JSON-encoded property name; absent for array items. */
  readonly name?: string;
  readonly node: JsonNode;
}

/** Limits nesting, because the parser and the renderers are recursive. */
const maxDepth = 200;

/** Returns `undefined` if `text` is not valid JSON or is nested too deeply. */
export function parseJson(text: string): JsonNode | undefined {
  const root: JsonEntry[] = [];
  const stack = [root];
  let name: string | undefined;
  const add = (node: JsonNode): void => {
    stack.at(-1)!.push(name === undefined ? { node } : { name, node });
    name = undefined;
  };
  const begin = (kind: "list" | "map"): void => {
    if (stack.length > maxDepth) throw new RangeError("JSON is nested too deeply");
    const entries: JsonEntry[] = [];
    add({ kind, entries });
    stack.push(entries);
  };
  try {
    // jsonc-parser tolerates comments and syntax errors, so validate strictly first.
    JSON.parse(text);
    visit(text, {
      onObjectBegin: () => begin("map"),
      onArrayBegin: () => begin("list"),
      onObjectEnd: () => void stack.pop(),
      onArrayEnd: () => void stack.pop(),
      onObjectProperty: (_, offset, length) => {
        name = text.slice(offset, offset + length);
      },
      onLiteralValue: (_, offset, length) => add({ kind: "leaf", text: text.slice(offset, offset + length) }),
    });
  } catch {
    return undefined;
  }
  return root[0]?.node;
}

/** Pretty-prints JSON with one entry per line. */
export function formatJson(node: JsonNode, indent = ""): string {
  if (node.kind === "leaf") return node.text;
  const [opening, closing] = node.kind === "map" ? "{}" : "[]";
  if (node.entries.length === 0) return `${opening}${closing}`;
  const inner = `${indent}  `;
  const lines = node.entries.map(
    ({ name, node: value }) => `${inner}${name === undefined ? "" : `${name}: `}${formatJson(value, inner)}`,
  );
  return `${opening}\n${lines.join(",\n")}\n${indent}${closing}`;
}

export function formatYaml(node: JsonNode, indent = ""): string {
  if (node.kind === "leaf") return yamlLeaf(node.text, indent);
  if (node.entries.length === 0) return node.kind === "map" ? "{}" : "[]";
  const lines = node.entries.map(({ name, node: value }) => {
    const isNested = value.kind !== "leaf" && value.entries.length > 0;
    if (name === undefined) return `- ${formatYaml(value, `${indent}  `)}`;
    const inner = isNested
      ? `\n${indent}  ${formatYaml(value, `${indent}  `)}`
      : ` ${formatYaml(value, `${indent}  `)}`;
    return `${yamlLeaf(name, undefined)}:${inner}`;
  });
  return lines.join(`\n${indent}`);
}

const plain = /^[A-Za-z_/][\w./@ -]*$/;
const yamlKeywords = /^(?:true|false|null|yes|no|on|off|y|n)$/i;

/**
 * Formats a scalar. Strings are unquoted when YAML would parse them identically, and multi-line strings use block
 * style.
 */
function yamlLeaf(json: string, indent: string | undefined): string {
  if (!json.startsWith('"')) return json;
  const text = JSON.parse(json) as string;
  if (plain.test(text) && !text.endsWith(" ") && !yamlKeywords.test(text)) return text;
  const lines = text.replace(/\n$/, "").split("\n");
  const isBlock = indent !== undefined && lines.length > 1 && /^[^\s]/.test(text) && !/[^\P{C}\n]|\n\n$/u.test(text);
  return isBlock ? `${text.endsWith("\n") ? "|" : "|-"}\n${lines.map((line) => indent + line).join("\n")}` : json;
}
