// A JSON tree that preserves the source text of numbers and keeps duplicate keys. `JSON.parse` loses both.

export type JsonNode =
  | { readonly kind: "leaf"; readonly text: string }
  | { readonly kind: "list" | "map"; readonly entries: readonly JsonEntry[] };

export interface JsonEntry {
  /** The JSON-encoded property name; absent for array items. */
  readonly name?: string;
  readonly node: JsonNode;
}

/** Limits nesting, because the parser and the renderers are recursive. */
const depthMax = 200;

const token = /\s*("[^"\\]*(?:\\.[^"\\]*)*"|[{}[\]:,]|[^\s{}[\]:,"]+)/y;

/** Returns `undefined` if `text` is not valid JSON or is nested too deeply. */
export function parseJson(text: string): JsonNode | undefined {
  try {
    JSON.parse(text);
  } catch {
    return undefined;
  }
  const root: { name?: string; node: JsonNode }[] = [];
  const open = [root];
  let name: string | undefined;
  let pending: string | undefined;
  const add = (node: JsonNode): void => {
    open.at(-1)!.push(name === undefined ? { node } : { name, node });
    name = undefined;
  };
  const addPending = (): void => {
    if (pending !== undefined) add({ kind: "leaf", text: pending });
    pending = undefined;
  };
  token.lastIndex = 0;
  for (let match = token.exec(text); match !== null; match = token.exec(text)) {
    const part = match[1]!;
    if (part === "{" || part === "[") {
      if (open.length > depthMax) return undefined;
      const entries: { name?: string; node: JsonNode }[] = [];
      add({ kind: part === "{" ? "map" : "list", entries });
      open.push(entries);
    } else if (part === "}" || part === "]") {
      addPending();
      open.pop();
    } else if (part === ",") addPending();
    else if (part === ":") {
      name = pending;
      pending = undefined;
    } else pending = part;
  }
  addPending();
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
const meansSomethingElse = /^(?:true|false|null|yes|no|on|off|y|n)$/i;

/**
 * Formats a scalar. Strings are unquoted when YAML would parse them identically, and multi-line strings use block
 * style.
 */
function yamlLeaf(json: string, indent: string | undefined): string {
  if (!json.startsWith('"')) return json;
  const text = JSON.parse(json) as string;
  if (plain.test(text) && !text.endsWith(" ") && !meansSomethingElse.test(text)) return text;
  const lines = text.replace(/\n$/, "").split("\n");
  const isBlock = indent !== undefined && lines.length > 1 && /^[^\s]/.test(text) && !/[^\P{C}\n]|\n\n$/u.test(text);
  return isBlock ? `${text.endsWith("\n") ? "|" : "|-"}\n${lines.map((line) => indent + line).join("\n")}` : json;
}
