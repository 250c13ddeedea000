// The metadata of requests. No service uses binary metadata or sends any in a response, as in etcd.
import type { RequestMetadata } from "../call-context.ts";
import { type HeaderField, headerToken } from "../hpack/header-field.ts";

export const isValidMetadataValue = (value: string): boolean => /^[ -~]*$/.test(value);

const isMetadataField = ({ token }: HeaderField): boolean =>
  token === headerToken.other || token === headerToken.host || token === headerToken.contentLength;

/** Collects the headers that the transport does not consume. Values that are not printable ASCII are dropped. */
export function metadataOf(fields: readonly HeaderField[]): RequestMetadata {
  const metadata = new Map<string, string>();
  for (const { name, value } of fields.filter(isMetadataField)) {
    if (isValidMetadataValue(value)) metadata.set(name, metadata.has(name) ? `${metadata.get(name)}, ${value}` : value);
  }
  return metadata;
}
