// gRPC keepalive, with grpc-go's rules and etcd's defaults. The enforcement policy limits how often a client may ping,
// and closes the connection on the third violation. The server also pings idle connections and closes them if they do
// not respond.

export interface KeepaliveOptions {
  /** Minimum interval between client pings (--grpc-keepalive-min-time). Default: 5 s. */
  readonly clientPingIntervalMinMs: number;
  /** Whether clients may send keepalive pings while they have no active streams. Default: false. */
  readonly permitWithoutStream: boolean;
  /** Idle time after which the server sends a ping (--grpc-keepalive-interval). 0 disables it. Default: 2 h. */
  readonly serverPingAfterMs: number;
  /** Time to wait for the ping's acknowledgement (--grpc-keepalive-timeout). Default: 20 s. */
  readonly serverPingTimeoutMs: number;
}

export const defaultKeepalive: KeepaliveOptions = {
  clientPingIntervalMinMs: 5_000,
  permitWithoutStream: false,
  serverPingAfterMs: 2 * 3600_000,
  serverPingTimeoutMs: 20_000,
};

/** Number of too-frequent pings tolerated before the connection is closed (grpc-go's maxPingStrikes). */
const maxStrikes = 2;
/** Minimum interval between client pings on a connection without streams (grpc-go's defaultPingTimeout). */
const intervalWithoutStreamMs = 2 * 3600_000;

export class Keepalive {
  readonly #options: KeepaliveOptions;
  #strikes = 0;
  #lastPingMs = Number.NEGATIVE_INFINITY;
  #lastActivityMs: number;
  #pingedAtMs: number | undefined;

  constructor(options: KeepaliveOptions, nowMs: number) {
    this.#options = options;
    this.#lastActivityMs = nowMs;
  }

  /**
   * Records a client ping. Returns false if the client has exceeded the strike limit.
   * @param hasSent Whether HEADERS or DATA were sent since the last ping. Clients may then ping for bandwidth (BDP) estimation.
   */
  onPing(nowMs: number, hasStreams: boolean, hasSent: boolean): boolean {
    const previousMs = this.#lastPingMs;
    this.#lastPingMs = nowMs;
    if (hasSent) {
      this.#strikes = 0;
      return true;
    }
    const lenient = hasStreams || this.#options.permitWithoutStream;
    const intervalMs = lenient ? this.#options.clientPingIntervalMinMs : intervalWithoutStreamMs;
    if (previousMs + intervalMs > nowMs) this.#strikes += 1;
    return this.#strikes <= maxStrikes;
  }

  /** Records that data was received from the client. */
  onActivity(nowMs: number): void {
    this.#lastActivityMs = nowMs;
    this.#pingedAtMs = undefined;
  }

  /** Returns the action that is due now: send a ping, close the connection, or none. */
  due(nowMs: number): "ping" | "give-up" | undefined {
    if (this.#pingedAtMs !== undefined) {
      return nowMs - this.#pingedAtMs >= this.#options.serverPingTimeoutMs ? "give-up" : undefined;
    }
    if (this.#options.serverPingAfterMs === 0 || nowMs - this.#lastActivityMs < this.#options.serverPingAfterMs) {
      return undefined;
    }
    this.#pingedAtMs = nowMs;
    return "ping";
  }
}
