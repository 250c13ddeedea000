// Resolves the instances that are registered by host name, because xDS clients accept only IP addresses.
import { lookup } from "node:dns/promises";
import { isIP } from "node:net";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { canonicalAddress } from "./selection.ts";

/** Returns the IP addresses of a host name. */
export type Lookup = (host: string) => Promise<readonly string[]>;

export const systemLookup: Lookup = async (host) => (await lookup(host, { all: true })).map(({ address }) => address);

export class HostResolver {
  readonly #lookup: Lookup;
  readonly #logger: StructuredLogger;
  readonly #onChange: (host: string) => void;
  /** The result for each host whose first lookup has ended. It is `undefined` if there is no address. */
  readonly #addresses = new Map<string, string | undefined>();
  /**
   * Each queue runs one lookup at a time, as Node.js runs only two at once. Names that keep timing out thus do not delay
   * new ones. A host stays in its queue until its lookup ends.
   */
  readonly #queues = { first: new Set<string>(), repeated: new Set<string>() };
  readonly #running = new Set<Set<string>>();

  /** @param onChange Called when the first lookup of a host ends, and when its address changes. */
  constructor(lookup: Lookup, logger: StructuredLogger, onChange: (host: string) => void) {
    this.#lookup = lookup;
    this.#logger = logger;
    this.#onChange = onChange;
  }

  /** Returns the IP address of a host, or `undefined` if it has none yet. A new name starts a lookup. */
  addressOf(host: string): string | undefined {
    if (isIP(host) !== 0) return canonicalAddress(host);
    if (this.isPending(host)) void this.#run(this.#queues.first.add(host));
    return this.#addresses.get(host);
  }

  isPending(host: string): boolean {
    return isIP(host) === 0 && !this.#addresses.has(host);
  }

  /** Looks up the names that are still in use again, and forgets the others. */
  refresh(used: ReadonlySet<string>): void {
    const { first, repeated } = this.#queues;
    for (const hosts of [this.#addresses, first, repeated]) {
      for (const host of hosts.keys()) if (!used.has(host)) hosts.delete(host);
    }
    for (const host of this.#addresses.keys()) repeated.add(host);
    void this.#run(repeated);
  }

  async #run(queue: Set<string>): Promise<void> {
    if (this.#running.has(queue)) return;
    this.#running.add(queue);
    for (const host of queue) {
      await this.#resolve(host);
      queue.delete(host);
    }
    this.#running.delete(queue);
  }

  /** A failed lookup keeps the previous address, because the instance is still registered. */
  async #resolve(host: string): Promise<void> {
    let address = this.#addresses.get(host);
    try {
      const found = (await this.#lookup(host)).flatMap((each) => canonicalAddress(each) ?? []).sort();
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
