// The Watch service of the proxy: clients with the same rights have their watches joined, others never.
import type { CallContext } from "nice-grpc-common";
import type { WatchRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { Clock } from "../../lib/clock.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Metrics } from "../../lib/metrics.ts";
import type { EncodedMessage } from "../../transport/grpc/encoded-message.ts";
import type { Namespace } from "../grpc/namespace.ts";
import { metadataOf, rightsOf, type Upstream } from "../grpc/upstream.ts";
import { ClientWatches } from "./client-watches.ts";
import { WatchShares } from "./watch-coalescer.ts";

export interface WatchServiceOptions {
  readonly upstream: Upstream;
  readonly namespace: Namespace | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly fragmentBytes: number;
}

/** Clients with the same rights. */
interface Group {
  readonly shares: WatchShares;
  readonly clients: Set<ClientWatches>;
}

export class WatchService {
  readonly #options: WatchServiceOptions;
  readonly #groups = new Map<string, Group>();

  constructor(options: WatchServiceOptions) {
    this.#options = options;
  }

  /** Watches of clients that are served by a watch which another client began. */
  get joinedCount(): number {
    return [...this.#groups.values()].reduce((sum, { shares }) => sum + shares.joinedCount, 0);
  }

  watch(requests: AsyncIterable<WatchRequest>, context: CallContext): AsyncIterable<EncodedMessage> {
    const { upstream, namespace, fragmentBytes } = this.#options;
    const { hasleader: _, ...metadata } = metadataOf(context);
    const rights = rightsOf(metadata);
    const group = this.#groups.get(rights) ?? this.#createGroup(metadata);
    this.#groups.set(rights, group);
    const client: ClientWatches = new ClientWatches(requests, {
      shares: group.shares,
      upstream,
      context,
      toMember: (spec) => (namespace === undefined ? spec : { ...spec, ...namespace.toMemberWatch(spec) }),
      fragmentBytes,
      onEnd: () => {
        group.clients.delete(client);
        if (group.clients.size > 0) return;
        this.#groups.delete(rights);
        group.shares.close();
      },
    });
    group.clients.add(client);
    return client.outlet;
  }

  #createGroup(metadata: { readonly [name: string]: string }): Group {
    const { upstream, namespace, clock, logger, metrics } = this.#options;
    const spared = metrics.counter("etcd_grpc_proxy_events_coalescing_total");
    const clients = new Set<ClientWatches>();
    const shares = new WatchShares({
      upstream,
      metadata,
      clock,
      logger: logger.child("proxy/watch"),
      ...(namespace === undefined ? {} : { rewrite: namespace.toClientEvent }),
      onDown: () => {
        for (const client of [...clients]) client.tellNoLeader();
      },
      onShared: (events) => spared.add(events),
    });
    return { shares, clients };
  }

  close(): void {
    for (const { shares } of this.#groups.values()) shares.close();
    this.#groups.clear();
  }
}
