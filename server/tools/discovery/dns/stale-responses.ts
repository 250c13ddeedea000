// Delays UDP responses from a stale registry, so that resolvers prefer a current server. An error would move more of
// them, but this server cannot know whether a current one exists, and some resolvers do not retry after an error.
import type { Clock, Timer } from "../../../lib/clock.ts";
import type { RegistryView } from "../registry-view.ts";
import { isAuthoritative } from "./packet-writer.ts";

/** Unbound treats servers within 400 ms as equal, and the shortest timeout of glibc, Go and HAProxy is a second. */
const staleDelayMs = 500;
/** Limits the memory of the delayed responses. Further responses are sent at once. */
const maxDelayedBytes = 64 * 1024 * 1024;
/** Estimated memory of a timer and its callbacks. */
const entryOverheadBytes = 512;

export class StaleResponses {
  readonly #view: Pick<RegistryView, "isStale">;
  readonly #clock: Clock;
  readonly #delayed = new Set<Timer>();
  #bytes = 0;
  #isClosed = false;

  constructor(view: Pick<RegistryView, "isStale">, clock: Clock) {
    this.#view = view;
    this.#clock = clock;
  }

  /** Calls `send` at once, or after the delay if the response is stale. */
  schedule(response: Buffer, send: () => void): void {
    if (this.#isClosed) return;
    if (!this.#view.isStale || !isAuthoritative(response)) return void send();
    const bytes = response.buffer.byteLength + entryOverheadBytes;
    if (this.#bytes + bytes > maxDelayedBytes) return void send();
    this.#bytes += bytes;
    const timer = this.#clock.setTimer(staleDelayMs, () => {
      this.#delayed.delete(timer);
      this.#bytes -= bytes;
      send();
    });
    this.#delayed.add(timer);
  }

  /** Drops the delayed responses and all later ones, because their sockets are being closed. */
  close(): void {
    this.#isClosed = true;
    for (const timer of this.#delayed) timer.cancel();
  }
}
