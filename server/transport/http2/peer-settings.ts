// Parses and stores the client's SETTINGS (RFC 9113 section 6.5).

import { readUint32 } from "../../../lib/bytes/wire-get.ts";
import {
  errorCode,
  frameBytesDefault,
  frameBytesLimit,
  headerTableBytesDefault,
  settingId,
  windowBytesDefault,
  windowBytesLimit,
} from "../http2-constants.ts";
import { ConnectionError } from "../http2-error.ts";

export class PeerSettings {
  /** The initial send window of new streams. */
  initialWindowBytes = windowBytesDefault;
  headerTableBytes = headerTableBytesDefault;

  /** Applies the payload of a SETTINGS frame. Throws {@link ConnectionError} if a value is out of range. */
  apply(bytes: Buffer, start: number, end: number): void {
    for (let at = start; at < end; at += 6) {
      this.#set((bytes[at]! << 8) | bytes[at + 1]!, readUint32(bytes, at + 2));
    }
  }

  #set(id: number, value: number): void {
    switch (id) {
      case settingId.headerTableSize:
        this.headerTableBytes = value;
        break;
      case settingId.enablePush:
        if (value > 1) throw new ConnectionError(errorCode.protocolError, "invalid SETTINGS_ENABLE_PUSH value");
        break;
      case settingId.initialWindowSize:
        if (value > windowBytesLimit) {
          throw new ConnectionError(errorCode.flowControlError, "SETTINGS_INITIAL_WINDOW_SIZE exceeds 2^31-1");
        }
        this.initialWindowBytes = value;
        break;
      case settingId.maxFrameSize:
        // The value is only validated, because this server never sends frames larger than the default.
        if (value < frameBytesDefault || value > frameBytesLimit) {
          throw new ConnectionError(errorCode.protocolError, "SETTINGS_MAX_FRAME_SIZE out of range");
        }
        break;
      // The rest is ignored: MAX_CONCURRENT_STREAMS limits only push, and MAX_HEADER_LIST_SIZE is advisory.
    }
  }
}
