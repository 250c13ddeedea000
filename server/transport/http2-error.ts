// HTTP/2 connection errors. Stream errors are not thrown but reported directly with RST_STREAM, because a malicious
// peer can cause thousands of them and capturing stack traces is expensive.
import type { ErrorCode } from "./http2-constants.ts";

/** A connection error (RFC 9113 section 5.4.1). The session sends GOAWAY with `code` and closes. */
export class ConnectionError extends Error {
  override readonly name = "ConnectionError";
  readonly code: ErrorCode;

  /** @param message Logged and sent as GOAWAY debug data, so it must not contain request data. */
  constructor(code: ErrorCode, message: string) {
    super(message);
    this.code = code;
  }
}
