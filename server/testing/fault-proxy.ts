// A TCP proxy between test clients and the member. It keeps the client-facing port stable across restarts, and can
// stall or reset connections.
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { type Link, linkSockets, resetConnection } from "../../lib/net/system-link.ts";
import { systemClock } from "../../lib/time/system-clock.ts";

const host = "127.0.0.1";

export class FaultProxy {
  readonly #server: Server;
  readonly #links = new Set<Link>();
  #memberPort: number | undefined;
  #isHeld = false;
  #isReset = false;
  /** Counts connection events and received chunks. While it grows, clients and the member are exchanging data. */
  activity = 0;
  /** Both ends of the connection that {@link flush} uses. */
  #loop: Promise<readonly [Socket, Socket]> | undefined;
  #onFlushed: (() => void) | undefined;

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
    if (isReset) this.resetConnections();
  }

  #accept(client: Socket): void {
    const count = (): void => {
      this.activity += 1;
    };
    count();
    client.on("error", () => undefined);
    if (this.#isReset || this.#memberPort === undefined) {
      resetConnection(client);
      return;
    }
    const member = connect({ host, port: this.#memberPort, allowHalfOpen: true, noDelay: true });
    const link = linkSockets(client, member, systemClock.nowMs, () => this.#links.delete(link));
    this.#links.add(link);
    if (this.#isHeld) link.hold();
    for (const socket of [client, member]) socket.on("data", count).on("connect", count).on("close", count);
  }

  /**
   * Resolves once the data that was written to loopback sockets so far has arrived. Not every operating system delivers it
   * during the write, so one byte is sent after it on a connection of its own.
   */
  async flush(): Promise<void> {
    this.#loop ??= openLoop(() => this.#onFlushed?.());
    const [sender] = await this.#loop;
    if (sender.destroyed) return;
    await new Promise<void>((resolve) => {
      this.#onFlushed = resolve;
      sender.write("x");
    });
  }

  /** Resets all open connections. */
  resetConnections(): void {
    for (const link of this.#links) link.resetConnection();
  }

  async close(): Promise<void> {
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    this.resetConnections();
    for (const socket of (await this.#loop) ?? []) socket.destroy();
    await closed;
  }
}

/** Returns two connected loopback sockets. `onEvent` is called when the second receives data or closes. */
async function openLoop(onEvent: () => void): Promise<readonly [Socket, Socket]> {
  const server = createServer();
  await once(server.listen({ host, port: 0 }), "listening");
  const sender = connect({ host, port: (server.address() as AddressInfo).port, noDelay: true });
  // With nock or MSW, a socket connects only when it is first written to.
  sender.write("x");
  const [receiver] = (await once(server, "connection")) as [Socket];
  await once(receiver, "data");
  server.close();
  for (const socket of [sender, receiver]) socket.on("error", () => undefined);
  return [sender, receiver.on("data", onEvent).on("close", onEvent)];
}
