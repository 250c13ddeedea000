// A protocol-agnostic TCP proxy that injects network faults: latency, throttling, blackholes, resets and refused
// connections.
import { connect, createServer, type NetConnectOpts, type Server, type Socket } from "node:net";
import { freePorts } from "./free-ports.ts";

export type Direction = "toServer" | "toClient";
export type Directions = Direction | "both";

const both: readonly Direction[] = ["toServer", "toClient"];
const each = (directions: Directions): readonly Direction[] => (directions === "both" ? both : [directions]);

/** The faults in one direction. They apply to existing and future connections. */
interface Rule {
  delayMs: number;
  /** Data is buffered until `heal()`, which is how packet loss appears to a TCP application. */
  isHeld: boolean;
  /** The next chunk is discarded and its connection is reset. */
  isCutNext: boolean;
  bytesPerSecond: number;
  /** If set, throttled connections take turns on it. Otherwise each has the full rate. */
  bottleneck: Bottleneck | undefined;
}

/** A link that several connections, also of different proxies, share. */
export class Bottleneck {
  /** When the bytes that are queued now will have left. */
  freeMs = 0;
}

/** A connection with this much waiting for a bottleneck is not read, as TCP slows down a sender to its share. */
const maxQueuedBytes = 64 * 1024;

const noRule = (): Rule => ({
  delayMs: 0,
  isHeld: false,
  isCutNext: false,
  bytesPerSecond: Number.POSITIVE_INFINITY,
  bottleneck: undefined,
});

export class TcpProxy implements AsyncDisposable {
  readonly #server: Server;
  readonly #target: NetConnectOpts;
  readonly #links = new Set<Link>();
  readonly #rules: { readonly [D in Direction]: Rule } = { toServer: noRule(), toClient: noRule() };
  readonly #host: string;
  #port = 0;
  #isRefusing = false;
  #accepted = 0;

  private constructor(target: NetConnectOpts, host: string) {
    this.#host = host;
    this.#target = target;
    // Allow half-open sockets, so that each side's FIN can be forwarded or held independently.
    this.#server = createServer({ allowHalfOpen: true }, (client) => this.#accept(client));
  }

  /**
   * Starts a proxy in front of `http://host:port` or a port of 127.0.0.1.
   * @param listen Default: a free port of 127.0.0.1.
   */
  static async start(
    target: string | number,
    listen: { readonly host?: string; readonly port?: number | undefined } = {},
  ): Promise<TcpProxy> {
    const url = typeof target === "number" ? new URL(`http://127.0.0.1:${target}`) : new URL(target);
    const proxy = new TcpProxy({ host: url.hostname, port: Number(url.port) }, listen.host ?? "127.0.0.1");
    await proxy.#listen(listen.port ?? (await freePorts(1))[0]!);
    return proxy;
  }

  get port(): number {
    return this.#port;
  }

  /** The URL that clients connect to. */
  get endpoint(): string {
    return `http://${this.#host}:${this.#port}`;
  }

  /** The number of open connections. */
  get connections(): number {
    return this.#links.size;
  }

  /** The total number of accepted connections. */
  get accepted(): number {
    return this.#accepted;
  }

  /** Delays every byte of a direction by `delayMs`, in order. */
  delay(delayMs: number, directions: Directions = "both"): void {
    for (const direction of each(directions)) this.#rules[direction].delayMs = delayMs;
  }

  throttle(bytesPerSecond: number, directions: Directions = "both", bottleneck?: Bottleneck): void {
    for (const direction of each(directions)) Object.assign(this.#rules[direction], { bytesPerSecond, bottleneck });
  }

  /**
   * Holds all data, FINs and resets in a direction until `heal()`, on existing and new connections. With both
   * directions held, neither side notices that the other is unreachable.
   */
  blackhole(directions: Directions = "both"): void {
    for (const direction of each(directions)) this.#rules[direction].isHeld = true;
  }

  /**
   * Discards the next chunk in a direction and resets its connection. Applies once. HTTP/2 control frames pass, so that
   * a ping acknowledgement cannot take the place of the response that a test wants to lose.
   */
  cutNext(direction: Direction): void {
    this.#rules[direction].isCutNext = true;
  }

  /** Removes all delays, throttles and blackholes, and delivers the buffered data. */
  heal(): void {
    for (const direction of both) Object.assign(this.#rules[direction], noRule());
    for (const link of [...this.#links]) link.flush();
  }

  /** Resets or closes all connections. New connections are still accepted. */
  cut(how: "reset" | "end" = "reset"): void {
    for (const link of [...this.#links]) link.cut(how);
  }

  /** Resets all connections and refuses new ones until `accept()`. */
  async refuse(): Promise<void> {
    if (this.#isRefusing) return;
    this.#isRefusing = true;
    const closed = new Promise<void>((resolve) => this.#server.close(() => resolve()));
    this.cut();
    await closed;
  }

  /** Listens again on the same port. */
  async accept(): Promise<void> {
    if (!this.#isRefusing) return;
    this.#isRefusing = false;
    await this.#listen(this.#port);
  }

  /** Idempotent. */
  async close(): Promise<void> {
    await this.refuse();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #listen(port: number): Promise<void> {
    await new Promise<void>((resolve, reject) => {
      this.#server.once("error", reject);
      this.#server.listen(port, this.#host, () => {
        this.#server.removeListener("error", reject);
        resolve();
      });
    });
    const address = this.#server.address();
    if (typeof address === "object" && address !== null) this.#port = address.port;
  }

  #accept(client: Socket): void {
    this.#accepted += 1;
    const server = connect({ ...this.#target, allowHalfOpen: true } as NetConnectOpts);
    const link: Link = new Link(client, server, this.#rules, () => this.#links.delete(link));
    this.#links.add(link);
  }
}

/** Whether a chunk consists only of complete SETTINGS, PING and WINDOW_UPDATE frames (RFC 9113, section 4.1). */
function isHttp2Control(chunk: Buffer): boolean {
  let at = 0;
  while (at + 9 <= chunk.length && [4, 6, 8].includes(chunk.readUInt8(at + 3))) at += 9 + chunk.readUIntBE(at, 3);
  return at === chunk.length;
}

function reset(socket: Socket): void {
  // If a socket is reset during its shutdown, Node leaks the handle and never exits.
  if (socket.connecting || socket.writableEnded) socket.destroy();
  else socket.resetAndDestroy();
}

/** One connection through the proxy: two sockets and a queue for each direction. */
class Link {
  readonly #client: Socket;
  readonly #server: Socket;
  readonly #pipes: readonly Pipe[];
  readonly #onClosed: () => void;
  #isClosed = false;

  constructor(client: Socket, server: Socket, rules: { readonly [D in Direction]: Rule }, onClosed: () => void) {
    this.#client = client;
    this.#server = server;
    this.#onClosed = onClosed;
    const onCut = (): void => this.cut("reset");
    this.#pipes = [new Pipe(client, server, rules.toServer, onCut), new Pipe(server, client, rules.toClient, onCut)];
    for (const socket of [client, server]) {
      socket.setNoDelay(true);
      socket.on("close", () => {
        if (client.destroyed && server.destroyed) this.#closed();
      });
    }
  }

  flush(): void {
    for (const pipe of this.#pipes) pipe.flush();
  }

  cut(how: "reset" | "end"): void {
    for (const socket of [this.#client, this.#server]) {
      if (how === "end") socket.destroy();
      else reset(socket);
    }
    this.#closed();
  }

  #closed(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#onClosed();
  }
}

/** One direction of a link. EOF and errors are queued in order with the data. */
class Pipe {
  readonly #source: Socket;
  readonly #sink: Socket;
  readonly #rule: Rule;
  readonly #queue: { readonly bytes: Buffer | "end" | "reset"; readonly dueMs: number }[] = [];
  readonly #onCut: () => void;
  #timer: NodeJS.Timeout | undefined;
  readonly #ownLink = new Bottleneck();
  #resumeTimer: NodeJS.Timeout | undefined;

  constructor(source: Socket, sink: Socket, rule: Rule, onCut: () => void) {
    this.#source = source;
    this.#sink = sink;
    this.#rule = rule;
    this.#onCut = onCut;
    source.on("data", (bytes: Buffer) => this.#take(bytes));
    source.on("end", () => this.#take("end"));
    source.on("error", () => this.#take("reset"));
    sink.on("drain", () => source.resume());
    source.on("close", () => {
      if (!this.#rule.isHeld && this.#queue.length === 0) this.#sink.end();
    });
  }

  #take(bytes: Buffer | "end" | "reset"): void {
    const rule = this.#rule;
    if (rule.isCutNext && typeof bytes !== "string" && !isHttp2Control(bytes)) {
      rule.isCutNext = false;
      this.#onCut();
      return;
    }
    const now = performance.now();
    const sizeMs = typeof bytes === "string" ? 0 : (bytes.length / rule.bytesPerSecond) * 1000;
    const link = rule.bottleneck ?? this.#ownLink;
    link.freeMs = Math.max(link.freeMs, now) + sizeMs;
    this.#queue.push({ bytes, dueMs: link.freeMs + rule.delayMs });
    const pauseMs = link.freeMs - now - (maxQueuedBytes / rule.bytesPerSecond) * 1000;
    if (rule.bottleneck !== undefined && pauseMs > 0) {
      this.#source.pause();
      clearTimeout(this.#resumeTimer);
      this.#resumeTimer = setTimeout(() => this.#source.resume(), pauseMs).unref();
    }
    this.flush();
  }

  flush(): void {
    clearTimeout(this.#timer);
    while (this.#queue.length > 0 && !this.#rule.isHeld) {
      const { bytes, dueMs } = this.#queue[0]!;
      const isPlain = this.#rule.delayMs === 0 && this.#rule.bytesPerSecond === Number.POSITIVE_INFINITY;
      const waitMs = isPlain ? 0 : dueMs - performance.now();
      if (waitMs > 0) {
        this.#timer = setTimeout(() => this.flush(), waitMs).unref();
        return;
      }
      this.#queue.shift();
      this.#pass(bytes);
    }
  }

  #pass(bytes: Buffer | "end" | "reset"): void {
    if (this.#sink.destroyed) return;
    if (bytes === "end") this.#sink.end();
    // Close instead of resetting: an RST could discard the data that was just forwarded.
    else if (bytes === "reset") this.#sink.destroy();
    else if (!this.#sink.write(bytes)) this.#source.pause();
  }
}
