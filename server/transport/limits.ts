// Transport limits and their defaults. Limits are per connection unless stated otherwise. DESIGN.md lists the attack
// that each one mitigates.

export interface TransportLimits {
  /** Maximum open connections per ConnectionMux. Beyond it, an unauthenticated connection is closed, or else the new one. */
  readonly maxConnections: number;
  /** Maximum concurrent TLS handshakes. Beyond it, an old handshake is closed. */
  readonly maxHandshakes: number;
  /** Beyond this many from one remote address, its stalled handshakes are closed. */
  readonly maxHandshakesPerAddress: number;
  /** Timeout for the TLS handshake, and separately for the first bytes of HTTP/2 or HTTP/1.1. */
  readonly handshakeTimeoutMs: number;

  /**
   * SETTINGS_MAX_CONCURRENT_STREAMS. Reset streams count until their handlers finish. Further streams get
   * REFUSED_STREAM.
   */
  readonly maxStreams: number;
  /** Maximum size of a request message after decompression. Larger messages fail with RESOURCE_EXHAUSTED. */
  readonly maxReceiveMessageBytes: number;
  /** Maximum size of a response message. Larger messages fail with RESOURCE_EXHAUSTED. */
  readonly maxSendMessageBytes: number;

  /** SETTINGS_MAX_HEADER_LIST_SIZE (RFC 9113 section 6.5.2). Larger requests are rejected with 431. */
  readonly maxHeaderListBytes: number;
  /** Maximum size of an encoded header block. Exceeding it closes the connection with ENHANCE_YOUR_CALM. */
  readonly maxHeaderBlockBytes: number;
  /** Maximum CONTINUATION frames per header block. Exceeding it closes the connection with ENHANCE_YOUR_CALM. */
  readonly maxContinuationFrames: number;

  /** The receive window of each stream (SETTINGS_INITIAL_WINDOW_SIZE). */
  readonly streamWindowBytes: number;
  /** The receive window of the connection. */
  readonly connectionWindowBytes: number;
  /**
   * Maximum buffered request bytes: incomplete messages, and messages that a handler has not read yet. A call that
   * would exceed it fails with RESOURCE_EXHAUSTED.
   */
  readonly maxReceiveBufferBytes: number;
  /**
   * Maximum buffered response bytes, applied separately to responses up to 1 MiB and to larger ones. Above half of the
   * limit, the client's range reads are delayed. Above the limit, further responses fail with RESOURCE_EXHAUSTED.
   * Streaming handlers see backpressure much earlier. A single response may exceed the limit.
   */
  readonly maxSendBufferBytes: number;
  /** Server-wide totals for the two buffer limits above. */
  readonly maxServerReceiveBufferBytes: number;
  readonly maxServerSendBufferBytes: number;
  /** Server-wide memory for requests whose handlers are running. Further calls fail with RESOURCE_EXHAUSTED. */
  readonly maxServerRequestBytes: number;
  /**
   * Maximum memory for the headers of open streams, per connection and server-wide. Further streams get REFUSED_STREAM.
   */
  readonly maxHeadersHeldBytes: number;
  readonly maxServerHeadersHeldBytes: number;
  /** High-water mark of the socket's write buffer. Above it, the connection stops reading and sending DATA. */
  readonly maxSocketBacklogBytes: number;
  /** Bytes read from one connection before yielding to the event loop. Each request adds a few hundred bytes. */
  readonly maxReadBytesPerTurn: number;

  /** Timeout for receiving the rest of a frame or header block. On expiry, the connection is closed with GOAWAY. */
  readonly incompleteFrameTimeoutMs: number;
  /** Timeout for receiving the request message of a unary or server-streaming call (DEADLINE_EXCEEDED). */
  readonly requestTimeoutMs: number;
  /**
   * Time that a buffered response may make no progress before its stream is reset (HTTP/1.1: its connection closed).
   */
  readonly sendStallTimeoutMs: number;
  /** Replaces `sendStallTimeoutMs` while the server-wide response pool is at least half full. */
  readonly congestedStallTimeoutMs: number;

  /**
   * Rate limit for frames that a well-behaved client rarely sends: resets, malformed requests, SETTINGS, PRIORITY,
   * PING, empty DATA and unsolicited WINDOW_UPDATE. A reset of a long-lived stream counts as 0.1. These are free: one PING
   * after each response; the reset of a stream that has a deadline or a response; and, for each opened stream, one reset
   * and one DATA frame that arrive after the server has closed it. The token bucket holds `abuseBurst` tokens and refills
   * at `abusePerSecond`. Exceeding it closes the connection with ENHANCE_YOUR_CALM.
   */
  readonly abuseBurst: number;
  readonly abusePerSecond: number;
}

const kibibyte = 1024;
const mebibyte = 1024 * kibibyte;

/** Memory that each connection may use from a pool even when other clients have exhausted it. */
export const guaranteedConnectionBytes = 64 * kibibyte;
/** Approximate memory of an open stream and its call, without headers and messages. */
export const streamOverheadBytes = 2 * kibibyte;

/** Applies the defaults. The default receive buffers grow to hold several messages of the maximum size. */
export function completeLimits(limits: Partial<TransportLimits>): TransportLimits {
  const complete = { ...defaultLimits, ...limits };
  const receivable = 4 * complete.maxReceiveMessageBytes;
  return {
    ...complete,
    maxReceiveBufferBytes: limits.maxReceiveBufferBytes ?? Math.max(complete.maxReceiveBufferBytes, receivable),
    maxServerReceiveBufferBytes:
      limits.maxServerReceiveBufferBytes ?? Math.max(complete.maxServerReceiveBufferBytes, 2 * receivable),
  };
}

export const defaultLimits: TransportLimits = {
  maxConnections: 20_000,
  maxHandshakes: 2_000,
  maxHandshakesPerAddress: 500,
  handshakeTimeoutMs: 10_000,
  maxStreams: 10_000,
  // As in etcd: --max-request-bytes (1.5 MiB) plus 512 KiB of gRPC overhead.
  maxReceiveMessageBytes: 2 * mebibyte,
  maxSendMessageBytes: 0x7fff_ffff,
  // The odd value tells the SDK that no HTTP/2 proxy is in between (`sdk/connection/http2-session.ts`).
  maxHeaderListBytes: 64 * kibibyte + 1,
  maxHeaderBlockBytes: 64 * kibibyte,
  maxContinuationFrames: 16,
  streamWindowBytes: 256 * kibibyte,
  connectionWindowBytes: mebibyte,
  maxReceiveBufferBytes: 64 * mebibyte,
  maxSendBufferBytes: 64 * mebibyte,
  maxServerReceiveBufferBytes: 512 * mebibyte,
  maxServerSendBufferBytes: 512 * mebibyte,
  maxServerRequestBytes: 256 * mebibyte,
  maxHeadersHeldBytes: 32 * mebibyte,
  maxServerHeadersHeldBytes: 256 * mebibyte,
  maxSocketBacklogBytes: 256 * kibibyte,
  maxReadBytesPerTurn: 256 * kibibyte,
  incompleteFrameTimeoutMs: 10_000,
  requestTimeoutMs: 60_000,
  sendStallTimeoutMs: 120_000,
  congestedStallTimeoutMs: 10_000,
  abuseBurst: 2_000,
  abusePerSecond: 500,
};
