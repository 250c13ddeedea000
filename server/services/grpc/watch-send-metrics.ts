// The `etcd_debugging_server_watch_send_loop_*` histograms: the time to encode and write watch responses.
import type { Clock } from "../../lib/clock.ts";
import type { Histogram, Metrics } from "../../lib/metrics.ts";
import type { WatchMessage } from "../../watch/watch-stream.ts";

/**
 * One event can fan out to thousands of watchers, and a send takes only a few clock reads' worth of time. So only one
 * in this many event responses is timed, and the others are recorded with its duration. The counts are exact.
 */
const sampleInterval = 16;

export class WatchSendMetrics {
  readonly #clock: Clock;
  readonly #responses: Histogram;
  readonly #perEvent: Histogram;
  readonly #control: Histogram;
  readonly #progress: Histogram;
  #untilSample = 0;
  #sampledSeconds = 0;
  #sampledSecondsPerEvent = 0;

  constructor(metrics: Metrics, clock: Clock) {
    const histogram = (name: string) => metrics.histogram(`etcd_debugging_server_watch_send_loop_${name}_seconds`);
    this.#clock = clock;
    this.#responses = histogram("watch_stream_duration");
    this.#perEvent = histogram("watch_stream_duration_per_event");
    this.#control = histogram("control_stream_duration");
    this.#progress = histogram("progress_duration");
  }

  /** Call before a message is encoded. Returns the start time, or undefined if the message is not timed. */
  begin(message: WatchMessage): number | undefined {
    if (message.kind !== "events") return this.#clock.nowMs();
    if (this.#untilSample-- > 0) return undefined;
    this.#untilSample = sampleInterval - 1;
    return this.#clock.nowMs();
  }

  /** Call after the message has been written, with the result of {@link WatchSendMetrics.begin}. */
  end(message: WatchMessage, startMs: number | undefined): void {
    const seconds = startMs === undefined ? this.#sampledSeconds : (this.#clock.nowMs() - startMs) / 1000;
    if (message.kind !== "events") {
      (message.kind === "progress" ? this.#progress : this.#control).observe(seconds);
      return;
    }
    if (startMs !== undefined) {
      this.#sampledSeconds = seconds;
      this.#sampledSecondsPerEvent = seconds / Math.max(1, message.events.length);
    }
    this.#responses.observe(seconds);
    this.#perEvent.observe(this.#sampledSecondsPerEvent);
  }
}
