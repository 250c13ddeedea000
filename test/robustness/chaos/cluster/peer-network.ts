// The fault-injecting peer network. A listener in front of each peer port identifies the caller from the handshake and
// routes the connection through a TCP proxy for that ordered pair of members.
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import { freePorts } from "../../../support/free-ports.ts";
import { Bottleneck, TcpProxy } from "../../../support/tcp-proxy.ts";
import { sleep } from "../../../support/wait.ts";

interface Listener {
  readonly server: Server;
  readonly port: number;
  /** The number of faults that keep the port closed. */
  refusals: number;
}

export interface LinkShape {
  readonly roundTripMs: number;
  readonly bytesPerSecond?: number;
}

const maxHelloBytes = 16 * 1024;
/** Quorate's handshake is one line of JSON. etcd names the sender of Raft messages in an HTTP header. */
const senderId = /(?:"from":"|X-Server-From: )([0-9a-f]+)/;

export class PeerNetwork implements AsyncDisposable {
  readonly #listeners = new Map<string, Listener>();
  readonly #links = new Map<string, TcpProxy>();
  /** The members' real peer ports. */
  readonly #ports = new Map<string, number>();
  /** Member names by hexadecimal ID. */
  readonly #names = new Map<string, string>();
  readonly #sockets = new Set<Socket>();

  /** Creates a member's listener and its proxies to and from all others. Returns the peer URL to advertise. */
  async addMember(name: string, listenPort: number): Promise<string> {
    const others = [...this.#listeners.keys()];
    const server = createServer({ allowHalfOpen: true }, (caller) => this.#greet(name, listenPort, caller));
    const [port] = (await freePorts(1)) as [number];
    await once(server.listen(port, "127.0.0.1"), "listening");
    this.#listeners.set(name, { server, port, refusals: 0 });
    for (const other of others) {
      this.#links.set(linkName(other, name), await TcpProxy.start(listenPort));
      const way = this.#ports.get(other);
      if (way !== undefined) this.#links.set(linkName(name, other), await TcpProxy.start(way));
    }
    this.#ports.set(name, listenPort);
    return `http://127.0.0.1:${port}`;
  }

  /** Associates an ID with a member. Until then, its connections bypass fault injection. */
  nameId(id: bigint, name: string): void {
    this.#names.set(id.toString(16), name);
  }

  get names(): readonly string[] {
    return [...this.#listeners.keys()];
  }

  /** Reads the handshake and forwards the connection through the caller's proxy. */
  #greet(name: string, listenPort: number, caller: Socket): void {
    this.#track(caller);
    const chunks: Buffer[] = [];
    let size = 0;
    const onData = (chunk: Buffer): void => {
      chunks.push(chunk);
      size += chunk.length;
      if (!chunk.includes(10) && size < maxHelloBytes) return;
      caller.removeListener("data", onData);
      caller.pause();
      const received = Buffer.concat(chunks);
      const from = this.#names.get(senderId.exec(received.toString("latin1"))?.[1] ?? "");
      const port = this.#links.get(linkName(from ?? "", name))?.port ?? listenPort;
      const way = connect({ port, host: "127.0.0.1", allowHalfOpen: true });
      this.#track(way);
      way.write(received);
      join(caller, way);
      join(way, caller);
      caller.resume();
    };
    caller.on("data", onData);
    caller.on("error", () => caller.destroy());
  }

  #track(socket: Socket): void {
    socket.setNoDelay(true);
    this.#sockets.add(socket);
    socket.on("close", () => this.#sockets.delete(socket));
  }

  /** Blackholes all traffic from one member to another. */
  drop(from: string, to: string): void {
    this.#links.get(linkName(from, to))?.blackhole("toServer");
    this.#links.get(linkName(to, from))?.blackhole("toClient");
  }

  /** Blocks the connections that one member dials to another, as a firewall rule does. */
  block(from: string, to: string): void {
    const link = this.#links.get(linkName(from, to));
    link?.blackhole();
    link?.cut();
  }

  /**
   * Resets the connections to a member's peer port and refuses new ones for `durationMs`. Otherwise the listener in
   * front of the port accepts connections even while the member is down.
   */
  async refuse(name: string, durationMs: number): Promise<void> {
    const listener = this.#listeners.get(name) as Listener;
    if (listener.refusals++ === 0) listener.server.close();
    for (const other of this.names) this.#links.get(linkName(other, name))?.cut();
    await sleep(durationMs);
    if (--listener.refusals === 0) await once(listener.server.listen(listener.port, "127.0.0.1"), "listening");
  }

  /** Partitions a member in one or both directions. */
  isolate(name: string, what: "sends" | "receives" | "both"): void {
    for (const other of this.names) {
      if (other === name) continue;
      if (what !== "receives") this.drop(name, other);
      if (what !== "sends") this.drop(other, name);
    }
  }

  delay(name: string, delayMs: number): void {
    for (const link of this.#linksOf(name)) link.delay(delayMs);
  }

  throttle(name: string, bytesPerSecond: number): void {
    for (const link of this.#linksOf(name)) link.throttle(bytesPerSecond);
  }

  /** Gives every link a round-trip time. With `bytesPerSecond`, all that a member sends shares an uplink of that rate. */
  shape({ roundTripMs, bytesPerSecond }: LinkShape): void {
    const uplinks = new Map(this.names.map((name) => [name, new Bottleneck()]));
    for (const [name, link] of this.#links) {
      const [from = "", to = ""] = name.split(">");
      link.delay(roundTripMs / 2);
      if (bytesPerSecond === undefined) continue;
      link.throttle(bytesPerSecond, "toServer", uplinks.get(from));
      link.throttle(bytesPerSecond, "toClient", uplinks.get(to));
    }
  }

  /** Resets the connections of a member to and from all others. */
  reset(name: string): void {
    for (const link of this.#linksOf(name)) link.cut();
  }

  /** Resets each of a member's connections when it next carries data. */
  cutNext(name: string): void {
    for (const link of this.#linksOf(name)) link.cutNext("toServer");
  }

  #linksOf(name: string): readonly TcpProxy[] {
    return [...this.#links].filter(([link]) => link.split(">").includes(name)).map(([, proxy]) => proxy);
  }

  /** Closes every connection, including those that bypass fault injection because their caller was unknown. */
  reconnect(): void {
    for (const socket of this.#sockets) socket.destroy();
  }

  /** Removes all faults and delivers the buffered data. */
  heal(): void {
    for (const link of this.#links.values()) link.heal();
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await Promise.all([...this.#links.values()].map((link) => link.close()));
    await Promise.all(
      [...this.#listeners.values()].map(({ server }) => new Promise((resolve) => server.close(resolve))),
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

const linkName = (from: string, to: string): string => `${from}>${to}`;

/** Forwards data, EOF and resets. */
function join(from: Socket, to: Socket): void {
  from.on("data", (chunk) => {
    if (!to.write(chunk)) from.pause();
  });
  to.on("drain", () => from.resume());
  from.on("end", () => to.end());
  from.on("error", () => to.destroy());
  from.on("close", () => to.destroy());
}
