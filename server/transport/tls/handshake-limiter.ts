// Limits concurrent TLS handshakes, in total and per remote address, so that half-open connections cannot exhaust
// memory or file descriptors.

import type { Socket } from "node:net";
import { unmapped } from "../../lib/system/system-dual-stack.ts";

export class HandshakeLimiter {
  readonly #maxTotal: number;
  readonly #maxPerAddress: number;
  #total = 0;
  readonly #byAddress = new Map<string, Set<Socket>>();

  constructor(maxTotal: number, maxPerAddress: number) {
    this.#maxTotal = maxTotal;
    this.#maxPerAddress = maxPerAddress;
  }

  /** Number of handshakes in progress. */
  get total(): number {
    return this.#total;
  }

  /** Tracks a connection until its handshake completes or it closes. Returns false if a limit is reached. */
  enter(socket: Socket): boolean {
    const address = unmapped(socket.remoteAddress ?? "");
    const ofAddress = this.#byAddress.get(address) ?? new Set();
    if (this.#total >= this.#maxTotal || ofAddress.size >= this.#maxPerAddress) return false;
    this.#byAddress.set(address, ofAddress.add(socket));
    this.#total += 1;
    socket.once("close", () => this.#leave(address, socket));
    return true;
  }

  /** Stops tracking the connection from this address and port. */
  leave(remoteAddress: string | undefined, remotePort: number | undefined): void {
    const address = unmapped(remoteAddress ?? "");
    for (const socket of this.#byAddress.get(address) ?? []) {
      // Unix sockets have no port, so the first one matches. Only the count matters.
      if (socket.remotePort !== remotePort) continue;
      this.#leave(address, socket);
      return;
    }
  }

  /** Closes connections with a handshake in progress, except Unix sockets, which cannot be told apart. */
  closeAll(): void {
    for (const sockets of [...this.#byAddress.values()]) {
      for (const socket of [...sockets]) if (socket.remotePort !== undefined) socket.destroy();
    }
  }

  #leave(address: string, socket: Socket): void {
    const ofAddress = this.#byAddress.get(address);
    if (ofAddress?.delete(socket) !== true) return;
    this.#total -= 1;
    if (ofAddress.size === 0) this.#byAddress.delete(address);
  }
}
