// A TCP proxy between test clients and the member. It keeps the client-facing port stable across restarts, and can
// stall or reset connections.
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { systemClock } from "../lib/system-clock.ts";
import { type Link, linkSockets, resetConnection } from "../proxy/tcp/link.ts";

const host = "127.0.0.1";

export class FaultProxy {
  readonly #server: Server;
  readonly #links = new Set<Link>();
  #memberPort: number | undefined;
  #isHeld = false;
  #isReset = false;

  private constructor(server: Server) {
    this.#server = server;
    server.on("connection", (client) => this.#accept(client));
  }

  /** Listens on a free loopback port. Connections are reset until an upstream is set. */
  static async open(): Promise<FaultProxy> {
    // Allow half-open connections, so that a FIN in one direction is forwarded without closing the other.
    const server = createServer({ allowHalfOpen: true, noDelay: true });
    await once(server.listen({ host, port: 0 }), "listening");
    return new FaultProxy(server);
  }

  get url(): string {
    return `http://${host}:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Sets the upstream for new connections. With undefined, they are reset. */
  setUpstream(memberUrl: string | undefined): void {
    this.#memberPort = memberUrl === undefined ? undefined : Number(new URL(memberUrl).port);
  }

  /**
   * Sets the fault that applies to existing and new connections.
   * @param rule.isHeld Connections stay open, but no data is forwarded until the fault is cleared.
   * @param rule.isReset Connections are reset. The proxy keeps listening, so that no other process can take the port.
   */
  setRule({ isHeld, isReset }: { readonly isHeld: boolean; readonly isReset: boolean }): void {
    this.#isHeld = isHeld;
    this.#isReset = isReset;
    for (const link of this.#links) {
      if (isHeld) link.hold();
      else link.release();
    }
    if (isReset) this.resetConnection();
  }

  #accept(client: Socket): void {
    client.on("error", () => undefined);
    if (this.#isReset || this.#memberPort === undefined) {
      resetConnection(client);
      return;
    }
    const member = connect({ host, port: this.#memberPort, allowHalfOpen: true, noDelay: true });
    const link = linkSockets(client, member, systemClock.nowMs, () => this.#links.delete(link));
    this.#links.add(link);
    if (this.#isHeld) link.hold();
  }

  /** Resets all open connections. */
  resetConnection(): void {
    for (const link of this.#links) link.resetConnection();
  }

  async close(): Promise<void> {
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    this.resetConnection();
    await closed;
  }
}
