// A TCP proxy that gives a cluster one address. It does not change the traffic, so TLS is end to end.

import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { withLookupHints } from "../../../lib/net/own-address.ts";
import { bindHostOf } from "../../../lib/net/system-dual-stack.ts";
import { type Link, linkSockets, resetConnection } from "../../../lib/net/system-link.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { waitAtMost } from "../../../lib/time/time-limit.ts";
import { portOf } from "../../../server/transport/listen-url.ts";
import { createHostFilter } from "./host-filter.ts";
import { type Remote, RemoteList, remoteName } from "./remote-list.ts";

export interface TcpGatewayOptions {
  readonly listen: { readonly host: string; readonly port: number };
  readonly endpoints: readonly Pick<Remote, "host" | "port">[];
  /** Public host names that plaintext HTTP requests may use. Default: none. */
  readonly allowedHosts?: readonly string[];
  /** Interval between probes of an unreachable member. */
  readonly retryDelayMs: number;
  /** Connect timeout for one member, after which the next is tried. */
  readonly connectTimeoutMs: number;
  readonly maxConnections: number;
  readonly logger: StructuredLogger;
  readonly clock: Clock;
}

/** Idle time before TCP keepalive probes start, on both sockets. */
const keepaliveMs = 30_000;
/** During shutdown, a connection idle for this long is assumed to have no response in progress. */
const drainIdleMs = 200;

export class TcpGateway implements AsyncDisposable {
  readonly #options: TcpGatewayOptions;
  readonly #logger: StructuredLogger;
  readonly #server: Server;
  readonly #remotes: RemoteList;
  readonly #links = new Set<Link>();
  readonly #waiting = new Set<Socket>();
  #onEmpty: (() => void) | undefined;
  #isClosing = false;

  private constructor(options: TcpGatewayOptions) {
    const { clock, retryDelayMs } = options;
    this.#options = options;
    this.#logger = options.logger.child("proxy/tcp-gateway");
    this.#remotes = new RemoteList(options.endpoints, {
      clock,
      retryDelayMs,
      probe: async (remote) => {
        const socket = await this.#connect(remote);
        socket?.destroy();
        return socket !== undefined;
      },
      onChange: (remote) => {
        const fields = { endpoint: remoteName(remote) };
        if (remote.isLost) this.#logger.log("warn", "deactivated endpoint", { ...fields, "retry-ms": retryDelayMs });
        else this.#logger.log("info", "activated", fields);
      },
    });
    this.#server = createServer({ allowHalfOpen: true, pauseOnConnect: true, noDelay: true }, (client) => {
      void this.#serve(client);
    });
    this.#server.maxConnections = options.maxConnections;
    this.#server.on("drop", () =>
      this.#logger.log("warn", "rejected connection: connection limit reached", {
        "connections-max": options.maxConnections,
      }),
    );
  }

  /** Resolves when the gateway is listening. */
  static async start(options: TcpGatewayOptions): Promise<TcpGateway> {
    const gateway = new TcpGateway(options);
    const host = await bindHostOf(options.listen.host);
    await once(gateway.#server.listen({ host, port: options.listen.port, backlog: 4096 }), "listening");
    return gateway;
  }

  get port(): number {
    return portOf(this.#server) ?? 0;
  }

  /** Number of open proxied connections. */
  get connectionCount(): number {
    return this.#links.size;
  }

  /** Stops accepting connections, closes each open one when it is idle, and destroys the rest after `timeoutMs`. */
  async close(timeoutMs = 0): Promise<void> {
    const { clock } = this.#options;
    this.#isClosing = true;
    this.#remotes.close();
    this.#server.close();
    for (const socket of this.#waiting) socket.destroy();
    const drained = new Promise<void>((resolve) => (this.#onEmpty = resolve));
    const endMs = clock.nowMs() + timeoutMs;
    while (this.#links.size > 0 && clock.nowMs() < endMs) {
      for (const link of this.#links) if (clock.nowMs() - link.passedMs >= drainIdleMs) link.end();
      await waitAtMost(clock, drained, drainIdleMs / 4);
    }
    for (const link of this.#links) link.destroy();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #serve(client: Socket): Promise<void> {
    this.#waiting.add(client);
    // The client socket stays paused until a member is connected, so an error here loses no data.
    client.on("error", () => undefined);
    const found = await this.#findMember(client);
    this.#waiting.delete(client);
    if (found === undefined || client.destroyed || this.#isClosing) {
      found?.socket.destroy();
      resetConnection(client);
      return;
    }
    const { remote, socket } = found;
    const untrack = this.#remotes.track(remote);
    for (const side of [client, socket]) side.setKeepAlive(true, keepaliveMs);
    const link = linkSockets(
      client,
      socket,
      () => this.#options.clock.nowMs(),
      () => {
        untrack();
        this.#links.delete(link);
        if (this.#links.size === 0) this.#onEmpty?.();
      },
      createHostFilter(client.localAddress, this.#options.allowedHosts ?? []),
    );
    this.#links.add(link);
    client.resume();
  }

  async #findMember(client: Socket): Promise<{ readonly remote: Remote; readonly socket: Socket } | undefined> {
    for (const remote of this.#remotes.candidates()) {
      const socket = await this.#connect(remote);
      this.#remotes.report(remote, socket !== undefined);
      if (socket !== undefined) return { remote, socket };
      if (client.destroyed || this.#isClosing) return undefined;
    }
    this.#logger.log("warn", "failed to connect to any endpoint", { endpoints: this.#remotes.all.map(remoteName) });
    return undefined;
  }

  /** Returns a connected socket, or `undefined` after an error or timeout. */
  async #connect({ host, port }: Remote): Promise<Socket | undefined> {
    const { clock, connectTimeoutMs } = this.#options;
    const socket = connect({ ...withLookupHints({ host, port }), allowHalfOpen: true, noDelay: true });
    // Ignore errors until the sockets are linked; the link handles the close event that follows.
    socket.on("error", () => undefined);
    const connected = await waitAtMost(clock, once(socket, "connect"), connectTimeoutMs).catch(() => undefined);
    if (connected !== undefined) return socket;
    socket.destroy();
    return undefined;
  }
}
