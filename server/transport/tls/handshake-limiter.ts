// Limits concurrent TLS handshakes, in total and per remote address, so that half-open connections cannot exhaust
// memory or file descriptors. At a limit an old handshake gives way, so that they cannot lock other clients out either.
import type { Socket } from "node:net";
import { EvictionQueue } from "../../../lib/collections/eviction-queue.ts";
import { unmapped } from "../../../lib/net/system-dual-stack.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import type { EvictableConnections } from "../connection-account.ts";

/**
 * Younger handshakes give way only at the total limit. Behind a load balancer all clients have one address, and a burst of them
 * would otherwise close each handshake before it completes.
 */
const graceMs = 2000;

export class HandshakeLimiter implements EvictableConnections {
  readonly #maxTotal: number;
  readonly #maxPerAddress: number;
  readonly #onEvicted: (socket: Socket) => void;
  readonly #clock: Clock;
  readonly #startsMs = new WeakMap<Socket, number>();
  readonly #tcp = new EvictionQueue<Socket>();
  /** Handshakes on Unix sockets cannot be told apart when they complete, so they are only counted, and never evicted. */
  readonly #unix = new Set<Socket>();

  /** @param onEvicted Must close the socket. */
  constructor(maxTotal: number, maxPerAddress: number, clock: Clock, onEvicted: (socket: Socket) => void) {
    this.#clock = clock;
    this.#maxTotal = maxTotal;
    this.#maxPerAddress = maxPerAddress;
    this.#onEvicted = onEvicted;
  }

  /** Number of handshakes in progress. */
  get size(): number {
    return this.#tcp.size + this.#unix.size;
  }

  /** Tracks a connection until its handshake completes or it closes. Returns false if there is no room for it. */
  enter(socket: Socket): boolean {
    const address = socket.remoteAddress && unmapped(socket.remoteAddress);
    if (address === undefined && this.#unix.size >= this.#maxPerAddress) return false;
    if (address !== undefined) this.#evictStalled(address);
    if (this.size >= this.#maxTotal && !this.evict()) return false;
    if (address === undefined) this.#unix.add(socket);
    else this.#tcp.add(address, socket);
    this.#startsMs.set(socket, this.#clock.nowMs());
    socket.once("close", () => this.#leave(address, socket));
    return true;
  }

  #evictStalled(address: string): void {
    const sockets = this.#tcp.of(address);
    for (const oldest of sockets) {
      if (sockets.size < this.#maxPerAddress || this.#clock.nowMs() - this.#startsMs.get(oldest)! < graceMs) return;
      this.evict(address);
    }
  }

  /** Closes the oldest handshake of `address`, by default of the address that has the most. */
  evict(address?: string): boolean {
    const socket = this.#tcp.shift(address);
    if (socket !== undefined) this.#onEvicted(socket);
    return socket !== undefined;
  }

  /** Stops tracking the connection from this address and port. */
  leave(remoteAddress: string | undefined, port: number | undefined): void {
    const address = remoteAddress && unmapped(remoteAddress);
    for (const socket of address === undefined ? this.#unix : this.#tcp.of(address)) {
      // Unix sockets have no port, so the first one matches.
      if (socket.remotePort !== port) continue;
      this.#leave(address, socket);
      return;
    }
  }

  /** Closes connections with a handshake in progress, except Unix sockets. */
  closeAll(): void {
    for (const socket of [...this.#tcp]) socket.destroy();
  }

  #leave(address: string | undefined, socket: Socket): void {
    if (address === undefined) this.#unix.delete(socket);
    else this.#tcp.delete(address, socket);
  }
}
