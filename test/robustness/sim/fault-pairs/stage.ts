// The cluster of one case. It has one member and constant latencies, because only the client's requests have faults.

import { createRandom } from "../../../../lib/seeded-random.ts";
import { CallFailure } from "../../../../sdk/connection/grpc-status.ts";
import type { UnaryRequest } from "../../../../sdk/internal/transport.ts";
import { statusOfError } from "../../../../server/transport/grpc/grpc-status.ts";
import { drawFaultProfile, type FaultProfile, forRecipes } from "../fault-profile.ts";
import { ClientNetwork } from "../recipes/client-network.ts";
import { SimCluster } from "../sim-cluster.ts";
import type { SimMember } from "../sim-member.ts";

/** A session survives the short outage if it was renewed shortly before, as at the start of a scenario. */
export const ttlMs = 9000;

const drawn = forRecipes(drawFaultProfile(createRandom(1)));
const profile: FaultProfile = {
  ...drawn,
  voters: 1,
  maintenanceIntervals: {
    corruptCheckIntervalMs: 0,
    corruptCheckDelayMs: 0,
    compactHashCheckIntervalMs: 0,
    scrubPeriodMs: 0,
  },
  segmentBytes: 16_384,
  disk: { delayMinMs: 0.1, delayMaxMs: 0 },
  watchLimits: { ...drawn.watchLimits, maxQueueBytes: 1 << 20, maxAllQueuesBytes: 1 << 20 },
};

export class Stage {
  readonly random = createRandom(1);
  readonly cluster = new SimCluster(this.random, profile);
  readonly truth = this.cluster.world.truth;
  /** These draws give the shortest latency, and a pipeline that never waits. */
  readonly network = new ClientNetwork(this.cluster, { ...this.random, next: () => 0, below: (bound) => bound - 1 });
  /** The first details of each violated invariant. */
  readonly violations = new Map<string, string>();
  readonly log: ((line: string) => void) | undefined;

  constructor(onLine?: (line: string) => void) {
    this.log = onLine && ((line) => onLine(`${this.nowMs.toFixed(1).padStart(9)} ${line}`));
  }

  get nowMs(): number {
    return this.cluster.world.scheduler.nowMs;
  }

  get member(): SimMember {
    return this.cluster.world.members.get(1n)!;
  }

  get watchers(): number {
    return this.member.core!.hub.counts.watchers;
  }

  sleep(durationMs: number): Promise<void> {
    return this.cluster.world.scheduler.sleep(durationMs);
  }

  /** Records a violation unless `isTrue`. The run continues, so that one bug does not hide another. */
  check(isTrue: boolean, invariant: string, details: string): void {
    if (isTrue || this.violations.has(invariant)) return;
    this.log?.(`VIOLATION ${invariant}: ${details}`);
    this.violations.set(invariant, details);
  }

  /** Passes a request to the member, whatever has become of its connection. */
  async sendDirectly({ path, message, metadata }: UnaryRequest): Promise<Uint8Array> {
    const { calls } = this.network.services.get(this.member.life!.process)!;
    const connection = { peer: "late", isTls: false, clientCertificate: undefined };
    const { signal } = new AbortController();
    try {
      return await calls.unary(path, message, { metadata: new Map(Object.entries(metadata)), connection, signal });
    } catch (error) {
      const status = statusOfError(error, undefined);
      throw status === undefined ? error : new CallFailure(status.code, status.details, "answered");
    }
  }
}
