// HTTP/2 constants from RFC 9113: frame types, flags, error codes and settings.

/** Frame types (RFC 9113 section 6). */
export const frameType = {
  data: 0,
  headers: 1,
  priority: 2,
  rstStream: 3,
  settings: 4,
  pushPromise: 5,
  ping: 6,
  goaway: 7,
  windowUpdate: 8,
  continuation: 9,
} as const;

/** Frame flags. `endStream` and `ack` share a bit, but no frame type uses both. */
export const frameFlag = { endStream: 0x1, ack: 0x1, endHeaders: 0x4, padded: 0x8, priority: 0x20 } as const;

/** Error codes (RFC 9113 section 7). */
export const errorCode = {
  noError: 0,
  protocolError: 1,
  internalError: 2,
  flowControlError: 3,
  settingsTimeout: 4,
  streamClosed: 5,
  frameSizeError: 6,
  refusedStream: 7,
  cancel: 8,
  compressionError: 9,
  connectError: 10,
  enhanceYourCalm: 11,
  inadequateSecurity: 12,
  http11Required: 13,
} as const;

export type ErrorCode = (typeof errorCode)[keyof typeof errorCode];

/** Setting identifiers (RFC 9113 section 6.5.2). */
export const settingId = {
  headerTableSize: 1,
  enablePush: 2,
  maxConcurrentStreams: 3,
  initialWindowSize: 4,
  maxFrameSize: 5,
  maxHeaderListSize: 6,
} as const;

/** Size of a frame header: length (3), type (1), flags (1) and stream ID (4). */
export const frameHeaderBytes = 9;
/** The initial value of SETTINGS_MAX_FRAME_SIZE. This server never changes it. */
export const frameBytesDefault = 16_384;
export const frameBytesLimit = 16_777_215;
/** The initial flow-control window of a connection, and the initial value of SETTINGS_INITIAL_WINDOW_SIZE. */
export const windowBytesDefault = 65_535;
export const windowBytesLimit = 0x7fff_ffff;
export const streamIdLimit = 0x7fff_ffff;
/** The initial value of SETTINGS_HEADER_TABLE_SIZE. */
export const headerTableBytesDefault = 4_096;

/** The client connection preface (RFC 9113 section 3.4). */
export const clientPreface = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "latin1");
