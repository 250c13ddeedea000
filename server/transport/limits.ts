// Every limit of the transport in one place, with what happens at it. DESIGN.md has the same table with the attack
// that each limit answers. All of them are per connection unless their text says otherwise.

export interface TransportLimits {
  /** Connections at once on one front door. One more is closed as soon as it is accepted. */
  readonly maxConnections: number;
  /** TLS handshakes that may be unfinished at once, in total and from one address. One more is closed. */
  readonly maxHandshakes: number;
  readonly maxHandshakesPerAddress: number;
  /** Time from accepting to the end of the TLS handshake, and again to the client preface or the first HTTP/1.1 byte. */
  readonly handshakeTimeoutMs: number;

  /**
   * Streams at once (announced as SETTINGS_MAX_CONCURRENT_STREAMS), counting those that the peer has reset while their
   * handlers still run. One more is refused with REFUSED_STREAM.
   */
  readonly maxStreams: number;
  /** Request message after decompression. Larger: RESOURCE_EXHAUSTED, as soon as its length is known. */
  readonly maxReceiveMessageBytes: number;
  /** Response message. Larger: RESOURCE_EXHAUSTED. */
  readonly maxSendMessageBytes: number;

  /** Decoded header list, as RFC 9113 section 6.5.2 counts it (announced). Larger: the request is answered with 431. */
  readonly maxHeaderListBytes: number;
  /** Encoded header block over HEADERS and CONTINUATION. Larger: GOAWAY ENHANCE_YOUR_CALM. */
  readonly maxHeaderBlockBytes: number;
  /** CONTINUATION frames of one block. More: GOAWAY ENHANCE_YOUR_CALM. */
  readonly maxContinuationFrames: number;

  /** What a client may send on one stream before a handler has taken it (announced as the initial window). */
  readonly streamWindowBytes: number;
  /** What a client may have under way on the whole connection. */
  readonly connectionWindowBytes: number;
  /**
   * Request bytes held for the connection: parts of messages, and messages that no handler has taken yet. The call
   * whose bytes would go over it ends with RESOURCE_EXHAUSTED.
   */
  readonly maxReceiveBufferBytes: number;
  /**
   * Response bytes that wait for the client's flow control, and as much again for responses above 1 MiB. While more than
   * half of this waits, no further read is begun for the client; while more than all of it waits, any other response ends
   * with RESOURCE_EXHAUSTED instead. Streaming handlers are held back long before. A single response may be larger.
   */
  readonly maxSendBufferBytes: number;
  /** The sums of the two above over all connections of a server. */
  readonly maxServerReceiveBufferBytes: number;
  readonly maxServerSendBufferBytes: number;
  /** Requests that handlers are at work on, over all connections. One more ends with RESOURCE_EXHAUSTED. */
  readonly maxServerRequestBytes: number;
  /** Decoded headers of the streams of a connection, and all streams with their headers. One more is refused with REFUSED_STREAM. */
  readonly maxHeadersHeldBytes: number;
  readonly maxServerHeadersHeldBytes: number;
  /** Bytes handed to a socket that the kernel has not taken: above it nothing more is read or sent until it drains. */
  readonly maxSocketBacklogBytes: number;
  /** Bytes read from one connection before others get their turn; each request counts as some hundred bytes more. */
  readonly maxReadBytesPerTurn: number;

  /** A frame, or a header block, that was begun must be complete within this time. Else: GOAWAY, close. */
  readonly incompleteFrameTimeoutMs: number;
  /** A call that needs one request message must have it within this time. Else: DEADLINE_EXCEEDED. */
  readonly requestTimeoutMs: number;
  /** Response bytes wait, and the client has taken none for this time: the stream is reset, or the connection closed. */
  readonly sendStallTimeoutMs: number;
  /** The same while the responses of all clients, above or below 1 MiB, take half of what the server has for them. */
  readonly congestedStallTimeoutMs: number;

  /**
   * Events that cost us and bring an honest client little: resets, malformed requests, SETTINGS, PRIORITY, pings, empty
   * DATA, window updates beyond what our data and the client's streams explain. Resets of streams that have been open
   * for a while, or are closed already, count a tenth. `abuseBurst` may come at once, `abusePerSecond` are
   * forgiven. More: GOAWAY ENHANCE_YOUR_CALM, close.
   */
  readonly abuseBurst: number;
  readonly abusePerSecond: number;
}

const kibibyte = 1024;
const mebibyte = 1024 * kibibyte;

/** What each connection may take from each pool while other clients have filled it. */
export const guaranteedConnectionBytes = 64 * kibibyte;
/** Approximate memory of an open stream and its call, without headers and messages. */
export const streamOverheadBytes = 2 * kibibyte;

/** `limits` over the defaults, with budgets that hold at least a few of the largest messages allowed. */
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
  // etcd: --max-request-bytes (1.5 MiB) and 512 KiB for what surrounds a request.
  maxReceiveMessageBytes: 2 * mebibyte,
  maxSendMessageBytes: 0x7fff_ffff,
  maxHeaderListBytes: 64 * kibibyte,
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
