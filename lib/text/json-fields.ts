// Reads JSON that any client may have written.

export type JsonFields = { readonly [name: string]: unknown };

export const isObject = (value: unknown): value is JsonFields =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** Returns the fields of an object, or `{}` for any other value. */
export const fieldsOf = (value: unknown): JsonFields => (isObject(value) ? value : {});

/** `JSON.parse` accepts any depth, but `JSON.stringify` and schemas are recursive, and overflow the stack. */
export const maxJsonDepth = 1000;

/** Returns whether the arrays and objects of a JSON text are nested more than `maxDepth` levels deep. It takes linear time. */
export function isTooDeep(text: string, maxDepth = maxJsonDepth): boolean {
  if (text.length <= maxDepth) return false;
  for (let at = 0, depth = 0; at < text.length; at++) {
    const character = text[at];
    if (character === '"') at = endOfString(text, at);
    else if (character === "]" || character === "}") depth--;
    else if ((character === "[" || character === "{") && ++depth > maxDepth) return true;
  }
  return false;
}

/** Returns the offset of the quote that closes the string at `start`, or the end of the text. */
function endOfString(text: string, start: number): number {
  for (let end = text.indexOf('"', start + 1); end >= 0; end = text.indexOf('"', end + 1)) {
    let backslashes = 0;
    while (text[end - backslashes - 1] === "\\") backslashes++;
    if (backslashes % 2 === 0) return end;
  }
  return text.length;
}

/** @throws TypeError if the text {@link isTooDeep}. */
export function checkJsonDepth(text: string, maxDepth = maxJsonDepth): void {
  if (isTooDeep(text, maxDepth)) throw new TypeError(`the JSON is nested more than ${maxDepth} levels deep`);
}

/** `JSON.parse`, after {@link checkJsonDepth}. */
export function parseLimitedJson(text: string, maxDepth = maxJsonDepth): unknown {
  checkJsonDepth(text, maxDepth);
  return JSON.parse(text);
}

/** Returns the fields of a JSON object, or `{}` for any other string. */
export function parseFields(text: string): JsonFields {
  try {
    return fieldsOf(parseLimitedJson(text));
  } catch {
    return {};
  }
}

/** Returns `undefined` unless a field is the text of a valid time. */
export const toDate = (value: unknown): Date | undefined =>
  typeof value === "string" && !Number.isNaN(Date.parse(value)) ? new Date(value) : undefined;
