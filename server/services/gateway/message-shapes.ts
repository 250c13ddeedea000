// Protobuf message descriptors for the gateway, indexed by JSON field name and by field number.
import { enumShapes, type FieldShape, messageShapes } from "../../../proto/gen/descriptors.ts";

/** The scalar types that the etcd API uses. */
export type Scalar = "bytes" | "string" | "bool" | "int64" | "uint64" | "uint32";

export interface Field extends FieldShape {
  readonly scalar: Scalar | undefined;
  /** For an enum field, the mappings between names and numbers. */
  readonly enumeration:
    | { readonly numbers: ReadonlyMap<string, number>; readonly names: readonly string[] }
    | undefined;
  /** The field's position in its message, used as a bit index to detect duplicate fields. */
  readonly index: number;
}

export interface Message {
  readonly byNumber: readonly (Field | undefined)[];
  /** Keyed by both the proto name and the JSON name. */
  readonly byName: ReadonlyMap<string, Field>;
}

const scalars = new Set<string>(["bytes", "string", "bool", "int64", "uint64", "uint32"] satisfies Scalar[]);
const messages = new Map<string, Message>();

/** Returns the descriptor of the message type with this full name. */
export function messageOf(name: string): Message {
  const known = messages.get(name);
  if (known !== undefined) return known;
  const shapes = messageShapes[name];
  if (shapes === undefined) throw new Error(`unknown protobuf message type ${name}`);
  const fields = shapes.map(toField);
  const byNumber: (Field | undefined)[] = [];
  for (const field of fields) byNumber[field.number] = field;
  const message = {
    byNumber,
    byName: new Map(
      fields.flatMap((each) => [
        [each.name, each],
        [each.jsonName, each],
      ]),
    ),
  };
  messages.set(name, message);
  return message;
}

function toField(shape: FieldShape, index: number): Field {
  const scalar = scalars.has(shape.type) ? (shape.type as Scalar) : undefined;
  const values = enumShapes[shape.type];
  if (scalar === undefined && values === undefined && messageShapes[shape.type] === undefined) {
    throw new Error(`unsupported type ${shape.type} of field ${shape.name}`);
  }
  if (values === undefined) return { ...shape, scalar, enumeration: undefined, index };
  const names: string[] = [];
  for (const [name, number] of Object.entries(values)) names[number] = name;
  return { ...shape, scalar, enumeration: { numbers: new Map(Object.entries(values)), names }, index };
}
