// Finds out whether another registry server is current while this one is stale. That tells a server that is cut off,
// which should turn its clients away, from an outage of the cluster, in which its last list is the best there is.
import { lookup } from "node:dns/promises";
import { get as getHttp } from "node:http";
import { get as getHttps } from "node:https";
import { urlToHttpOptions } from "node:url";
import type { StructuredLogger } from "../../lib/log/logger.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { sleepUnref } from "../../lib/time/sleep.ts";
import { waitAtMost } from "../../lib/time/time-limit.ts";
import type { RegistryView } from "./registry-view.ts";

export interface OtherServersOptions {
  /** The servers' HTTP APIs. A host name stands for all its addresses. This server may be among them. */
  readonly urls: readonly URL[];
  readonly view: Pick<RegistryView, "onStaleChange">;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
}

/** The header in which `/ready` reports the age of the list. */
export const ageHeader = "x-quorate-age-ms";
export const pollIntervalMs = 1_000;
const timeoutMs = 1_000;
const maxPolledAddresses = 16;

export class OtherServers {
  readonly #options: OtherServersOptions;
  readonly #logger: StructuredLogger;
  readonly #unsubscribe: () => void;
  /** The addresses of each URL. A failed lookup keeps them. */
  readonly #addresses = new Map<URL, readonly string[]>();
  readonly #lookupErrors = new Map<URL, string>();
  /** A lookup cannot be canceled and occupies one of few threads, so only one runs at a time. */
  #resolving: Promise<void> | undefined;
  #polling: AbortController | undefined;
  /** `undefined` while the view is current, and until the first poll has ended. */
  #hasCurrent: boolean | undefined;
  #foundNoList = false;

  constructor(options: OtherServersOptions) {
    this.#options = options;
    this.#logger = options.logger.child("discovery/other-servers");
    this.#unsubscribe = options.view.onStaleChange((isStale) => {
      this.#polling?.abort();
      this.#hasCurrent = undefined;
      this.#foundNoList = false;
      if (!isStale || options.urls.length === 0) return;
      this.#polling = new AbortController();
      void this.#poll(this.#polling.signal);
    });
  }

  /** Whether this server is stale and another one is current. */
  get isSuperseded(): boolean {
    return this.#hasCurrent === true;
  }

  /** Whether no server is known to have a list that the cluster once confirmed. False until the first poll has ended. */
  get isLastResort(): boolean {
    return this.#foundNoList || this.#options.urls.length === 0;
  }

  close(): void {
    this.#unsubscribe();
    this.#polling?.abort();
  }

  async #poll(signal: AbortSignal): Promise<void> {
    const { clock } = this.#options;
    while (!signal.aborted) {
      this.#resolving ??= this.#resolve().finally(() => (this.#resolving = undefined));
      await waitAtMost(clock, this.#resolving, timeoutMs);
      if (signal.aborted) return;
      const targets = [...this.#addresses]
        .flatMap(([url, addresses]) => addresses.map((address) => ({ url, address })))
        .slice(0, maxPolledAddresses);
      const states = await Promise.all(targets.map(({ url, address }) => stateOf(url, address, clock)));
      if (signal.aborted) return;
      const details = targets.map(({ url, address }, index) => `${url.host} at ${address}: ${states[index]}`);
      this.#foundNoList = !states.some((state) => ["current", "behind", "stale"].includes(state));
      this.#conclude(states.includes("current"), [...details, ...this.#lookupErrors.values()]);
      await sleepUnref(clock, pollIntervalMs, signal);
    }
  }

  async #resolve(): Promise<void> {
    for (const url of this.#options.urls) {
      try {
        const found = await lookup(urlToHttpOptions(url).hostname!, { all: true });
        const addresses = found.map(({ address }) => address);
        this.#addresses.set(url, addresses);
        this.#lookupErrors.delete(url);
      } catch (error) {
        this.#lookupErrors.set(url, (error as Error).message);
      }
    }
  }

  #conclude(hasCurrent: boolean, servers: readonly string[]): void {
    if (hasCurrent === this.#hasCurrent) return;
    this.#hasCurrent = hasCurrent;
    const message = hasCurrent
      ? "another registry server is current; failing DNS queries and /routable"
      : "found no current registry server; serving the last list";
    this.#logger.log("warn", message, { servers: servers.join(", ") });
  }
}

/** Returns `current`, or why the server does not count as current. */
async function stateOf(url: URL, address: string, clock: Clock): Promise<string> {
  const get = url.protocol === "https:" ? getHttps : getHttp;
  // As with a load balancer's health check, the certificate is not verified. Nothing secret is sent or received.
  const request = get({ host: address, port: url.port, path: "/ready", agent: false, rejectUnauthorized: false });
  const state = new Promise<string>((resolve) => {
    request.on("error", (error) => resolve(error.message));
    request.on("response", ({ statusCode, headers }) => {
      if (statusCode !== 200) return resolve(ageHeader in headers ? "stale" : `status ${statusCode}`);
      // When the cluster fails, the servers become stale at different times. One that is about to is still ready.
      resolve(headers[ageHeader] === "0" ? "current" : "behind");
    });
  });
  try {
    return (await waitAtMost(clock, state, timeoutMs))?.value ?? "timed out";
  } finally {
    request.destroy();
  }
}
