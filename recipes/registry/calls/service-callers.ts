// Maps host names to services, and limits how many services are watched.

import { redactUrl } from "../../../lib/text/redact-url.ts";
import { InvalidArgumentError } from "../../../sdk/index.ts";
import { checkPositiveInteger } from "../../../sdk/internal/options.ts";
import { checkedService } from "../records/endpoint-record.ts";
import { type CallPolicy, type ResolverFactory, ServiceCaller } from "./service-caller.ts";

interface HostOptions {
  readonly namePrefix?: string | undefined;
  readonly serviceHosts?: { readonly [host: string]: string } | undefined;
  readonly maxServices?: number | undefined;
}

export class ServiceCallers {
  readonly serviceHosts: ReadonlyMap<string, string>;
  isClosed = false;
  readonly #namePrefix: string;
  readonly #maxServices: number;
  readonly #create: (service: string) => ServiceCaller;
  /** By service name, least recently used first. */
  readonly #callers = new Map<string, ServiceCaller>();

  constructor(createResolver: ResolverFactory, policy: CallPolicy, options: HostOptions) {
    const { namePrefix = "", serviceHosts = {}, maxServices = 256 } = options;
    checkPositiveInteger(maxServices, "maxServices");
    this.#namePrefix = namePrefix;
    this.serviceHosts = new Map(
      Object.entries(serviceHosts).map(([host, name]) => [checkedHost(host), checkedService(name)]),
    );
    this.#maxServices = maxServices;
    this.#create = (service) => new ServiceCaller(service, policy, createResolver);
  }

  serviceOf(host: string): string | undefined {
    return (
      this.serviceHosts.get(host) ?? (/[.:]/.test(host) || host === "localhost" ? undefined : this.#namePrefix + host)
    );
  }

  get(service: string): ServiceCaller {
    const caller = this.#callers.get(service) ?? this.#create(service);
    // A redirect that is followed after `close` must not start a watch.
    if (this.isClosed) void caller.close();
    this.#callers.delete(service);
    this.#callers.set(service, caller);
    if (this.#callers.size > this.#maxServices) {
      const oldest = this.#callers.values().next().value!;
      this.#callers.delete(oldest.service);
      // Close the evicted caller only after its endpoints have loaded, because requests may be waiting for them.
      const close = (): Promise<void> => oldest.close();
      void (oldest.loading ?? Promise.resolve()).then(close, close);
    }
    return caller;
  }

  async close(): Promise<void> {
    this.isClosed = true;
    await Promise.all([...this.#callers.values()].map((caller) => caller.close()));
  }
}

/** Returns a host name as `URL` normalizes it. */
export function checkedHost(host: string): string {
  const url = URL.canParse(`http://${host}`) ? new URL(`http://${host}`) : undefined;
  if (url !== undefined && url.href === `http://${url.hostname}/`) return url.hostname;
  throw new InvalidArgumentError(
    `invalid host ${JSON.stringify(redactUrl(String(host)))}: expected no scheme, port or path`,
  );
}
