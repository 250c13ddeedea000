// The file that `app apply` reads and `app export` writes. Every unknown field is an error, because a misspelled one would
// otherwise take a permission away. As in Compose files, a field that starts with `x-` is free for anchors and notes.
import { isDeepStrictEqual } from "node:util";
import { formatYaml, parseYaml } from "../../../recipes/for-tools.ts";
import { type CommandError, invalidInput } from "../client/command-error.ts";
import { nearestName } from "../nearest-name.ts";
import {
  type Declaration,
  declarationOf,
  type KindName,
  kindNames,
  nameProblem,
  normalName,
  type Range,
} from "./uses.ts";

/** By the name of the application. */
export type Declarations = ReadonlyMap<string, Declaration>;

const invalid = (at: string, problem: string): CommandError => invalidInput(`failed to read ${at}: ${problem}`);

/** Returns the entries of a mapping. A field without a value, such as `shop:`, is an empty one. */
function fieldsOf(value: unknown, at: string, known?: readonly string[]): ReadonlyMap<string, unknown> {
  if (value === null || value === undefined) return new Map();
  if (Object.getPrototypeOf(value) !== Object.prototype) throw invalid(at, "expected a mapping of names to values");
  const fields = new Map(Object.entries(value));
  const unknown = known && fields.keys().find((name) => !known.includes(name) && !name.startsWith("x-"));
  if (unknown === undefined) return fields;
  const near = nearestName(unknown, known!);
  const advice = near === undefined ? `expected ${known!.join(", ")}` : `did you mean ${near}?`;
  throw invalid(at, `unknown field ${JSON.stringify(unknown)}; ${advice}`);
}

function itemsOf(value: unknown, at: string): readonly unknown[] {
  if (value === null || value === undefined) return [];
  // YAML cannot merge lists, so the alias of a shared list is an item of another.
  if (Array.isArray(value)) return value.flat(Number.POSITIVE_INFINITY);
  throw invalid(at, "expected a list, such as [a, b]");
}

function textOf(value: unknown, at: string): string {
  if (typeof value === "string" && value.isWellFormed()) return value;
  throw invalid(at, "expected text; quote a name that looks like a number, a boolean or null");
}

function nameOf(value: unknown, at: string, kind?: KindName): string {
  const name = normalName(textOf(value, at), kind);
  const problem = nameProblem(name, kind);
  if (problem !== undefined) throw invalid(at, problem);
  return name;
}

function rangeOf(value: unknown, at: string): Range {
  const fields = fieldsOf(value, at, ["access", "key", "prefix", "from", "to", "absolute"]);
  const access = fields.get("access");
  if (access !== "read" && access !== "write" && access !== "readwrite")
    throw invalid(at, "expected access: read, write or readwrite");
  const absolute = fields.get("absolute") ?? false;
  if (typeof absolute !== "boolean") throw invalid(at, "expected absolute: true or false");
  const text = (name: string): string => textOf(fields.get(name), `${at}.${name}`);
  const withKeys = <Keys>(keys: Keys) => ({ access, ...keys, ...(absolute && { absolute }) }) as const;
  switch (["key", "prefix", "from", "to"].filter((name) => fields.has(name)).join()) {
    case "key":
      if (text("key") === "") throw invalid(at, "the key is empty");
      return withKeys({ key: text("key") });
    case "prefix":
      return withKeys({ prefix: text("prefix") });
    case "from":
      return withKeys({ from: text("from") });
    case "from,to":
      if (Buffer.compare(Buffer.from(text("from") || "\0"), Buffer.from(text("to"))) >= 0)
        throw invalid(at, "the range is empty, because it does not end after its start");
      return withKeys({ from: text("from"), to: text("to") });
    default:
      throw invalid(at, "expected one of key, prefix, or from with an optional to");
  }
}

/**
 * Validates one application's entry.
 *
 * @param at Names the entry in errors.
 * @throws CommandError that names the invalid field.
 */
export function readDeclaration(value: unknown, at: string): Declaration {
  const fields = fieldsOf(value, at, [...kindNames, "ranges"]);
  const listOf = <Item>(field: string, read: (item: unknown, at: string) => Item): Item[] =>
    itemsOf(fields.get(field), `${at}.${field}`).map((item, index) => read(item, `${at}.${field}[${index}]`));
  return declarationOf((kind) => listOf(kind, (item, where) => nameOf(item, where, kind)), listOf("ranges", rangeOf));
}

/** Parses YAML or JSON. @throws CommandError that names `source`, and the invalid line or field. */
export function parseDeclarations(text: string, source: string): Declarations {
  const parsed = parseYaml(text);
  if ("problem" in parsed) throw invalid(source, parsed.problem);
  // The parser has applied its own limit to the aliases.
  const top = fieldsOf(parsed.document.toJS({ maxAliasCount: -1 }), source, ["applications"]);
  // An empty or truncated file must not stand for no applications, which --prune would act on.
  if ((top.get("applications") ?? null) === null)
    throw invalid(source, "it declares no applications; list them under `applications:`, or write `applications: {}`");
  const at = `${source}: applications`;
  const entries = [...fieldsOf(top.get("applications"), at)];
  return new Map(entries.map(([name, value]) => [nameOf(name, at), readDeclaration(value, `${at}.${name}`)]));
}

/** Combines several files. @throws CommandError if two declare an application differently. */
export function mergeDeclarations(files: readonly (readonly [source: string, Declarations])[]): Declarations {
  const merged = new Map<string, Declaration>();
  const sources = new Map<string, string>();
  for (const [source, declarations] of files) {
    for (const [name, uses] of declarations) {
      if (merged.has(name) && !isDeepStrictEqual(merged.get(name), uses))
        throw invalid(source, `it declares ${name} differently than ${sources.get(name)}; declare it in one file`);
      merged.set(name, uses);
      sources.set(name, source);
    }
  }
  return merged;
}

export const documentOf = (declarations: Declarations): object => ({ applications: Object.fromEntries(declarations) });

export const formatDeclarations = (declarations: Declarations): string => formatYaml(documentOf(declarations));
