// The proxy's Watch service. Watches are coalesced only among clients with the same credentials.

import type { WatchRequest } from "../../../../proto/gen/etcdserverpb/rpc.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { Logger } from "../../../lib/logger.ts";
import type { MemoryBudget } from "../../../lib/memory-budget.ts";
import type { Metrics } from "../../../lib/metrics/metrics.ts";
import type { CallContext } from "../../../transport/call-context.ts";
import type { EncodedMessage } from "../../../transport/grpc/encoded-message.ts";
import type { Namespace } from "../grpc/namespace.ts";
import { credentialsKeyOf, metadataOf, type Upstream } from "../grpc/upstream.ts";
import { ClientWatches } from "./client-watches.ts";
import { WatchCoalescer } from "./watch-coalescer.ts";

export interface WatchServiceOptions {
  readonly upstream: Upstream;
  readonly namespace: Namespace | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** The queued messages of all streams. */
  readonly queuePool: MemoryBudget;
}

/** Clients with the same credentials. */
interface Group {
  readonly coalescer: WatchCoalescer;
  readonly clients: Set<ClientWatches>;
}

export class WatchService {
  readonly #options: WatchServiceOptions;
  readonly #groups = new Map<string, Group>();

  constructor(options: WatchServiceOptions) {
    this.#options = options;
  }

  /** Number of client watches that share another client's upstream watch. */
  get joinedCount(): number {
    return [...this.#groups.values()].reduce((sum, { coalescer }) => sum + coalescer.joinedCount, 0);
  }

  watch(requests: AsyncIterable<WatchRequest>, context: CallContext): AsyncIterable<EncodedMessage> {
    const { upstream, namespace, clock, queuePool } = this.#options;
    const { hasleader: _, ...metadata } = metadataOf(context);
    const credentialsKey = credentialsKeyOf(metadata);
    const group = this.#groups.get(credentialsKey) ?? this.#createGroup(metadata);
    this.#groups.set(credentialsKey, group);
    const client: ClientWatches = new ClientWatches(requests, {
      coalescer: group.coalescer,
      upstream,
      context,
      clock,
      toMember: (spec) => (namespace === undefined ? spec : { ...spec, ...namespace.toMemberWatch(spec) }),
      queuePool,
      onEnd: () => {
        group.clients.delete(client);
        if (group.clients.size > 0) return;
        this.#groups.delete(credentialsKey);
        group.coalescer.close();
      },
    });
    group.clients.add(client);
    return client.responseStream;
  }

  #createGroup(metadata: { readonly [name: string]: string }): Group {
    const { upstream, namespace, clock, logger, metrics } = this.#options;
    const coalesced = metrics.counter("etcd_grpc_proxy_events_coalescing_total");
    const clients = new Set<ClientWatches>();
    const coalescer = new WatchCoalescer({
      upstream,
      metadata,
      clock,
      logger: logger.child("proxy/watch"),
      ...(namespace === undefined ? {} : { rewrite: namespace.toClientEvent }),
      onDown: () => {
        for (const client of [...clients]) client.failIfLeaderRequired();
      },
      onShared: (events) => coalesced.add(events),
    });
    return { coalescer, clients };
  }

  close(): void {
    for (const { coalescer } of this.#groups.values()) coalescer.close();
    this.#groups.clear();
  }
}
