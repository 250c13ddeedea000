// Chooses the connection to close when a new one needs its place: the oldest one of the address that has the most. A
// client that floods the server therefore displaces its own connections, and never keeps a new one out.

export class EvictionQueue<Connection> {
  /** Each set is in order of arrival. */
  readonly #byAddress = new Map<string, Set<Connection>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  add(address: string, connection: Connection): void {
    const connections = this.#byAddress.get(address) ?? new Set();
    if (!connections.has(connection)) this.#size += 1;
    this.#byAddress.set(address, connections.add(connection));
  }

  delete(address: string, connection: Connection): void {
    const connections = this.#byAddress.get(address);
    if (connections?.delete(connection) !== true) return;
    this.#size -= 1;
    if (connections.size === 0) this.#byAddress.delete(address);
  }

  /** Returns the connections of one address, oldest first. */
  of(address: string): ReadonlySet<Connection> {
    return this.#byAddress.get(address) ?? new Set();
  }

  *[Symbol.iterator](): Iterator<Connection> {
    for (const connections of this.#byAddress.values()) yield* connections;
  }

  /** Removes and returns the oldest connection of `address`, by default the address that has the most. */
  shift(address = this.#busiestAddress()): Connection | undefined {
    const [oldest] = this.of(address);
    if (oldest !== undefined) this.delete(address, oldest);
    return oldest;
  }

  /**
   * Like {@link shift}, but returns the oldest connection that `isPreferred`. Only the older half is searched, so that a flood
   * cannot direct the choice to a new connection.
   */
  shiftPreferring(isPreferred: (connection: Connection) => boolean): Connection | undefined {
    const address = this.#busiestAddress();
    const connections = this.of(address);
    let searched = 0;
    for (const connection of connections) {
      if (searched++ >= connections.size / 2) break;
      if (!isPreferred(connection)) continue;
      this.delete(address, connection);
      return connection;
    }
    return this.shift(address);
  }

  #busiestAddress(): string {
    let busiest = { address: "", size: 0 };
    for (const [address, { size }] of this.#byAddress) if (size > busiest.size) busiest = { address, size };
    return busiest.address;
  }
}
