// Resolves the instances that are registered by host name, because xDS clients accept only IP addresses.
import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import ipaddr from "ipaddr.js";
import type { Logger } from "../../lib/logger.ts";

/** Returns the IP addresses of a host name. */
export type Lookup = (host: string) => Promise<readonly string[]>;

export const systemLookup: Lookup = async (host) => (await lookup(host, { all: true })).map(({ address }) => address);

/** Lookups run in the thread pool of Node.js, which must stay available to files and to the client's own lookups. */
const maxConcurrentLookups = 2;

/** Clients reject a list in which two spellings denote the same address, and addresses with an IPv6 zone. */
const canonical = (address: string): string | undefined =>
  isIP(address) === 4 ? address : address.includes("%") ? undefined : ipaddr.process(address).toString();

export class HostResolver {
  readonly #lookup: Lookup;
  readonly #logger: Logger;
  readonly #onChange: (host: string) => void;
  /** The result for each host whose first lookup has ended. It is `undefined` if there is no address. */
  readonly #addresses = new Map<string, string | undefined>();
  readonly #queue = new Set<string>();
  readonly #running = new Set<string>();

  /** @param onChange Called when the first lookup of a host ends, and when its address changes. */
  constructor(lookup: Lookup, logger: Logger, onChange: (host: string) => void) {
    this.#lookup = lookup;
    this.#logger = logger;
    this.#onChange = onChange;
  }

  /** Returns the IP address of a host, or `undefined` if it has none yet. A new name starts a lookup. */
  addressOf(host: string): string | undefined {
    if (isIP(host) !== 0) return canonical(host);
    if (this.isPending(host)) this.#enqueue(host);
    return this.#addresses.get(host);
  }

  isPending(host: string): boolean {
    return isIP(host) === 0 && !this.#addresses.has(host);
  }

  /** Looks up the names that are still in use again, and forgets the others. */
  refresh(used: ReadonlySet<string>): void {
    for (const host of this.#addresses.keys()) if (!used.has(host)) this.#addresses.delete(host);
    for (const host of this.#queue) if (!used.has(host)) this.#queue.delete(host);
    for (const host of used) this.#enqueue(host);
  }

  #enqueue(host: string): void {
    if (!this.#running.has(host)) this.#queue.add(host);
    this.#startNext();
  }

  #startNext(): void {
    const [host] = this.#queue;
    if (host === undefined || this.#running.size >= maxConcurrentLookups) return;
    this.#queue.delete(host);
    this.#running.add(host);
    void this.#resolve(host).finally(() => {
      this.#running.delete(host);
      this.#startNext();
    });
  }

  /** A failed lookup keeps the previous address, because the instance is still registered. */
  async #resolve(host: string): Promise<void> {
    let address = this.#addresses.get(host);
    try {
      const found = (await this.#lookup(host)).flatMap((each) => canonical(each) ?? []).sort();
      // One instance is one endpoint. A server that listens on only one family usually has IPv4.
      address = found.find((each) => isIP(each) === 4) ?? found[0];
    } catch (error) {
      if (this.isPending(host)) {
        this.#logger.log("warn", "failed to resolve an instance's host name; xDS clients do not get it", {
          host,
          error,
        });
      }
    }
    if (!this.isPending(host) && address === this.#addresses.get(host)) return;
    this.#addresses.set(host, address);
    this.#onChange(host);
  }
}
