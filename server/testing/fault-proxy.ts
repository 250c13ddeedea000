// The address that a test's clients know. Connections pass through it to the member, which may be stopped and started
// behind it, and can be held or broken off on the way.
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { systemClock } from "../lib/system-clock.ts";
import { breakOff, type Link, linkSockets } from "../proxy/tcp/link.ts";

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

  /** Listens on a free port of the loopback address. Until there is a member, connections are broken off. */
  static async open(): Promise<FaultProxy> {
    // Half of a connection may end before the other.
    const server = createServer({ allowHalfOpen: true, noDelay: true });
    await new Promise<void>((resolve, reject) => {
      server.once("error", reject);
      server.listen({ host, port: 0 }, resolve);
    });
    return new FaultProxy(server);
  }

  get url(): string {
    return `http://${host}:${(this.#server.address() as AddressInfo).port}`;
  }

  /** Where new connections lead from now on; undefined for nowhere. */
  setUpstream(memberUrl: string | undefined): void {
    this.#memberPort = memberUrl === undefined ? undefined : Number(new URL(memberUrl).port);
  }

  /**
   * What becomes of connections, present and new ones.
   * @param rule.isHeld They stay, and nothing passes on them until they are not held any more.
   * @param rule.isCut They are broken off. The port stays taken, or another process could get it meanwhile.
   */
  setRule({ isHeld, isReset }: { readonly isHeld: boolean; readonly isReset: boolean }): void {
    this.#isHeld = isHeld;
    this.#isReset = isReset;
    for (const link of this.#links) {
      if (isHeld) link.hold();
      else link.release();
    }
    if (isReset) this.breakOff();
  }

  #accept(client: Socket): void {
    client.on("error", () => undefined);
    if (this.#isReset || this.#memberPort === undefined) {
      breakOff(client);
      return;
    }
    const member = connect({ host, port: this.#memberPort, allowHalfOpen: true, noDelay: true });
    const link = linkSockets(client, member, systemClock.nowMs, () => this.#links.delete(link));
    this.#links.add(link);
    if (this.#isHeld) link.hold();
  }

  /** Breaks off every connection that there is. */
  breakOff(): void {
    for (const link of this.#links) link.breakOff();
  }

  async close(): Promise<void> {
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    this.breakOff();
    await closed;
  }
}
