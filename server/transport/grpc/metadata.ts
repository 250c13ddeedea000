// The metadata of requests. No service uses binary metadata or sends any in a response, as in etcd.
import type { RequestMetadata } from "../call-context.ts";
import { type HeaderField, headerToken } from "../hpack/header-field.ts";
import { headerTableBytesDefault } from "../http2-constants.ts";

export const isValidMetadataValue = (value: string): boolean => /^[ -~]*$/.test(value);

const isMetadataField = ({ token }: HeaderField): boolean =>
  token === headerToken.other || token === headerToken.host || token === headerToken.contentLength;

/**
 * Remembers the metadata of a connection's last request. Requests with a deadline differ in `grpc-timeout`, but their
 * other fields come from the HPACK table, and are therefore the same objects.
 */
export class RequestMetadataCache {
  #fields: readonly HeaderField[] = [];
  #metadata: RequestMetadata | undefined;

  of(fields: readonly HeaderField[]): RequestMetadata {
    if (this.#metadata !== undefined && this.#matches(fields)) return this.#metadata;
    const metadata = metadataOf(fields);
    // An idle connection must not retain large headers, which are charged to the budget only while a call is open.
    if (fields.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0) > headerTableBytesDefault) return metadata;
    this.#fields = fields;
    this.#metadata = metadata;
    return metadata;
  }

  #matches(fields: readonly HeaderField[]): boolean {
    if (fields === this.#fields) return true;
    if (fields.length !== this.#fields.length) return false;
    for (let i = 0; i < fields.length; i++) {
      const field = fields[i]!;
      const known = this.#fields[i]!;
      if (field !== known && (isMetadataField(field) || isMetadataField(known))) return false;
    }
    return true;
  }
}

/** Collects the headers that the transport does not consume. Values that are not printable ASCII are dropped. */
function metadataOf(fields: readonly HeaderField[]): RequestMetadata {
  const metadata = new Map<string, string>();
  for (const { name, value } of fields.filter(isMetadataField)) {
    if (isValidMetadataValue(value)) metadata.set(name, metadata.has(name) ? `${metadata.get(name)}, ${value}` : value);
  }
  return metadata;
}
