// Decides which received data shows that a connection is alive. A proxy sends frames of its own even if its member hangs,
// so normally only responses count. But on a slow link, health checks wait behind an upload, and flow control frames are
// all that arrives until it ends.
import type { Clock } from "../../lib/time/clock.ts";
import type { Transport } from "../internal/transport.ts";

/** About 250 kbit/s. A lower rate would delay the detection of a hung member further. */
const minUploadBytesPerMs = 32;

export class Activity {
  readonly #transport: Transport;
  readonly #clock: Clock;
  readonly #inFlightBytes: () => number;
  #bytesRead = 0;
  #socketBytesRead = 0;
  /** When the last response was noticed, or the connection stopped being idle. */
  #waitingSinceMs = 0;
  #count = 0;

  /** @param inFlightBytes Returns the size of the requests that have no response yet. */
  constructor(transport: Transport, clock: Clock, inFlightBytes: () => number) {
    this.#transport = transport;
    this.#clock = clock;
    this.#inFlightBytes = inFlightBytes;
  }

  /** Call it when an idle connection gets a call. */
  restart(): void {
    this.#waitingSinceMs = this.#clock.nowMs();
  }

  /** Returns a number that has increased if data that counts has arrived since the previous poll. */
  poll(): number {
    const { bytesRead, socketBytesRead = 0 } = this.#transport;
    const nowMs = this.#clock.nowMs();
    if (bytesRead !== this.#bytesRead) {
      this.#waitingSinceMs = nowMs;
      this.#count++;
    } else if (socketBytesRead !== this.#socketBytesRead) {
      const mayBeUploading = nowMs - this.#waitingSinceMs < this.#inFlightBytes() / minUploadBytesPerMs;
      if (mayBeUploading) this.#count++;
    }
    this.#bytesRead = bytesRead;
    this.#socketBytesRead = socketBytesRead;
    return this.#count;
  }
}
