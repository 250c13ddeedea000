// The UDP sockets of a DNS server. A resolver accepts a response only from the address that it queried (RFC 2181, 4.1), and
// Node.js does not report which address a wildcard socket received a datagram on. So a wildcard gets a socket for each address.
import { createSocket, type Socket } from "node:dgram";
import { once } from "node:events";
import { isIPv6 } from "node:net";
import { networkInterfaces } from "node:os";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { isWildcardHost } from "../../../lib/net/system-dual-stack.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import { repeat } from "../../../lib/time/timers.ts";

export interface UdpSocketsOptions {
  /** An IP address. */
  readonly host: string;
  readonly port: number;
  /** Called with each socket before it receives anything. */
  readonly onSocket: (socket: Socket) => void;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

const receiveBufferBytes = 4 * 1024 * 1024;
const scanIntervalMs = 1000;

/** On Linux, all of 127.0.0.0/8 is local although no interface lists it. Debian gives the host's name 127.0.1.1. */
const loopbackAliases =
  process.platform === "linux" ? [...Array.from({ length: 253 }, (_, at) => `127.0.0.${at + 2}`), "127.0.1.1"] : [];

export class UdpSockets {
  readonly #options: UdpSocketsOptions;
  readonly #sockets = new Map<string, Socket>();
  /** The failures that were logged. They recur with every scan. */
  readonly #failures = new Set<string>();
  #timer: Timer | undefined;

  private constructor(options: UdpSocketsOptions) {
    this.#options = options;
  }

  /** Rejects if the port is taken on one of the addresses. */
  static async open(options: UdpSocketsOptions): Promise<UdpSockets> {
    const sockets = new UdpSockets(options);
    try {
      if (isWildcardHost(options.host)) await sockets.#bindAll();
      else await sockets.#bind(options.host);
    } catch (error) {
      await sockets.close();
      throw error;
    }
    return sockets;
  }

  async #bindAll(): Promise<void> {
    for (const address of [...interfaceAddresses(), ...loopbackAliases]) {
      if (this.#sockets.has(address)) continue;
      await this.#bind(address).catch((error: NodeJS.ErrnoException) => {
        // A new IPv6 address is unavailable until the kernel has found no duplicate. A later scan binds it.
        if (error.code !== "EADDRNOTAVAIL") throw error;
      });
    }
    this.#timer = repeat(this.#options.clock, scanIntervalMs, () => void this.#scan().catch(this.#warn));
  }

  /** Follows the addresses that the host gains and loses, such as a virtual IP after a failover. */
  async #scan(): Promise<void> {
    const addresses = interfaceAddresses();
    for (const [address, socket] of this.#sockets) {
      if (addresses.has(address) || loopbackAliases.includes(address)) continue;
      this.#sockets.delete(address);
      socket.close();
    }
    const added = [...addresses].filter((address) => !this.#sockets.has(address));
    await Promise.all(added.map((address) => this.#bind(address).catch(this.#warn)));
  }

  readonly #warn = ({ code, message }: NodeJS.ErrnoException): void => {
    if (code === "EADDRNOTAVAIL" || this.#failures.has(message)) return;
    this.#failures.add(message);
    this.#options.logger.log("warn", "failed to serve DNS on a new address of this host; retrying", { error: message });
  };

  async #bind(address: string): Promise<void> {
    const family = isIPv6(address) ? 6 : 4;
    const socket = createSocket({
      type: family === 6 ? "udp6" : "udp4",
      recvBufferSize: receiveBufferBytes,
      // Responses go to IP addresses. Node's default lookup would defer every send by one event loop iteration.
      lookup: (host, _, done) => done(null, host, family),
    });
    // With this lookup, `bind` emits its event synchronously, so subscribe first.
    const listening = once(socket, "listening");
    socket.bind({ address, port: this.#options.port });
    await listening.catch((error: unknown) => {
      socket.close();
      throw error;
    });
    this.#sockets.set(address, socket);
    this.#options.onSocket(socket);
  }

  async close(): Promise<void> {
    this.#timer?.cancel();
    const sockets = [...this.#sockets.values()];
    await Promise.all(sockets.map((socket) => new Promise<void>((resolve) => socket.close(resolve))));
  }
}

/** The addresses of the interfaces that are up. A link-local one names its interface, on Windows by number. */
function interfaceAddresses(): Set<string> {
  const addresses = new Set<string>();
  for (const [name, list = []] of Object.entries(networkInterfaces())) {
    for (const { address, scopeid } of list)
      addresses.add(scopeid ? `${address}%${process.platform === "win32" ? scopeid : name}` : address);
  }
  return addresses;
}
