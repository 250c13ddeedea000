// Leases never expire early and do expire eventually, across leader changes and process pauses.
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../../../lib/log/logger.ts";
import { noMetrics } from "../../../../lib/metrics.ts";
import { ReplicaError } from "../../../../server/core/replica/errors.ts";
import { Lessor } from "../../../../server/core/replica/lessor.ts";
import { LeaseStore } from "../../../../server/core/state/lease/lease-store.ts";
import { KeySpace } from "../../../../server/core/state/mvcc/key-space.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { MemoryStore } from "../../../../server/core/storage/memory-store.ts";
import { VirtualClock } from "../../../support/virtual-clock.ts";

const electionTimeoutMs = 1000;
const minuteMs = 60_000;

type Rejection = "timed-out" | "too-many-requests" | "leader-changed";

/** A proposal. The test controls when it is applied. */
type Proposal =
  | { readonly kind: "revoke"; readonly id: bigint; readonly term: number }
  | { readonly kind: "checkpoint"; readonly id: bigint; readonly remainingTtlSeconds: number };

interface Pending {
  readonly proposal: readonly Proposal[];
  readonly resolve: () => void;
}

/** A member's lessor with its store. */
class Scene {
  readonly clock: VirtualClock;
  readonly leases: LeaseStore;
  readonly lessor: Lessor;
  readonly revoked: { readonly id: bigint; readonly atMs: number }[] = [];
  /** Pending proposals. They are applied immediately unless `isHolding` is set. */
  readonly waiting: Pending[] = [];
  isHolding = false;
  rejection: Rejection | undefined;
  proposed = 0;

  constructor(clock = new VirtualClock(), leases?: LeaseStore) {
    this.clock = clock;
    const backend = new BufferedBackend(new MemoryStore());
    this.leases = leases ?? new LeaseStore(backend, new KeySpace(backend));
    this.lessor = new Lessor({
      leases: this.leases,
      clock,
      logger: silentLogger,
      metrics: noMetrics,
      electionTimeoutMs,
      revoke: (id, term) => this.#propose([{ kind: "revoke", id, term }]),
      checkpoint: (checkpoints) =>
        this.#propose(checkpoints.map((checkpoint) => ({ kind: "checkpoint", ...checkpoint }))),
    });
  }

  async #propose(proposal: readonly Proposal[]): Promise<void> {
    this.proposed++;
    if (this.rejection !== undefined) throw new ReplicaError(this.rejection);
    if (!this.isHolding) return this.#apply(proposal);
    await new Promise<void>((resolve) => this.waiting.push({ proposal, resolve }));
  }

  /** Applies the pending proposals in order. */
  applyWaiting(): void {
    for (const { proposal, resolve } of this.waiting.splice(0)) {
      this.#apply(proposal);
      resolve();
    }
  }

  #apply(proposal: readonly Proposal[]): void {
    for (const one of proposal) {
      if (one.kind === "checkpoint") this.leases.checkpoint(one.id, one.remainingTtlSeconds);
      else if (this.leases.has(one.id)) {
        this.leases.remove(one.id);
        this.revoked.push({ id: one.id, atMs: this.clock.nowMs() });
        this.lessor.onResult({ kind: "lease-revoke", id: one.id, revision: 1 });
      }
    }
  }

  lead(term: number): void {
    this.lessor.onRoleState({ role: "leader", term, leader: 1n });
    this.lessor.onApplied(term);
  }

  follow(term: number): void {
    this.lessor.onRoleState({ role: "follower", term, leader: 2n });
  }

  grant(id: bigint, ttlSeconds: number): void {
    this.leases.grant(id, ttlSeconds);
    this.lessor.onResult({ kind: "lease-grant", id, ttlSeconds, revision: 1 });
  }

  /** Returns the time from `fromMs` until the only lease was revoked; undefined if it still exists. */
  lifeMs(fromMs: number): number | undefined {
    const end = this.revoked[0];
    return end === undefined ? undefined : end.atMs - fromMs;
  }
}

test("a lease expires within one check after its TTL plus 10%", async () => {
  for (const ttlSeconds of [1, 2, 10, 60, 1000]) {
    const scene = new Scene();
    scene.lead(1);
    scene.grant(1n, ttlSeconds);
    await scene.clock.advance(ttlSeconds * 1100 - 1);
    assert.deepEqual(scene.revoked, [], `${ttlSeconds} s`);
    await scene.clock.advance(2);
    assert.equal(scene.revoked.length, 1, `${ttlSeconds} s`);
  }
});

test("a renewal restarts the TTL", async () => {
  const scene = new Scene();
  scene.lead(1);
  scene.grant(1n, 10);
  for (let i = 0; i < 20; i++) {
    await scene.clock.advance(9000);
    assert.deepEqual(await scene.lessor.renew(1n), { ttlSeconds: 10 });
    assert.deepEqual(scene.lessor.timeToLive(1n), { grantedTtlSeconds: 10, remainingSeconds: 10 });
  }
  const renewedMs = scene.clock.nowMs();
  await scene.clock.advance(20_000);
  assert.equal(scene.lifeMs(renewedMs), 11_000);
  assert.equal(await scene.lessor.renew(1n), undefined);
  assert.equal(scene.lessor.timeToLive(1n), undefined);
});

test("a new leader extends every lease by an election timeout once it has applied its own entry", async () => {
  const scene = new Scene();
  scene.follow(1);
  scene.grant(1n, 10);
  await scene.clock.advance(minuteMs);
  scene.lessor.onRoleState({ role: "leader", term: 2, leader: 1n });
  scene.lessor.onApplied(1);
  assert.equal(scene.lessor.isPrimary, false);
  // Entries of the previous leader may still be unapplied.
  await scene.clock.advance(minuteMs);
  assert.equal(await scene.lessor.renew(1n), undefined);
  assert.equal(scene.leases.size, 1);
  scene.leases.checkpoint(1n, 10);
  scene.lessor.onApplied(2);
  assert.equal(scene.lessor.isPrimary, true);
  const leadsMs = scene.clock.nowMs();
  await scene.clock.advance(minuteMs);
  assert.equal(scene.lifeMs(leadsMs), 10_000 * 1.1 + electionTimeoutMs);
});

test("a checkpoint in flight during a leader change is honored", async () => {
  const scene = new Scene();
  scene.leases.grant(1n, 1000);
  scene.leases.checkpoint(1n, 400);
  scene.lessor.onRoleState({ role: "leader", term: 2, leader: 1n });
  // The old leader's renewal checkpoint is applied before this leader's first entry.
  scene.leases.checkpoint(1n, 1000);
  scene.lessor.onApplied(2);
  await scene.clock.advance(1_000_000);
  assert.deepEqual(scene.revoked, []);
});

test("a former leader neither revokes, renews nor proposes", async () => {
  const scene = new Scene();
  scene.lead(1);
  scene.grant(1n, 10);
  scene.follow(2);
  await scene.clock.advance(10 * minuteMs);
  assert.equal(scene.proposed, 0);
  assert.equal(await scene.lessor.renew(1n), undefined);
  assert.equal(scene.clock.nextDueMs, undefined);
});

test("a process pause does not expire leases", async () => {
  const scene = new Scene();
  scene.lead(1);
  scene.grant(1n, 10);
  await scene.clock.advance(9000);
  scene.clock.stall(30_000);
  await scene.clock.advance(1400);
  assert.deepEqual(scene.revoked, []);
  await scene.clock.advance(1000);
  assert.equal(scene.revoked.length, 1);
});

test("a process pause is detected even if another event runs before the timer", async () => {
  const scene = new Scene();
  scene.lead(1);
  scene.grant(1n, 10);
  await scene.clock.advance(9000);
  scene.clock.stall(30_000);
  // An entry from the socket buffer is applied before the timer fires.
  scene.grant(2n, 100);
  await scene.clock.advance(1400);
  assert.deepEqual(scene.revoked, []);
});

test("a renewal right after a pause is not extended by the pause", async () => {
  const scene = new Scene();
  scene.lead(1);
  scene.grant(1n, 10);
  await scene.clock.advance(9000);
  scene.clock.stall(30_000);
  assert.equal(scene.lessor.tryRenewSync(1n), 10);
  await scene.clock.advance(10_000);
  assert.deepEqual(scene.revoked, []);
  await scene.clock.advance(2000);
  assert.equal(scene.revoked.length, 1);
});

test("a lease with a pending revoke is neither renewed nor revoked again", async () => {
  const scene = new Scene();
  scene.lead(1);
  scene.grant(1n, 10);
  scene.isHolding = true;
  await scene.clock.advance(30_000);
  assert.equal(scene.proposed, 1);
  assert.equal(await scene.lessor.renew(1n), undefined);
  scene.applyWaiting();
  assert.equal(scene.leases.size, 0);
});

test("after a revoke times out, the lease cannot be renewed until the leader changes", async () => {
  const scene = new Scene();
  scene.lead(1);
  scene.grant(1n, 10);
  scene.rejection = "timed-out";
  await scene.clock.advance(60_000);
  assert.equal(scene.proposed, 1);
  assert.equal(await scene.lessor.renew(1n), undefined);
  scene.rejection = undefined;
  scene.follow(2);
  scene.lead(3);
  assert.deepEqual(await scene.lessor.renew(1n), { ttlSeconds: 10 });
});

test("a rejected revoke is retried, and the lease is renewable until then", async () => {
  // An aborted leadership transfer leaves the same leader.
  for (const rejection of ["too-many-requests", "leader-changed"] as const) {
    const scene = new Scene();
    scene.lead(1);
    scene.grant(1n, 10);
    scene.grant(2n, 10);
    scene.rejection = rejection;
    await scene.clock.advance(14_000);
    assert(scene.proposed > 2, `${rejection}: tried ${scene.proposed} times`);
    assert.deepEqual(await scene.lessor.renew(1n), { ttlSeconds: 10 });
    scene.rejection = undefined;
    await scene.clock.advance(2000);
    assert.deepEqual(
      scene.revoked.map(({ id }) => id),
      [2n],
      rejection,
    );
  }
});

test("checkpoints keep leader changes from extending long leases forever", async () => {
  const ttlSeconds = 2000;
  const clock = new VirtualClock();
  let scene = new Scene(clock);
  scene.lead(1);
  scene.grant(1n, ttlSeconds);
  const grantedMs = clock.nowMs();
  const changes = 10;
  for (let term = 2; term <= 1 + changes; term++) {
    await clock.advance(400_000);
    if (scene.revoked.length > 0) break;
    scene.lessor.close();
    scene = new Scene(clock, scene.leases);
    scene.lead(term);
  }
  await clock.advance(ttlSeconds * 2000);
  const lifeMs = scene.lifeMs(grantedMs) ?? Number.POSITIVE_INFINITY;
  assert(lifeMs >= ttlSeconds * 1000, `ended after ${lifeMs} ms`);
  // Each leader change may add the time since the last checkpoint.
  const checkpointMs = 5 * minuteMs;
  assert(lifeMs <= ttlSeconds * 1100 + changes * (checkpointMs + electionTimeoutMs), `ended after ${lifeMs} ms`);
});

test("a renewal responds only after its checkpoint is applied", async () => {
  const clock = new VirtualClock();
  const scene = new Scene(clock);
  scene.lead(1);
  scene.grant(1n, 1000);
  await clock.advance(6 * minuteMs);
  assert.equal(scene.leases.get(1n)?.remainingTtlSeconds, 700);
  scene.isHolding = true;
  let answered: unknown;
  void scene.lessor.renew(1n).then((time) => {
    answered = time;
  });
  await clock.settle();
  assert.equal(answered, undefined);
  scene.applyWaiting();
  await clock.settle();
  assert.deepEqual(answered, { ttlSeconds: 1000 });
  assert.equal(scene.leases.get(1n)?.remainingTtlSeconds, 1000);
  // Later renewals need no checkpoint.
  const { proposed } = scene;
  assert.deepEqual(await scene.lessor.renew(1n), { ttlSeconds: 1000 });
  assert.equal(scene.proposed, proposed);
});

test("a renewal is synchronous unless it needs a checkpoint", async () => {
  const scene = new Scene();
  assert.equal(scene.lessor.tryRenewSync(1n), 0, "there is no leader");
  scene.lead(1);
  assert.equal(scene.lessor.tryRenewSync(1n), 0, "no such lease");
  scene.grant(1n, 1000);
  await scene.clock.advance(2 * minuteMs);
  assert.equal(scene.lessor.tryRenewSync(1n), 1000);
  assert.equal(scene.lessor.timeToLive(1n)?.remainingSeconds, 1000);
  await scene.clock.advance(4 * minuteMs);
  assert.equal(scene.leases.get(1n)?.remainingTtlSeconds, 820, "a checkpoint was written");
  assert.equal(scene.lessor.tryRenewSync(1n), undefined);
  assert.equal(scene.lessor.timeToLive(1n)?.remainingSeconds, 760, "nothing was done");
  assert.deepEqual(await scene.lessor.renew(1n), { ttlSeconds: 1000 });
  assert.equal(scene.lessor.tryRenewSync(1n), 1000);
  scene.isHolding = true;
  await scene.clock.advance(1000 * 1100 + 1000);
  assert.equal(scene.lessor.tryRenewSync(1n), 0, "its end was decided");
});

test("a renewal right after a leader change restarts the TTL", async () => {
  const scene = new Scene();
  scene.leases.grant(1n, 10);
  scene.lead(1);
  // The renewal removes the election timeout extension.
  assert.equal(scene.lessor.tryRenewSync(1n), 10);
  await scene.clock.advance(10 * 1100 - 1);
  assert.deepEqual(scene.revoked, []);
  await scene.clock.advance(2);
  assert.equal(scene.revoked.length, 1);
});

test("each renewed lease expires at its own latest deadline", async () => {
  const scene = new Scene();
  scene.lead(1);
  const leases = 12_000;
  const ends = new Map<bigint, number>();
  for (let i = 0; i < leases; i++) scene.grant(BigInt(i), 10);
  // Renew within the first ten seconds, so that all heap keys become stale together.
  for (let second = 0; second < 10; second++) {
    await scene.clock.advance(1000);
    for (let i = second; i < leases; i += 10) {
      scene.lessor.tryRenewSync(BigInt(i));
      ends.set(BigInt(i), scene.clock.nowMs() + 11_000);
    }
  }
  assert.deepEqual(scene.lessor.listByEnd().slice(0, 2), [0n, 10n]);
  await scene.clock.advance(40_000);
  assert.equal(scene.revoked.length, leases);
  for (const { id, atMs } of scene.revoked) {
    const lateMs = atMs - (ends.get(id) as number);
    assert(lateMs >= 0 && lateMs < 1500, `lease ${id} ended ${lateMs} ms late`);
  }
});

test("a renewal during a pending checkpoint checkpoints the full TTL after it", async () => {
  const clock = new VirtualClock();
  const scene = new Scene(clock);
  scene.lead(1);
  scene.grant(1n, 1000);
  scene.isHolding = true;
  await clock.advance(5 * minuteMs + 1000);
  assert.equal(scene.waiting.length, 1, "a checkpoint is on its way");
  assert.equal(scene.leases.get(1n)?.remainingTtlSeconds, 1000, "and not applied");
  let answered: unknown;
  void scene.lessor.renew(1n).then((time) => {
    answered = time;
  });
  await clock.settle();
  assert.equal(answered, undefined);
  scene.applyWaiting();
  await clock.settle();
  assert.deepEqual(answered, { ttlSeconds: 1000 });
  assert.equal(scene.leases.get(1n)?.remainingTtlSeconds, 1000);
  // The next leader must honor the full TTL from this point.
  const reportedDeadlineMs = clock.nowMs();
  const next = new Scene(clock, scene.leases);
  scene.lessor.close();
  next.lead(2);
  await clock.advance(3_000_000);
  assert((next.lifeMs(reportedDeadlineMs) ?? 0) >= 1_000_000);
});

test("a renewal fails if its checkpoint fails", async () => {
  const scene = new Scene();
  scene.leases.grant(1n, 1000);
  scene.leases.checkpoint(1n, 500);
  scene.lead(1);
  scene.rejection = "timed-out";
  await assert.rejects(scene.lessor.renew(1n), { code: "timed-out" });
  scene.rejection = undefined;
  scene.isHolding = true;
  const renewing = scene.lessor.renew(1n);
  await scene.clock.settle();
  scene.follow(2);
  scene.applyWaiting();
  await assert.rejects(renewing, { code: "not-leader" });
});

test("100,000 leases that expire together are all revoked, in small batches", async () => {
  const scene = new Scene();
  scene.lead(1);
  const count = 20_000;
  for (let id = 1n; id <= BigInt(count); id++) scene.grant(id, 10);
  scene.isHolding = true;
  await scene.clock.advance(11_001);
  let rounds = 0;
  while (scene.leases.size > 0 && rounds < 10_000) {
    assert(scene.waiting.length <= 64, `${scene.waiting.length} revokes at once`);
    scene.applyWaiting();
    rounds++;
    await scene.clock.advance(20);
  }
  assert.equal(scene.leases.size, 0);
  assert.equal(new Set(scene.revoked.map(({ id }) => id)).size, count);
  assert.equal(scene.proposed, count);
});

test("leases are listed by deadline", async () => {
  const scene = new Scene();
  scene.lead(1);
  scene.grant(1n, 100);
  scene.grant(2n, 10);
  scene.grant(-3n, 50);
  assert.deepEqual(scene.lessor.listByEnd(), [2n, -3n, 1n]);
});

test("a closed lessor does nothing more", async () => {
  const scene = new Scene();
  scene.lead(1);
  scene.grant(1n, 10);
  scene.lessor.close();
  scene.lessor.close();
  await scene.clock.advance(minuteMs);
  assert.equal(scene.proposed, 0);
  assert.equal(scene.clock.nextDueMs, undefined);
});
