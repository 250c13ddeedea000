// The proxy's Watch service. Watches are coalesced only among clients with the same credentials.

import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { MemoryBudget } from "../../../lib/memory-budget.ts";
import type { Metrics } from "../../../lib/metrics.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import type { WatchRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { Metadata } from "../../../sdk/for-recipes.ts";
import type { CallContext } from "../../../server/transport/call-context.ts";
import type { EncodedMessage } from "../../../server/transport/grpc/encoded-message.ts";
import { type ClientMemory, streamBytes } from "../grpc/client-memory.ts";
import type { Namespace } from "../grpc/namespace.ts";
import { credentialsKeyOf, credentialsOf, type Upstream } from "../grpc/upstream.ts";
import { ClientWatches } from "./client-watches.ts";
import { WatchCoalescer } from "./watch-coalescer.ts";

export interface WatchServiceOptions {
  readonly upstream: Upstream;
  readonly namespace: Namespace | undefined;
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly metrics: Metrics;
  /** The queued messages of all streams. */
  readonly queuePool: MemoryBudget;
  readonly memory: ClientMemory;
}

/** Clients with the same credentials. */
interface Group {
  readonly coalescer: WatchCoalescer;
  readonly clients: Set<ClientWatches>;
  /** Releases the upstream stream, which is charged to the first client. */
  readonly release: () => void;
}

export class WatchService {
  readonly #options: WatchServiceOptions;
  readonly #groups = new Map<string, Group>();
  readonly #replayStreams = new MemoryBudget(256 * streamBytes);

  constructor(options: WatchServiceOptions) {
    this.#options = options;
  }

  /** Number of client watches that share another client's upstream watch. */
  get joinedCount(): number {
    return this.#groups.values().reduce((sum, { coalescer }) => sum + coalescer.joinedCount, 0);
  }

  watch(requests: AsyncIterable<WatchRequest>, context: CallContext): AsyncIterable<EncodedMessage> {
    const { upstream, namespace, clock, queuePool, memory } = this.#options;
    const metadata = credentialsOf(context);
    const credentialsKey = credentialsKeyOf(metadata);
    const group = this.#groups.getOrInsertComputed(credentialsKey, () =>
      this.#createGroup(metadata, memory.reserveStream(context)),
    );
    const client: ClientWatches = new ClientWatches(requests, {
      coalescer: group.coalescer,
      createCoalescer: () => this.#createCoalescer(metadata, () => client.failIfLeaderRequired()),
      budget: memory.budgetOf(context),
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
        group.release();
      },
    });
    group.clients.add(client);
    return client.responseStream;
  }

  #createGroup(metadata: Metadata, release: () => void): Group {
    const clients = new Set<ClientWatches>();
    const coalescer = this.#createCoalescer(metadata, () => {
      for (const client of [...clients]) client.failIfLeaderRequired();
    });
    return { coalescer, clients, release };
  }

  #createCoalescer(metadata: Metadata, onDown: () => void): WatchCoalescer {
    const { upstream, namespace, clock, logger, metrics } = this.#options;
    const coalesced = metrics.counter("etcd_grpc_proxy_events_coalescing_total");
    return new WatchCoalescer({
      upstream,
      metadata,
      clock,
      logger: logger.child("proxy/watch"),
      ...(namespace === undefined ? {} : { rewrite: namespace.toClientEvent }),
      onDown,
      replayStreams: this.#replayStreams,
      onShared: (events) => coalesced.add(events),
    });
  }

  close(): void {
    for (const { coalescer } of this.#groups.values()) coalescer.close();
    this.#groups.clear();
  }
}
