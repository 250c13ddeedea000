// An HPACK header field. Its token and validity are computed once, so fields served from the static or dynamic table
// need no string processing per request.

/** Identifies the header names that the server treats specially. All other names are 0. */
export const headerToken = {
  other: 0,
  method: 1,
  path: 2,
  scheme: 3,
  authority: 4,
  /** `:status`, `:protocol` or any other pseudo-header that is not valid in a request. */
  foreignPseudo: 5,
  /** Connection-specific fields, which make an HTTP/2 request malformed (RFC 9113 section 8.2.2). */
  connectionSpecific: 6,
  te: 7,
  contentType: 8,
  contentLength: 9,
  grpcTimeout: 10,
  grpcEncoding: 11,
  grpcAcceptEncoding: 12,
  acceptEncoding: 13,
  host: 14,
} as const;

export type HeaderToken = (typeof headerToken)[keyof typeof headerToken];

const tokens = new Map<string, HeaderToken>([
  [":method", headerToken.method],
  [":path", headerToken.path],
  [":scheme", headerToken.scheme],
  [":authority", headerToken.authority],
  ["connection", headerToken.connectionSpecific],
  ["proxy-connection", headerToken.connectionSpecific],
  ["keep-alive", headerToken.connectionSpecific],
  ["transfer-encoding", headerToken.connectionSpecific],
  ["upgrade", headerToken.connectionSpecific],
  ["te", headerToken.te],
  ["content-type", headerToken.contentType],
  ["content-length", headerToken.contentLength],
  ["grpc-timeout", headerToken.grpcTimeout],
  ["grpc-encoding", headerToken.grpcEncoding],
  ["grpc-accept-encoding", headerToken.grpcAcceptEncoding],
  ["accept-encoding", headerToken.acceptEncoding],
  ["host", headerToken.host],
]);

// RFC 9113 section 8.2.1: a name is a lowercase token. A value must not contain NUL, CR or LF, or start or end with
// whitespace.
const validName = /^:?[!#$%&'*+\-.^_`|~0-9a-z]+$/;
// biome-ignore lint/suspicious/noControlCharactersInRegex: those three are exactly what is forbidden
const validValue = /^(?![ \t])[^\x00\r\n]*(?<![ \t])$/;

/** Per-entry overhead that HPACK adds to the lengths of the name and value (RFC 7541 section 4.1). */
export const headerFieldOverheadBytes = 32;

export class HeaderField {
  readonly name: string;
  /** Decoded as Latin-1: one character per octet. */
  readonly value: string;
  readonly token: HeaderToken;
  /** The entry size: the lengths of the name and value plus {@link headerFieldOverheadBytes}. */
  readonly sizeBytes: number;
  /** False if this field alone makes a request malformed. */
  readonly isValid: boolean;

  constructor(name: string, value: string) {
    this.name = name;
    this.value = value;
    const token = tokens.get(name) ?? headerToken.other;
    this.token = token === headerToken.other && name.startsWith(":") ? headerToken.foreignPseudo : token;
    this.sizeBytes = name.length + value.length + headerFieldOverheadBytes;
    this.isValid =
      validName.test(name) &&
      validValue.test(value) &&
      this.token !== headerToken.foreignPseudo &&
      this.token !== headerToken.connectionSpecific &&
      (this.token !== headerToken.te || value === "trailers");
  }
}
