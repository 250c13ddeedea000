// Export and traversal of JSON Schema. It imports only types from the SDK, so that a worker thread starts quickly.
import type { SchemaObject as Schema } from "@cfworker/json-schema";
import type { StandardSchema } from "../../sdk/index.ts";
import { isTree, type Path, valueAt } from "./config-tree.ts";

/** The part of Standard JSON Schema (https://standardschema.dev/json-schema) that is used. */
interface JsonSchemaExport {
  readonly jsonSchema?: { input(options: { target: string; libraryOptions: object }): Schema };
}

type ZodOverride = (part: { readonly zodSchema: unknown; jsonSchema: Schema }) => void;

/** Returns the JSON Schema of the schema's input, or `undefined` if its library has no export. The library may throw. */
export function jsonSchemaOf(schema: StandardSchema, override?: ZodOverride): Schema | undefined {
  // Zod and Valibot then accept anything for types that JSON Schema cannot express, instead of throwing.
  const libraryOptions = { unrepresentable: "any", errorMode: "ignore", override };
  return (schema["~standard"] as JsonSchemaExport).jsonSchema?.input({ target: "draft-2020-12", libraryOptions });
}

/** Returns `schemas` and the subschemas that apply to the same value. */
export function branchesOf(schemas: readonly unknown[], root: Schema): Schema[] {
  const branches = new Set(schemas.filter(isTree) as Schema[]);
  // A set's iterator also visits what is added meanwhile, and each schema once.
  for (const { $ref, allOf, anyOf, oneOf, then, else: otherwise, dependentSchemas } of branches) {
    const target = $ref?.startsWith("#") ? valueAt(root, parsePointer($ref)) : undefined;
    const parts = [target, allOf, anyOf, oneOf, then, otherwise, Object.values(dependentSchemas ?? {})].flat();
    for (const part of parts.filter(isTree)) branches.add(part as Schema);
  }
  return [...branches];
}

export function childrenOf(schema: Schema, name: string, isArray: boolean): unknown[] {
  const patterns = Object.entries(schema.patternProperties ?? {});
  const named = isArray
    ? [valueAt(schema.prefixItems, [name])]
    : [
        valueAt(schema.properties, [name]),
        ...patterns.map(([text, child]) => (compilePattern(text)?.test(name) ?? true) && child),
      ];
  const others = isArray ? [schema.items] : [schema.additionalProperties, schema.unevaluatedProperties];
  return (named.some(Boolean) ? named : others).filter(Boolean);
}

/** Returns `undefined` if the pattern is invalid in JSON Schema. */
export function compilePattern(text: string): RegExp | undefined {
  try {
    return new RegExp(text, "u");
  } catch {
    // The flag `u` rejects escapes that are common without it, such as `\_`.
    return undefined;
  }
}

export const parsePointer = (pointer: string): Path =>
  pointer
    .split("/")
    .slice(1)
    .map((name) => decodeURIComponent(name).replaceAll("~1", "/").replaceAll("~0", "~"));
