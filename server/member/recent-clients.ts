// The clients that have recently shown a problem, for a metric. A client that still has the problem shows it again.
import type { Clock } from "../../lib/time/clock.ts";

const maxClients = 100;

interface ClientName {
  readonly user: string;
  readonly address: string;
}

const keyOf = ({ user, address }: ClientName): string => `${address} ${user}`;

export class RecentClients<T extends ClientName> {
  readonly #clock: Clock;
  readonly #retentionMs: number;
  /** Oldest first. */
  readonly #entries = new Map<string, { readonly client: T; readonly atMs: number }>();

  constructor(clock: Clock, retentionMs: number) {
    this.#clock = clock;
    this.#retentionMs = retentionMs;
  }

  add(client: T): void {
    this.delete(client);
    this.#entries.set(keyOf(client), { client, atMs: this.#clock.wallMs() });
    if (this.#entries.size > maxClients) this.#entries.delete(this.#entries.keys().next().value!);
  }

  delete(client: ClientName): void {
    this.#entries.delete(keyOf(client));
  }

  list(): T[] {
    const sinceMs = this.#clock.wallMs() - this.#retentionMs;
    return [...this.#entries.values()].filter(({ atMs }) => atMs > sinceMs).map(({ client }) => client);
  }
}
