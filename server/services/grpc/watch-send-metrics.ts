// The `etcd_debugging_server_watch_send_loop_*` histograms: the time to encode and write watch responses.

import type { Histogram, Metrics } from "../../../lib/metrics.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import type { WatchMessage } from "../../core/watch/watch-stream.ts";

export class WatchSendMetrics {
  readonly #clock: Clock;
  readonly #responses: Histogram;
  readonly #perEvent: Histogram;
  readonly #control: Histogram;
  readonly #progress: Histogram;

  constructor(metrics: Metrics, clock: Clock) {
    const histogram = (name: string) => metrics.histogram(`etcd_debugging_server_watch_send_loop_${name}_seconds`);
    this.#clock = clock;
    this.#responses = histogram("watch_stream_duration");
    this.#perEvent = histogram("watch_stream_duration_per_event");
    this.#control = histogram("control_stream_duration");
    this.#progress = histogram("progress_duration");
  }

  /** Call before a message is encoded. Returns the start time. */
  begin(): number {
    return this.#clock.nowMs();
  }

  /** Call after the message has been written, with the result of {@link WatchSendMetrics.begin}. */
  end(message: WatchMessage, startMs: number): void {
    const seconds = (this.#clock.nowMs() - startMs) / 1000;
    if (message.kind !== "events") {
      (message.kind === "progress" ? this.#progress : this.#control).observe(seconds);
      return;
    }
    this.#responses.observe(seconds);
    this.#perEvent.observe(seconds / Math.max(1, message.events.length));
  }
}
