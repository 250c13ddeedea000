// Lease clients. Each grants a lease, attaches a key, renews it through random members, and then revokes it or lets it
// expire. The deletion of the key marks the end of the lease.
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import { sleep } from "../../../support/wait.ts";
import type { LeaseRecord } from "../../linearizability/lease-check.ts";
import type { Cluster } from "../cluster/cluster.ts";
import { chooseMember } from "./clients.ts";
import type { Recorder } from "./recorder.ts";
import { askWire } from "./send.ts";

interface Renewal {
  readonly asked: number;
  readonly answered: number | undefined;
  readonly ttlSeconds: number | undefined;
}

interface HeldLease {
  readonly id: bigint;
  readonly ttlSeconds: number;
  readonly asked: number;
  readonly answered: number;
  readonly renewals: Renewal[];
  hasKey: boolean;
  isRevoked: boolean;
  endedAt: number | undefined;
}

const deadlineMs = 3000;
const keyOf = (id: bigint): string => `lease/${id}`;
export const leaseKeyPrefix = "lease/";

export class LeaseHolders {
  readonly #cluster: Cluster;
  readonly #recorder: Recorder;
  readonly #random: SeededRandom;
  readonly #leases = new Map<bigint, HeldLease>();

  constructor(options: { readonly cluster: Cluster; readonly recorder: Recorder; readonly random: SeededRandom }) {
    this.#cluster = options.cluster;
    this.#recorder = options.recorder;
    this.#random = options.random;
  }

  get count(): number {
    return this.#leases.size;
  }

  /** Records the first observed deletion of a lease's key. */
  onKeyGone(key: string, now: number): void {
    const lease = this.#leases.get(BigInt(key.slice(leaseKeyPrefix.length)));
    if (lease !== undefined) lease.endedAt ??= now;
  }

  async run(name: string, signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const lease = await this.#grant(name);
      if (lease === undefined) await sleep(300);
      else await this.#hold(name, lease, signal);
    }
  }

  async #ask(name: string, request: Parameters<Recorder["record"]>[1]) {
    const member = chooseMember(this.#cluster, this.#random);
    if (member === undefined) return undefined;
    return this.#recorder.record(name, request, () => askWire(member.wire, request, deadlineMs));
  }

  async #grant(name: string): Promise<HeldLease | undefined> {
    const id = BigInt(1 + this.#random.below(0x7fff_ffff)) * 0x1_0000n + BigInt(this.#leases.size);
    const ttlSeconds = 4 + this.#random.below(5);
    const asked = this.#recorder.now;
    const answer = await this.#ask(name, { kind: "lease-grant", id, ttlSeconds });
    if (answer?.kind !== "returned" || answer.result.kind !== "lease-grant") {
      // The lease may have been granted anyway. It has no key, so its expiry is not observed.
      return undefined;
    }
    // The expiry may be linearized any time after the TTL. The stricter lease rules are checked separately.
    this.#recorder.expect("cluster", { kind: "lease-expiry", id }, asked + ttlSeconds * 1000);
    const answered = this.#recorder.now;
    const times = { asked, answered, renewals: [] };
    const lease: HeldLease = { id, ttlSeconds, ...times, hasKey: false, isRevoked: false, endedAt: undefined };
    this.#leases.set(id, lease);
    const request = { kind: "put", key: keyOf(id), value: name, lease: id } as const;
    const put = await this.#ask(name, request);
    lease.hasKey = put?.kind === "returned" && put.result.kind === "put";
    return lease;
  }

  async #hold(name: string, lease: HeldLease, signal: AbortSignal): Promise<void> {
    const rounds = this.#random.below(6);
    for (let round = 0; round < rounds && !signal.aborted; round++) {
      await sleep((lease.ttlSeconds * 1000) / 3);
      if (!(await this.#renew(lease))) return;
    }
    if (this.#random.below(2) === 0 || signal.aborted) return;
    lease.isRevoked = true;
    await this.#ask(name, { kind: "lease-revoke", id: lease.id });
  }

  /** Returns false if the lease no longer exists. */
  async #renew(lease: HeldLease): Promise<boolean> {
    const member = chooseMember(this.#cluster, this.#random);
    if (member === undefined) return true;
    const asked = this.#recorder.now;
    const stream = member.wire.open("Lease/LeaseKeepAlive");
    stream.send({ ID: lease.id });
    const [answer] = (await stream.take(1, deadlineMs)) as readonly { readonly TTL: bigint }[];
    stream.cancel();
    const answered = answer === undefined ? undefined : this.#recorder.now;
    lease.renewals.push({ asked, answered, ttlSeconds: answer === undefined ? undefined : Number(answer.TTL) });
    return answer === undefined || answer.TTL > 0n;
  }

  /** Returns the records of leases whose expiry is observable. */
  records(): readonly LeaseRecord[] {
    return [...this.#leases.values()]
      .filter(({ hasKey }) => hasKey)
      .map(({ id, ttlSeconds, asked, answered, renewals, isRevoked, endedAt }) => ({
        id,
        ttlSeconds,
        grantedAt: { asked, answered },
        renewals,
        end: endedAt === undefined ? undefined : { at: endedAt, kind: isRevoked ? "revoked" : "expired" },
      }));
  }

  /** The number of leases whose key has not been deleted yet. */
  get alive(): number {
    return [...this.#leases.values()].filter(({ hasKey, endedAt }) => hasKey && endedAt === undefined).length;
  }
}
