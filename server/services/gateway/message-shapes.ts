// The .proto files' messages as the two directions of the gateway look them up: by a field's name in JSON, and by its number
// on the wire.
import { enumShapes, type FieldShape, messageShapes } from "../../../proto/gen/descriptors.ts";

/** Scalars that the API has. */
export type Scalar = "bytes" | "string" | "bool" | "int64" | "uint64" | "uint32";

export interface Field extends FieldShape {
  readonly scalar: Scalar | undefined;
  /** Values by name, and names by value. */
  readonly enumeration:
    | { readonly numbers: ReadonlyMap<string, number>; readonly names: readonly string[] }
    | undefined;
  /** Where the field stands in its message: a bit for each in a number tells which have been there. */
  readonly index: number;
}

export interface Message {
  readonly byNumber: readonly (Field | undefined)[];
  /** By either spelling. */
  readonly byName: ReadonlyMap<string, Field>;
}

const scalars = new Set<string>(["bytes", "string", "bool", "int64", "uint64", "uint32"] satisfies Scalar[]);
const messages = new Map<string, Message>();

/** @param name The full name of a message of the .proto files. */
export function messageOf(name: string): Message {
  const known = messages.get(name);
  if (known !== undefined) return known;
  const shapes = messageShapes[name];
  if (shapes === undefined) throw new Error(`no .proto file has a message ${name}`);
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
    throw new Error(`the gateway does not know the type ${shape.type} of ${shape.name}`);
  }
  if (values === undefined) return { ...shape, scalar, enumeration: undefined, index };
  const names: string[] = [];
  for (const [name, number] of Object.entries(values)) names[number] = name;
  return { ...shape, scalar, enumeration: { numbers: new Map(Object.entries(values)), names }, index };
}
