// Keeps one connection open per member while polling. This avoids a handshake and authentication on each poll, which
// would also distort the measured response time.
import type { Client } from "../../../sdk/index.ts";

export class MemberClients {
  /** The client whose credentials the per-member clients use. */
  readonly origin: Client;
  readonly #clients = new Map<string, Client>();

  constructor(origin: Client) {
    this.origin = origin;
  }

  of(url: string): Client {
    const client = this.#clients.get(url) ?? this.origin.clone({ endpoints: url });
    this.#clients.set(url, client);
    return client;
  }

  /**
   * Closes the clients of all other URLs. Recreating a failed client is faster than waiting for its reconnect backoff.
   */
  keep(urls: ReadonlySet<string>): void {
    for (const [url, client] of this.#clients) {
      if (urls.has(url)) continue;
      this.#clients.delete(url);
      void client.close();
    }
  }

  async close(): Promise<void> {
    const clients = [...this.#clients.values()];
    this.#clients.clear();
    await Promise.all(clients.map((client) => client.close()));
  }
}
