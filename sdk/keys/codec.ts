// Codecs convert between stored bytes and application values.

import { isPromiseLike } from "../../lib/async/maybe-promise.ts";
import { checkJsonDepth } from "../../lib/text/json-fields.ts";
import { CodecError } from "../errors.ts";
import { encodeText } from "./keys.ts";
import { stringifyLossless } from "./lossless-json.ts";

/**
 * Converts values to bytes and back. `decode` may return a promise, for asynchronous schemas. The SDK wraps errors from
 * either method in a {@link CodecError} that names the key.
 */
export interface Codec<Out, In = Out> {
  readonly name: string;
  /** Converts a value to the bytes to store. */
  encode(value: In): Uint8Array;
  /** Converts stored bytes to a value. Throws if they are invalid. A watch decodes up to 64 values concurrently. */
  decode(bytes: Uint8Array): Out | PromiseLike<Out>;
}

/** The constructor copies faster than `from`, but would take a number from a JavaScript caller for a length. */
const copyOfBytes = (bytes: Uint8Array): Uint8Array =>
  ArrayBuffer.isView(bytes) ? new Uint8Array(bytes) : Uint8Array.from(bytes);

const strictDecoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/**
 * UTF-8 strings; the default codec. Invalid UTF-8 is an error instead of being replaced: use `bytesCodec` for binary values.
 */
export const stringCodec: Codec<string> = {
  name: "string",
  encode: (value) => {
    // JavaScript callers are not type-checked.
    if (typeof value !== "string") throw new TypeError("expected a string; pass another codec for other values");
    // A lone surrogate would be stored as U+FFFD and would not round-trip.
    if (!value.isWellFormed())
      throw new TypeError("the string contains a lone surrogate and cannot be encoded as UTF-8");
    return encodeText(value);
  },
  decode: (bytes) => strictDecoder.decode(bytes),
};

/** Raw bytes. They are copied in both directions, so the caller may reuse its buffers. */
export const bytesCodec: Codec<Uint8Array> = {
  name: "bytes",
  encode: copyOfBytes,
  decode: copyOfBytes,
};

/**
 * The part of the Standard Schema interface (version 1) that is used here; zod, valibot and arktype schemas have it.
 * See https://standardschema.dev.
 */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    /** Returns the parsed value, or the validation issues. */
    readonly validate: (value: unknown) => StandardResult<Output> | Promise<StandardResult<Output>>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/** The result of a Standard Schema validation. */
type StandardResult<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly StandardIssue[] };

/** One validation error of a Standard Schema. */
export interface StandardIssue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** The input type of a Standard Schema. */
export type SchemaInput<S> = S extends StandardSchema<infer Input, infer _Output> ? Input : never;
/** The output type of a Standard Schema. */
export type SchemaOutput<S> = S extends StandardSchema<infer _Input, infer Output> ? Output : never;

/**
 * JSON without a schema. Values decode to `unknown`, and may be nested 1,000 levels deep. A write is refused if JSON would
 * drop content: a Map, Set, Error, function, invalid Date, NaN, or `undefined` in an array. A valid Date becomes a string.
 */
export function jsonCodec(): Codec<unknown>;
/**
 * JSON that is validated with a Standard Schema. Values decode to the schema's output type. A write is also refused if the
 * schema rejects the value's JSON, in which a Date is a string. The value is stored as it was given, without transforms.
 * Writers wait for an asynchronous schema, which a direct call of `encode` cannot.
 */
export function jsonCodec<S extends StandardSchema>(schema: S): Codec<SchemaOutput<S>, SchemaInput<S>>;
export function jsonCodec(schema?: StandardSchema): Codec<unknown> {
  const decode = (stored: Uint8Array): unknown => {
    const parsed = parseJson(strictDecoder.decode(stored));
    return schema === undefined ? parsed : validate(schema, parsed);
  };
  if (schema === undefined) return { name: "json", encode: serializeJson, decode };
  const encode = (value: unknown): Uint8Array => {
    const bytes = serializeJson(value);
    const output = decode(bytes);
    // It is too late to refuse the value. `encodeForWrite` runs the steps itself, and passes the promise on.
    if (isPromiseLike(output)) output.then(undefined, () => undefined);
    return bytes;
  };
  const steps: EncodingSteps<unknown> = { serialize: serializeJson, check: decode };
  return { name: "json", encode: Object.assign(encode, { [stepsKey]: steps }), decode };
}

/** The parts of an `encode` that validates. They are a property of that function, so a codec that replaces it has none. */
interface EncodingSteps<In> {
  serialize(value: In): Uint8Array;
  /** Throws, or returns a promise that rejects, if no reader would accept the bytes. */
  check(bytes: Uint8Array): unknown;
}

const stepsKey = Symbol.for("quorate.encodingSteps");

const stepsOf = <In>({ encode }: Codec<unknown, In>): EncodingSteps<In> | undefined =>
  (encode as { readonly [stepsKey]?: EncodingSteps<In> } | undefined)?.[stepsKey];

function serializeJson(value: unknown): Uint8Array {
  const text = stringifyLossless(value);
  checkJsonDepth(text);
  return stringCodec.encode(text);
}

/** The errors of `JSON.parse` quote the text, which may be a secret. They are logged, and stored in dead letters. */
function parseJson(text: string): unknown {
  checkJsonDepth(text);
  try {
    return JSON.parse(text);
  } catch (error) {
    const position = / in JSON( at position \d+)/.exec((error as Error).message)?.[1] ?? "";
    throw new SyntaxError(`invalid JSON${position}`);
  }
}

/**
 * Validates a value with a Standard Schema and returns its output, as a promise if the schema is asynchronous.
 *
 * @throws {CodecError} If the value is invalid.
 */
export function validate<Output>(schema: StandardSchema<unknown, Output>, value: unknown): Output | Promise<Output> {
  const result = schema["~standard"].validate(value);
  return result instanceof Promise ? result.then(outputOf) : outputOf(result);
}

/** Converts issues to plain objects and arrays, with paths of strings. ArkType uses subclasses of `Array`. */
export const plainIssues = (issues: readonly StandardIssue[]) =>
  Array.from(issues, ({ path = [], message }) => ({
    path: Array.from(path, (step) => String(typeof step === "object" ? step.key : step)),
    message,
  }));

function outputOf<Output>(result: StandardResult<Output>): Output {
  if (result.issues === undefined) return result.value;
  const issues = plainIssues(result.issues);
  const texts = issues.map(({ path, message }) => (path.length === 0 ? message : `${path.join(".")}: ${message}`));
  throw new CodecError(`schema validation failed: ${texts.join("; ")}`, { issues });
}

/** A value that is about to be written. */
export interface EncodedValue {
  readonly bytes: Uint8Array;
  /** Set if the schema is asynchronous. The write must wait for it, and it rejects with a {@link CodecError}. */
  readonly validation: Promise<unknown> | undefined;
}

/** Encodes a value for any writer, and checks that the codec's schema accepts the result. Throws like {@link encodeValue}. */
export function encodeForWrite<In>(codec: Codec<unknown, In>, value: In, key: string): EncodedValue {
  const bytes = encodeValue(codec, value, key);
  const refuse = (cause: unknown): never => {
    const reason = `${describeCodecError(codec, cause)}; the schema must accept the value's JSON, in which a Date is a string, as for z.coerce.date()`;
    throw new CodecError(`failed to encode the value of ${key}: ${reason}`, { cause, key });
  };
  try {
    const output = stepsOf(codec)?.check(bytes);
    const validation = isPromiseLike(output) ? Promise.resolve(output).catch(refuse) : undefined;
    // An operation that is never committed has nobody to tell.
    validation?.catch(() => undefined);
    return { bytes, validation };
  } catch (cause) {
    return refuse(cause);
  }
}

/**
 * Encodes a value without its schema, because a stored value that it is compared with may be invalid too. Throws a
 * {@link CodecError} that names `key` on failure.
 */
export function encodeValue<In>(codec: Codec<unknown, In>, value: In, key: string): Uint8Array {
  try {
    const encoded: unknown = stepsOf(codec)?.serialize(value) ?? codec.encode(value);
    if (encoded instanceof Uint8Array) return encoded;
    throw new TypeError(`expected the codec to return a Uint8Array, got ${typeof encoded}`);
  } catch (cause) {
    throw new CodecError(`failed to encode the value of ${key}: ${describeCodecError(codec, cause)}`, { cause, key });
  }
}

/**
 * Decodes a stored value. Throws a {@link CodecError} that names `key` on failure. Returns a promise only if the codec
 * does, which avoids one promise per key in large lists.
 */
export function decodeValue<Out>(codec: Codec<Out, never>, stored: Uint8Array, key: string): Out | Promise<Out> {
  const failed = (cause: unknown): never => {
    throw new CodecError(`failed to decode the value of ${key}: ${describeCodecError(codec, cause)}`, { cause, key });
  };
  try {
    const value = codec.decode(stored);
    return isPromiseLike(value) ? Promise.resolve(value).catch(failed) : value;
  } catch (cause) {
    return failed(cause);
  }
}

/** Some schemas have `encode` and `decode` methods too, so JavaScript callers may pass one as a codec by mistake. */
const describeCodecError = (codec: { readonly name: string }, cause: unknown): string =>
  "~standard" in codec
    ? "got a schema instead of a codec; use `codec: jsonCodec(schema)`"
    : `${codec.name}: ${messageOf(cause)}`;

const messageOf = (cause: unknown): string => (cause instanceof Error ? cause.message : String(cause));

/** Options that have a codec. Without one, values are strings, so a read accepts a type argument only with this. */
export interface WithCodec<T> {
  /** Decodes the values. */
  readonly codec: Codec<T, never>;
}
