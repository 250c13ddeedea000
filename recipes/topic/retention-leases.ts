// Leases that messages are published under. They are not renewed: what hangs on them shall go. One serves all who publish
// within a quarter of the time that messages stay, whatever the topic, so messages stay up to a quarter longer.
import type { Client } from "../../sdk/index.ts";
import { monotonicMs, type Patience, untilAborted, untilAnswered } from "../internal/waiting.ts";

interface Opened {
  readonly leaseId: bigint;
  /** When the next one has to be opened. */
  readonly untilMs: number;
}

const opened = new WeakMap<Client, Map<number, RetentionLeases>>();

export class RetentionLeases {
  readonly #client: Client;
  readonly #retentionMs: number;
  #latest: Promise<Opened | undefined> | undefined;

  private constructor(client: Client, retentionMs: number) {
    this.#client = client;
    this.#retentionMs = retentionMs;
  }

  /** Those that all topics of a client share which keep their messages for the same time. */
  static of(client: Client, retentionMs: number): RetentionLeases {
    const ofClient = opened.get(client) ?? new Map<number, RetentionLeases>();
    opened.set(client, ofClient);
    const leases = ofClient.get(retentionMs) ?? new RetentionLeases(client, retentionMs);
    ofClient.set(retentionMs, leases);
    return leases;
  }

  /** The lease to publish under now. */
  async current(patience: Patience): Promise<bigint> {
    for (;;) {
      const latest = this.#latest;
      const known = latest === undefined ? undefined : await untilAborted(latest, patience.signal);
      if (this.#latest !== latest) continue;
      if (known !== undefined && monotonicMs() < known.untilMs) return known.leaseId;
      // Whoever comes first opens the next one for all.
      const opening = this.#open(patience);
      // Others wait for it, and one of them tries next if this caller gives up.
      this.#latest = opening.catch(() => undefined);
      return (await opening).leaseId;
    }
  }

  /** The server does not know it any more. */
  forget(leaseId: bigint): void {
    const latest = this.#latest;
    void latest?.then((known) => {
      if (known?.leaseId === leaseId && this.#latest === latest) this.#latest = undefined;
    });
  }

  async #open(patience: Patience): Promise<Opened> {
    const untilMs = monotonicMs() + this.#retentionMs / 4;
    const seconds = Math.ceil((this.#retentionMs * 1.25) / 1000);
    const { id } = await untilAnswered(patience, (signal) => this.#client.lease.grant({ ttl: `${seconds}s`, signal }));
    return { leaseId: id, untilMs };
  }
}
