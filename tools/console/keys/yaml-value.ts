// Converts YAML values to JSON for the UI's tree view.
import { parseYaml, visit } from "../../../recipes/for-tools.ts";

/** Parsing blocks the event loop and can take quadratic time, so the input size is limited. */
export const maxYamlLength = 16 * 1024;
const maxAliases = 100;

/**
 * Matches the start of a YAML sequence or mapping after blank lines, comments and document markers. The value is
 * untrusted, so each line must match in only one way: any ambiguity would cause exponential backtracking.
 */
const start = /^(?:[^\S\n]*(?:---[^\S\n]*)?(?:#[^\n]*)?\n)*[^\S\n]*(?:- |[\w."'/-]+ *:(?:\s|$))/;

/** Returns the YAML document as JSON, or `undefined` if `text` exceeds a limit, is invalid YAML or is a plain scalar. */
export function yamlAsJson(text: string): string | undefined {
  if (text.length > maxYamlLength || !start.test(text)) return undefined;
  const parsed = parseYaml(text, { intAsBigInt: true, tolerated: ["TAG_RESOLVE_FAILED"] });
  if ("problem" in parsed) return undefined;
  const { document } = parsed;
  try {
    visit(document, {
      // Show what is stored: `000415` is not 415, and `.inf` is not null.
      Scalar(_, node) {
        const isNumber = typeof node.value === "number" || typeof node.value === "bigint";
        if (isNumber && String(node.value) !== node.source) node.value = node.source;
      },
    });
    const value: unknown = document.toJS({ maxAliasCount: maxAliases });
    return typeof value === "object" && value !== null ? toJson(value) : undefined;
  } catch {
    return undefined;
  }
}

/** Like `JSON.stringify`, but preserves all digits of bigints. */
function toJson(value: unknown): string {
  if (typeof value === "bigint") return value.toString();
  if (Array.isArray(value)) return `[${value.map(toJson).join(",")}]`;
  if (typeof value !== "object" || value === null || value instanceof Date) return JSON.stringify(value) ?? "null";
  const entries = Object.entries(value).map(([name, part]) => `${JSON.stringify(name)}:${toJson(part)}`);
  return `{${entries.join(",")}}`;
}
