// The idle connections of an agent, by instance. Node.js pools them by host name, so all requests for a service would
// follow its first connection.
import type { AgentOptions } from "node:http";
import type { Socket } from "node:net";
import type { ServiceEndpoint } from "../catalog/endpoint.ts";
import type { Resolver } from "../resolver/resolver.ts";
import { onOutdated } from "./endpoint-groups.ts";

/** The connections that can replace each other. */
interface Pool {
  /** Oldest first. */
  readonly idle: Socket[];
  /** How many have been idle, and have not closed. */
  size: number;
}

/** Lasts from a socket's first idle time until it closes, so that reusing it adds and removes no listener. */
interface Membership {
  readonly pool: Pool;
  isIdle: boolean;
}

/** `name` is that of `agent.getName`, which keeps requests with different TLS settings apart. */
const keyOf = (name: string, { incarnation, revision }: ServiceEndpoint): string =>
  `${incarnation} ${revision} ${name}`;

export class IdleSockets {
  readonly #options: AgentOptions;
  readonly #pools = new Map<string, Pool>();
  readonly #memberships = new WeakMap<Socket, Membership>();

  constructor(options: AgentOptions) {
    this.#options = options;
  }

  take(name: string, endpoint: ServiceEndpoint): Socket | undefined {
    const idle = this.#pools.get(keyOf(name, endpoint))?.idle;
    const socket = this.#options.scheduling === "fifo" ? idle?.shift() : idle?.pop();
    if (socket !== undefined) this.#memberships.get(socket)!.isIdle = false;
    return socket?.ref();
  }

  /** Keeps `socket` until it is taken, times out or receives anything, or its instance is no longer listed. */
  add(name: string, endpoint: ServiceEndpoint, resolver: Resolver, socket: Socket): void {
    if (!socket.readable || !resolver.isCurrent(endpoint)) return void socket.destroy();
    const membership = this.#memberships.get(socket) ?? this.#join(name, endpoint, resolver, socket);
    const { idle } = membership.pool;
    if (idle.length >= (this.#options.maxFreeSockets || 256)) return void socket.destroy();
    membership.isIdle = true;
    idle.push(socket.resume());
  }

  clear(): void {
    for (const { idle } of this.#pools.values()) {
      for (const socket of [...idle]) this.#closeIfIdle(socket);
    }
  }

  #join(name: string, endpoint: ServiceEndpoint, resolver: Resolver, socket: Socket): Membership {
    const key = keyOf(name, endpoint);
    const pool = this.#pools.get(key) ?? { idle: [], size: 0 };
    const membership = { pool, isIdle: false };
    pool.size += 1;
    this.#pools.set(key, pool);
    this.#memberships.set(socket, membership);
    const closeIfIdle = (): void => this.#closeIfIdle(socket);
    const stopWatching = onOutdated(resolver, endpoint, closeIfIdle);
    for (const event of ["data", "end", "error", "timeout", "close"]) socket.on(event, closeIfIdle);
    socket.once("close", () => {
      stopWatching();
      pool.size -= 1;
      if (pool.size === 0) this.#pools.delete(key);
    });
    return membership;
  }

  #closeIfIdle(socket: Socket): void {
    const membership = this.#memberships.get(socket)!;
    if (!membership.isIdle) return;
    const { idle } = membership.pool;
    membership.isIdle = false;
    idle.splice(idle.indexOf(socket), 1);
    socket.destroy();
  }
}
