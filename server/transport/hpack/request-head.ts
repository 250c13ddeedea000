// A request's header list, validated against RFC 9113 section 8.
import { type HeaderField, headerToken } from "./header-field.ts";

export class RequestHead {
  readonly method: string;
  readonly path: string;
  /** The `:authority` pseudo-header, falling back to `host` and then to the empty string. */
  readonly authority: string;
  /** Empty if the header is absent. */
  readonly contentType: string;
  /** -1 if the header is absent. */
  readonly contentLength: number;
  /** The header fields, excluding pseudo-headers. */
  readonly fields: readonly HeaderField[];
  /** Size of the header list, as defined by HPACK. */
  readonly sizeBytes: number;

  private constructor(parts: HeadParts) {
    this.method = parts.method ?? "";
    this.path = parts.path ?? "";
    this.authority = parts.authority ?? parts.host ?? "";
    this.contentType = parts.contentType ?? "";
    this.contentLength = parts.contentLength;
    this.fields = parts.regular;
    this.sizeBytes = parts.sizeBytes;
  }

  /** Returns the request head, or the reason why the request is malformed (RFC 9113 section 8.1.1). */
  static from(fields: readonly HeaderField[]): RequestHead | string {
    const parts = new HeadParts();
    for (const field of fields) {
      const problem = field.isValid ? addField(parts, field) : `invalid header field ${JSON.stringify(field.name)}`;
      if (problem !== undefined) return problem;
    }
    if (parts.method === undefined) return "missing :method";
    if (parts.method === "CONNECT") return "CONNECT is not supported";
    if (parts.scheme === undefined) return "missing :scheme";
    if (parts.path === undefined) return "missing :path";
    if (!parts.path.startsWith("/") && !(parts.path === "*" && parts.method === "OPTIONS")) return "invalid :path";
    return new RequestHead(parts);
  }
}

/** Returns the reason if the request trailers are malformed. Their content is otherwise ignored. */
export function trailerProblem(fields: readonly HeaderField[]): string | undefined {
  for (const field of fields) {
    if (!field.isValid || field.name.startsWith(":")) return `invalid trailer field ${JSON.stringify(field.name)}`;
  }
  return undefined;
}

class HeadParts {
  method: string | undefined;
  scheme: string | undefined;
  path: string | undefined;
  authority: string | undefined;
  host: string | undefined;
  contentType: string | undefined;
  contentLength = -1;
  sizeBytes = 0;
  readonly regular: HeaderField[] = [];
}

/** Returns the reason if a pseudo-header is out of place. `earlier` is the value that it already has. */
function pseudoHeaderProblem(parts: HeadParts, { name }: HeaderField, earlier: string | undefined): string | undefined {
  if (parts.regular.length > 0) return `pseudo-header ${name} after a regular header`;
  return earlier === undefined ? undefined : `duplicate pseudo-header ${name}`;
}

/** Adds a valid field to `parts`. Returns the reason if it makes the header list malformed. */
function addField(parts: HeadParts, field: HeaderField): string | undefined {
  parts.sizeBytes += field.sizeBytes;
  const { method, scheme, path, authority } = parts;
  switch (field.token) {
    case headerToken.method:
      parts.method = field.value;
      return pseudoHeaderProblem(parts, field, method);
    case headerToken.scheme:
      parts.scheme = field.value;
      return pseudoHeaderProblem(parts, field, scheme);
    case headerToken.path:
      parts.path = field.value;
      return pseudoHeaderProblem(parts, field, path);
    case headerToken.authority:
      parts.authority = field.value;
      return pseudoHeaderProblem(parts, field, authority);
    case headerToken.host:
      parts.host = field.value;
      break;
    case headerToken.contentType:
      parts.contentType ??= field.value;
      break;
    case headerToken.contentLength: {
      const length = /^\d{1,15}$/.test(field.value) ? Number(field.value) : -1;
      if (length === -1 || (parts.contentLength !== -1 && parts.contentLength !== length)) {
        return "invalid content-length";
      }
      parts.contentLength = length;
      break;
    }
  }
  parts.regular.push(field);
  return undefined;
}
