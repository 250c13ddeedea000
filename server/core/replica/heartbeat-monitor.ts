// Counts heartbeats that the leader sent late. As in etcd, late means more than two intervals after the previous
// heartbeat to the same member.

import type { Counter, Metrics } from "../../../lib/metrics.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import type { HeartbeatMessage } from "../raft/message.ts";

export class HeartbeatMonitor {
  readonly #clock: Clock;
  readonly #maxGapMs: number;
  readonly #late: Counter;
  /** When each member was last sent a heartbeat in `#term`. */
  readonly #sentMs = new Map<bigint, number>();
  #term = 0;

  constructor(options: { readonly clock: Clock; readonly metrics: Metrics; readonly heartbeatIntervalMs: number }) {
    this.#clock = options.clock;
    this.#maxGapMs = 2 * options.heartbeatIntervalMs;
    this.#late = options.metrics.counter("etcd_server_heartbeat_send_failures_total");
  }

  onSent({ to, term }: HeartbeatMessage): void {
    if (term !== this.#term) this.#sentMs.clear();
    this.#term = term;
    const nowMs = this.#clock.nowMs();
    if (nowMs - (this.#sentMs.get(to) ?? nowMs) > this.#maxGapMs) this.#late.add(1);
    this.#sentMs.set(to, nowMs);
  }
}
