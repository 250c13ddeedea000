// Implements nice-grpc's Metadata interface. Multiple string values are joined with a comma. Binary values have keys
// that end in `-bin` and are base64-encoded on the wire.
import type { Metadata, MetadataValue } from "nice-grpc-common";
import { type HeaderField, headerToken } from "../hpack/header-field.ts";
import type { ResponseFields } from "../hpack/hpack-encoder.ts";
import { headerTableBytesDefault } from "../http2-constants.ts";

type Value = string | Uint8Array;

const isBinaryName = (name: string): boolean => name.endsWith("-bin");
const validName = /^[0-9a-z_.-]+$/;
const validText = /^[ -~]*$/;

/** Response headers reserved by the gRPC protocol. */
const reserved = new Set([
  "content-type",
  "te",
  "grpc-status",
  "grpc-message",
  "grpc-encoding",
  "grpc-accept-encoding",
]);

const isMetadataField = ({ token }: HeaderField): boolean =>
  token === headerToken.other || token === headerToken.host || token === headerToken.contentLength;

/**
 * Remembers the metadata of a connection's last request. Requests with a deadline differ in `grpc-timeout`, but their
 * other fields come from the HPACK table, and are therefore the same objects.
 */
export class RequestMetadataCache {
  #fields: readonly HeaderField[] = [];
  #metadata: CallMetadata | undefined;

  /** See {@link CallMetadata.fromRequest}. */
  of(fields: readonly HeaderField[]): CallMetadata {
    if (this.#metadata !== undefined && this.#matches(fields)) return this.#metadata;
    const metadata = CallMetadata.fromRequest(fields);
    // An idle connection must not retain large headers, which are charged to the budget only while a call is open.
    if (fields.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0) > headerTableBytesDefault) return metadata;
    this.#fields = fields;
    this.#metadata = metadata;
    return metadata;
  }

  #matches(fields: readonly HeaderField[]): boolean {
    if (fields.length !== this.#fields.length) return false;
    for (let i = 0; i < fields.length; i++) {
      const field = fields[i]!;
      const known = this.#fields[i]!;
      if (field !== known && (isMetadataField(field) || isMetadataField(known))) return false;
    }
    return true;
  }
}

export class CallMetadata implements Metadata {
  readonly #values = new Map<string, Value[]>();
  #isFrozen = false;

  /**
   * Builds metadata from the request headers that the transport does not consume. Values that are not printable ASCII
   * are dropped. The result is immutable, because requests with identical headers share it.
   */
  static fromRequest(fields: readonly HeaderField[]): CallMetadata {
    const metadata = new CallMetadata();
    for (const { name, value } of fields.filter(isMetadataField)) {
      if (!isBinaryName(name)) {
        if (validText.test(value)) metadata.#append(name, value);
      } else for (const part of value.split(",")) metadata.#append(name, Buffer.from(part.trim(), "base64"));
    }
    metadata.#freeze();
    return metadata;
  }

  #freeze(): void {
    this.#isFrozen = true;
  }

  #assertMutable(): void {
    if (this.#isFrozen) throw new Error("request metadata is read-only");
  }

  get isEmpty(): boolean {
    return this.#values.size === 0;
  }

  set<Key extends string>(key: Key, value: MetadataValue<Key> | MetadataValue<Key>[]): Metadata {
    this.#assertMutable();
    const name = key.toLowerCase();
    const values = (Array.isArray(value) ? value : [value]) as Value[];
    for (const item of values) check(name, item);
    if (values.length === 0) this.#values.delete(name);
    else this.#values.set(name, isBinaryName(name) ? [...values] : [values.join(", ")]);
    return this;
  }

  append<Key extends string>(key: Key, value: MetadataValue<Key>): Metadata {
    this.#assertMutable();
    const name = key.toLowerCase();
    check(name, value);
    this.#append(name, value);
    return this;
  }

  delete(key: string): void {
    this.#assertMutable();
    this.#values.delete(key.toLowerCase());
  }

  get<Key extends string>(key: Key): MetadataValue<Key> | undefined {
    return this.#values.get(key.toLowerCase())?.[0] as MetadataValue<Key> | undefined;
  }

  getAll<Key extends string>(key: Key): MetadataValue<Key>[] {
    return (this.#values.get(key.toLowerCase()) ?? []) as MetadataValue<Key>[];
  }

  has(key: string): boolean {
    return this.#values.has(key.toLowerCase());
  }

  [Symbol.iterator](): IterableIterator<[string, Value[]]> {
    return this.#values[Symbol.iterator]();
  }

  #append(name: string, value: Value): void {
    const values = this.#values.get(name);
    if (values === undefined) this.#values.set(name, [value]);
    else if (isBinaryName(name)) values.push(value);
    else values[0] = `${values[0]}, ${value}`;
  }
}

/** Converts metadata to response header fields, omitting reserved keys. */
export function toResponseFields(metadata: Metadata): ResponseFields {
  const fields: [string, string][] = [];
  for (const [name, values] of metadata) {
    if (reserved.has(name)) continue;
    for (const value of values) fields.push([name, typeof value === "string" ? value : toUnpaddedBase64(value)]);
  }
  return fields;
}

/** The gRPC specification says that senders should omit base64 padding. */
function toUnpaddedBase64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("base64").replace(/=+$/, "");
}

function check(name: string, value: unknown): void {
  if (!validName.test(name))
    throw new Error(`invalid metadata key ${JSON.stringify(name)}: contains illegal characters`);
  if (isBinaryName(name)) {
    if (!(value instanceof Uint8Array))
      throw new Error(`invalid metadata value for ${name}: keys ending in -bin require a Uint8Array`);
  } else if (typeof value !== "string")
    throw new Error(`invalid metadata value for ${name}: expected a string, or a key ending in -bin`);
  else if (!validText.test(value)) throw new Error(`invalid metadata value for ${name}: expected printable ASCII`);
}
