// The liveness check. Slow links, links that bulk writes saturate, and clients that stop reading are not failures: under
// them the leader must stay, and every voter must serve each request at the first attempt.

import type { SeededRandom } from "../../../lib/seeded-random.ts";
import { rootName } from "../../../server/core/state/auth/auth-store.ts";
import { StateError } from "../../../server/core/state/errors.ts";
import type { WatchStream } from "../../../server/core/watch/watch-stream.ts";
import type { Keys, Request, Result } from "../linearizability/operation.ts";
import { toCommand, toRange } from "./requests.ts";
import type { SimMember } from "./sim-member.ts";
import { leaderOf, type World } from "./world.ts";

/** Longer than the request timeout of any profile, so that the server decides. */
const timeoutMs = 20_000;
/** Above the IDs that the clients use. */
const leaseId = 1n << 40n;
const liveKeys: Keys = { kind: "interval", from: "live", to: "livf" };
const bulkWriters = 6;
const bulkBytes = 20_000;
/** How long the bulk writes in flight occupy a link. */
const backlogMs = 1500;
/** What a renewal may take beyond its two round trips. */
const renewalSlackMs = 300;

/** Rejects with the request that was not served. */
export async function checkLiveness(world: World, random: SeededRandom, members: readonly SimMember[]): Promise<void> {
  const { scheduler, profile, network } = world;
  // Let any election that the faults before have caused come to an end.
  await scheduler.sleep(profile.electionTimeoutMs * 2);
  const leader = leaderOf(world);
  if (leader?.core === undefined) throw new Error("liveness: there is no leader");
  const { term } = leader.core.replica.roleState;
  const voters = members.filter(({ core }) => core?.replica.isLearner === false);
  await serve(world, leader, { kind: "lease-grant", id: leaseId, ttlSeconds: 60 });

  const isSaturated = random.below(2) === 0;
  const isSlow = !isSaturated || random.below(2) === 0;
  const roundTripMs = isSlow ? profile.electionTimeoutMs * (0.25 + random.next() * 0.15) : 2;
  const bytesPerMs = isSaturated ? (bulkWriters * bulkBytes) / backlogMs : Number.POSITIVE_INFINITY;
  network.shape({ roundTripMs, bytesPerMs });
  if (isSlow) world.note("served over slow links");
  let isOver = false;
  const writing = Array.from({ length: isSaturated ? bulkWriters : 0 }, async () => {
    const member = voters[random.below(voters.length)] as SimMember;
    while (!isOver) await writeBulk(world, member);
  });
  if (isSaturated) world.note("served over saturated links");
  await scheduler.sleep(isSaturated ? backlogMs : 0);

  await Promise.all(voters.map((member) => checkMember(world, member, roundTripMs)));
  if (random.below(2) === 0) {
    const resumes = await Promise.all(voters.map((member) => stallReaders(world, member)));
    await Promise.all(voters.map((member) => checkMember(world, member, roundTripMs)));
    await serve(world, leader, { kind: "compact", revision: world.truth.revision });
    await Promise.all(voters.map((member) => checkMember(world, member, roundTripMs)));
    await Promise.all(resumes.map((resume) => resume()));
    world.note("served beside stalled readers");
  }

  isOver = true;
  await Promise.all(writing);
  if (leaderOf(world)?.core?.replica.roleState.term !== term) throw new Error(`liveness: ${leader.name} was deposed`);
  network.shape(undefined);
  await serve(world, leader, { kind: "lease-revoke", id: leaseId });
}

async function serve({ connection }: World, member: SimMember, request: Request): Promise<Result> {
  const result = await connection.execute("liveness", member, request, timeoutMs);
  if (result === undefined) throw new Error(`liveness: member ${member.name} did not serve a ${request.kind}`);
  return result;
}

async function checkMember(world: World, member: SimMember, roundTripMs: number): Promise<void> {
  const { connection, scheduler } = world;
  const key = `live${member.id}`;
  const stream = await watch(world, member, { kind: "key", key });
  const askedMs = scheduler.nowMs;
  const renewal = await connection.ask(member, timeoutMs, ({ replica }) => replica.leaderForwarder.renewLease(leaseId));
  if (renewal.kind !== "value" || renewal.value === 0) throw new Error(`liveness: member ${member.name} did not renew`);
  const tookMs = Math.round(scheduler.nowMs - askedMs);
  if (tookMs > 2 * roundTripMs + renewalSlackMs)
    throw new Error(`liveness: a renewal on ${member.name} took ${tookMs} ms at a round trip of ${roundTripMs} ms`);
  await serve(world, member, { kind: "put", key, value: `${askedMs}`.padEnd(400), lease: 0n });
  await serve(world, member, { kind: "range", keys: { kind: "key", key } });
  for (const endMs = scheduler.nowMs + 1000; stream.take()?.kind !== "events"; await scheduler.sleep(10))
    if (scheduler.nowMs > endMs) throw new Error(`liveness: member ${member.name} delivered no watch event`);
  await connection.ask(member, timeoutMs, async ({ hub }) => hub.closeStream(stream));
}

/** The put names a lease that does not exist, so it is replicated in full but is not part of the history. */
async function writeBulk({ connection, scheduler }: World, member: SimMember): Promise<void> {
  const { command, bytes } = toCommand({ kind: "put", key: "bulk", value: "x".repeat(bulkBytes), lease: leaseId + 1n });
  await connection.ask(member, timeoutMs, ({ replica }) => replica.propose(command, bytes, rootName));
  // Without peers, nothing else slows the writer down.
  await scheduler.sleep(200);
}

async function watch({ connection }: World, member: SimMember, range: Keys): Promise<WatchStream> {
  const answer = await connection.ask(member, timeoutMs, async ({ hub }) => {
    const stream = hub.openStream(() => undefined);
    const wants = { wantsPuts: true, wantsDeletes: true, wantsPrevious: true, wantsProgress: false };
    hub.create(stream, { range, startRevision: 0, watchId: 0n, ...wants, allowsFragments: false });
    return stream;
  });
  if (answer.kind !== "value") throw new Error(`liveness: member ${member.name} did not create a watch`);
  return answer.value;
}

/** Opens watches that are not read, and a range that stops after one row. Returns the function that ends them. */
async function stallReaders(world: World, member: SimMember): Promise<() => Promise<void>> {
  const streams = await Promise.all([1, 2, 3, 4].map(() => watch(world, member, liveKeys)));
  const started = await world.connection.ask(member, timeoutMs, async ({ replica }) => {
    const read = replica.machine.readRange(
      toRange({ kind: "range", keys: { kind: "interval", from: "a", to: undefined } }),
    );
    if (read.step(1) !== undefined) return undefined;
    read.pin();
    return read;
  });
  if (started.kind !== "value") throw new Error(`liveness: member ${member.name} did not start a range`);
  return async () => {
    const ended = await world.connection.ask(member, timeoutMs, async ({ hub }) => {
      for (const stream of streams) hub.closeStream(stream);
      while (started.value !== undefined && started.value.step(1000) === undefined);
    });
    // A member may cancel the read to release its revision.
    if (ended.kind === "error" && !(ended.error instanceof StateError)) throw ended.error;
  };
}
