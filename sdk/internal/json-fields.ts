// Reads JSON that any client may have written.

export type JsonFields = { readonly [name: string]: unknown };

export const isObject = (value: unknown): value is JsonFields =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** Returns the fields of an object, or `{}` for any other value. */
export const fieldsOf = (value: unknown): JsonFields => (isObject(value) ? value : {});

/** Returns the fields of a JSON object, or `{}` for any other string. */
export function parseFields(text: string): JsonFields {
  try {
    return fieldsOf(JSON.parse(text));
  } catch {
    return {};
  }
}
