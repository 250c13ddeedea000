// Describes the input of a schema as JSON Schema. Without its types, a schema that coerces or catches would accept the
// wrong reading of a text.
import type { SchemaObject as Schema } from "@cfworker/json-schema";
import type { StandardSchema } from "../../sdk/index.ts";
import { valueAt } from "./config-tree.ts";
import { jsonSchemaOf } from "./json-schema.ts";

/** Describes a part of a schema. A missing part accepts anything. */
type Describe = (part?: object) => Schema;

/** Returns what the schema's library reveals. The result may have cycles, and the keyword `preprocess` holds a function. */
export function hintsOf(schema: StandardSchema): Schema {
  // Zod 3 and zod/mini have no export, and that of zod 4 omits preprocessors.
  if (zodDefinitionOf(schema) !== undefined) return describeLazily(schema, describeZod);
  const isValibot = schema["~standard"].vendor === "valibot";
  return orAnything(() => jsonSchemaOf(schema) ?? (isValibot ? describeLazily(schema, describeValibot) : {}));
}

/** Describes each part at its first use, because a recursive schema may have infinitely many. */
function describeLazily(root: object, describeOne: (part: object, describe: Describe) => Schema): Schema {
  const described = new WeakMap<object, Schema>();
  const resolve = (part: object): Schema =>
    described.getOrInsertComputed(part, () => orAnything(() => describeOne(part, describe)));
  const describe: Describe = (part) => ({
    get allOf() {
      return [part === undefined ? {} : resolve(part)];
    },
  });
  return describe(root);
}

function orAnything(describe: () => Schema): Schema {
  try {
    return describe();
  } catch {
    // The schema cannot be described. Its reads and issues still guide the binding.
    return {};
  }
}

const describeProperties = (parts: object, describe: Describe): Record<string, Schema> =>
  Object.fromEntries(Object.entries(parts).map(([name, part]) => [name, describe(part)]));

/** The properties of a definition that are used, in zod 4 (https://zod.dev/packages/core) or zod 3. */
type ZodDefinition = Partial<
  Record<"innerType" | "schema" | "in" | "out" | "left" | "right" | "element" | "keyType" | "valueType", object> & {
    readonly rest: object | null;
    readonly typeName: string;
    readonly type: unknown;
    readonly shape: object | (() => object);
    readonly catchall: object;
    readonly unknownKeys: string;
    readonly options: readonly object[];
    readonly items: readonly object[];
    readonly entries: object;
    readonly values: object;
    readonly value: unknown;
    readonly getter: () => object;
    readonly transform: unknown;
    readonly effect: { readonly type: string; readonly transform?: unknown };
  }
>;

const zodDefinitionOf = (schema: object | undefined) =>
  (valueAt(schema, ["_zod", "def"]) ?? valueAt(schema, ["_def"])) as ZodDefinition | undefined;

const zodTypeOf = ({ typeName, type }: ZodDefinition = {}): unknown =>
  typeName?.replace("Zod", "").toLowerCase() ?? type;

function describeZod(schema: object, describe: Describe): Schema {
  const def = zodDefinitionOf(schema)!;
  const type = zodTypeOf(def);
  switch (type) {
    case "string":
    case "number":
    case "boolean":
    case "null":
      return { type };
    case "template_literal":
      return { type: "string" };
    case "literal":
    case "enum":
    case "nativeenum":
      return { enum: Object.values(def.entries ?? def.values ?? [def.value]) };
    case "array":
      return { type, items: describe(def.element ?? (def.type as object)) };
    case "tuple":
      return { type: "array", prefixItems: def.items!.map(describe), items: describe(def.rest ?? undefined) };
    case "record":
      return { type: "object", propertyNames: describe(def.keyType), additionalProperties: describe(def.valueType) };
    case "object": {
      const properties = describeProperties(typeof def.shape === "function" ? def.shape() : def.shape!, describe);
      const hasCatchall = def.catchall !== undefined && zodTypeOf(zodDefinitionOf(def.catchall)) !== "never";
      const additionalProperties = hasCatchall ? describe(def.catchall) : def.unknownKeys === "passthrough" && {};
      return { type, properties, additionalProperties };
    }
    case "union":
    case "discriminatedunion":
      return { anyOf: def.options!.map(describe) };
    case "intersection":
      return { allOf: [describe(def.left), describe(def.right)] };
    case "nullable":
      return { anyOf: [describe(def.innerType), { type: "null" }] };
    case "lazy":
      return { allOf: [describe(def.getter!())] };
    case "branded":
      return { allOf: [describe(def.type as object)] };
    case "effects":
      return { allOf: [describe(def.schema)], preprocess: def.effect!.type === "preprocess" && def.effect!.transform };
    case "pipe":
    case "pipeline": {
      const first = zodDefinitionOf(def.in)!;
      const preprocess = first.type === "transform" && first.transform;
      return { allOf: [describe(preprocess ? def.out : def.in)], preprocess };
    }
    default:
      return { allOf: [describe(def.innerType)] };
  }
}

/** Valibot's own export is a separate package, but its schemas are plain objects with public properties. */
function describeValibot(schema: object, describe: Describe): Schema {
  const { type = "", literal, getter } = schema as { type?: string; literal?: unknown; getter?: () => object };
  const { options, items } = schema as Record<string, object[]>;
  const { wrapped, entries, key, value, item, rest } = schema as Record<string, object>;
  if (/^(string|number|boolean|null)$/.test(type)) return { type } as Schema;
  // A getter with a parameter depends on the input.
  if (getter?.length === 0) return { allOf: [describe(getter())] };
  if (/^(literal|picklist|enum)$/.test(type)) return { enum: options ?? [literal] };
  if (options) return { anyOf: options.map(describe) };
  if (wrapped) return { anyOf: /^null/.test(type) ? [describe(wrapped), { type: "null" }] : [describe(wrapped)] };
  if (item ?? items) return { type: "array", prefixItems: items?.map(describe) ?? [], items: describe(item ?? rest) };
  if (!entries && type !== "record") return {};
  const properties = describeProperties(entries ?? {}, describe);
  const additionalProperties = !/^(strict_)?object$/.test(type) && describe(value ?? rest);
  return { type: "object", properties, additionalProperties, propertyNames: describe(key) };
}
