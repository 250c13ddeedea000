// `JSON.stringify` writes `{}` for a Map and `null` for NaN, and leaves out a function, all without an error.

import { types } from "node:util";

/**
 * Like `JSON.stringify`, but refuses a value whose content that would drop. A property that is `undefined` has none, and
 * an object with a `toJSON` method, such as a valid Date, decides what its content is.
 *
 * @throws {TypeError} The message names the property and its type, but no value, which may be a secret.
 */
export function stringifyLossless(value: unknown): string {
  const text = JSON.stringify(value, refuseLoss);
  if (text === undefined) throw new TypeError(`a value of type ${typeof value} cannot be serialized as JSON`);
  return text;
}

/** A replacer, so `value` is the result of `toJSON` if the property has that method. */
function refuseLoss(this: { readonly [key: string]: unknown }, key: string, value: unknown): unknown {
  const lost = value === null && isInvalidDate(this[key]) ? "an invalid Date" : describeLoss(value, this);
  if (lost === undefined) return value;
  const place = key === "" ? "the value" : Array.isArray(this) ? `element ${key}` : `the property "${key}"`;
  throw new TypeError(`${place} is ${lost}, which JSON cannot represent; convert it, or leave it out`);
}

const isInvalidDate = (value: unknown): boolean => types.isDate(value) && Number.isNaN(value.getTime());

function describeLoss(value: unknown, holder: object): string | undefined {
  switch (typeof value) {
    case "number":
      return Number.isFinite(value) ? undefined : String(value);
    case "function":
    case "symbol":
      return `a ${typeof value}`;
    case "undefined":
      return Array.isArray(holder) ? "undefined" : undefined;
    case "object":
      return value === null || Array.isArray(value) ? undefined : describeObjectLoss(value, holder);
    default:
      return undefined;
  }
}

function describeObjectLoss(value: object, holder: object): string | undefined {
  const prototype: object | null = Object.getPrototypeOf(value);
  if (prototype === null || prototype === Object.prototype || types.isTypedArray(value)) return undefined;
  if (types.isBoxedPrimitive(value)) return describeLoss(value.valueOf(), holder);
  const isOpaque = types.isMap(value) || types.isSet(value) || types.isNativeError(value) || value instanceof Error;
  if (!isOpaque && (Object.keys(value).length > 0 || !hasHiddenContent(value))) return undefined;
  return `an instance of ${value.constructor?.name || "a class"}`;
}

/** A built-in class, such as RegExp or Headers, has a tag. Another class shows its private fields through getters. */
function hasHiddenContent(value: object): boolean {
  if (Object.prototype.toString.call(value) !== "[object Object]") return true;
  // The last prototype is that of `Object`, perhaps of another realm, and has the getter `__proto__`.
  for (
    let type = Object.getPrototypeOf(value);
    Object.getPrototypeOf(type) !== null;
    type = Object.getPrototypeOf(type)
  )
    if (Object.values(Object.getOwnPropertyDescriptors(type)).some(({ get }) => get !== undefined)) return true;
  return false;
}
