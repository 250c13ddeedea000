// The leader holds back a commit index for the next append. A follower's watchers must not wait for that.
import assert from "node:assert/strict";
import { test } from "node:test";
import { WireReader } from "../../../../lib/bytes/wire-reader.ts";
import { createRandom, type SeededRandom } from "../../../../lib/seeded-random.ts";
import { type RequestOp, TxnRequest } from "../../../../proto/gen/etcdserverpb/rpc.ts";
import { decodeTxn } from "../../../../server/core/state/request-codec.ts";
import { searchSeed } from "../../../support/seed.ts";
import { World, type WorldMember } from "./world.ts";

const keys = ["a", "b", "c", "d"];
const keyOf = (random: SeededRandom): string => keys[random.below(keys.length)]!;

/** A put, a delete of a key or a range, or a txn that has one of them in either branch. */
function randomWrite(random: SeededRandom): RequestOp {
  const key = Buffer.from(keyOf(random));
  const wrap = (request: object) => TxnRequest.fromPartial({ success: [{ request } as RequestOp] }).success[0]!;
  switch (random.below(5)) {
    case 0:
      return wrap({ $case: "requestDeleteRange", value: { key } });
    case 1:
      return wrap({ $case: "requestDeleteRange", value: { key, rangeEnd: Buffer.from("z") } });
    case 2:
      return wrap({ $case: "requestTxn", value: { success: [randomWrite(random)] } });
    case 3: {
      const never = { key, result: 1, target: 0, targetUnion: { $case: "version", value: 1_000_000n } };
      return wrap({ $case: "requestTxn", value: { compare: [never], failure: [randomWrite(random)] } });
    }
    default:
      return wrap({ $case: "requestPut", value: { key } });
  }
}

function write(member: WorldMember, operation: RequestOp) {
  const request = TxnRequest.encode({ compare: [], success: [operation], failure: [] }).finish();
  return member.replica.propose(decodeTxn(new WireReader(request)), request);
}

function watch(
  { core: { hub } }: WorldMember,
  key: string,
  { isRange = false, wantsPuts = true, wantsDeletes = true } = {},
) {
  const stream = hub.openStream(() => undefined);
  const range = isRange ? ({ kind: "interval", from: key, to: "d" } as const) : ({ kind: "key", key } as const);
  const extras = { wantsPrevious: false, wantsProgress: false, allowsFragments: false };
  hub.create(stream, { range, startRevision: 0, watchId: 0n, wantsPuts, wantsDeletes, ...extras });
  stream.take();
  return stream;
}

/** Starts a cluster whose messages take no time, so that any delay is that of a timer. */
async function start(size: number) {
  const world = await World.start(size);
  const requests: bigint[] = [];
  world.delayMs = ({ type, from }) => {
    if (type === "commit-request") requests.push(from);
    return 0;
  };
  await world.clock.advance(200);
  return { world, leader: world.leader!, requests };
}

for (const size of [3, 5]) {
  test(`a follower's watcher gets its events without a delay, with ${size} members`, async () => {
    const random = createRandom(searchSeed());
    const { world, leader } = await start(size);
    let deliveries = 0;
    for (let round = 0; round < 200; round++) {
      const follower = world.followers[random.below(size - 1)]!;
      const filter = random.below(3);
      const options = { isRange: random.below(2) === 0, wantsPuts: filter !== 0, wantsDeletes: filter !== 1 };
      const stream = watch(follower, keys[random.below(3)]!, options);
      const written = write(leader, randomWrite(random));
      await world.clock.advance(0);
      if (stream.take() !== undefined) deliveries++;
      await world.clock.advance(10);
      assert.equal(stream.take(), undefined, `an event was held back in round ${round}`);
      await written;
      follower.core.hub.closeStream(stream);
    }
    assert(deliveries > 20, `${deliveries} deliveries`);
    await world.close();
  });
}

test("the end of a lease reaches a follower's watcher without a delay", async () => {
  const { world, leader } = await start(3);
  await world.value(leader.replica.proposeInternal({ kind: "lease-grant", id: 7n, ttlSeconds: 60 }));
  await world.value(leader.put("a", "", 7n));
  await world.clock.advance(10);
  const stream = watch(world.followers[0]!, "a");
  const revoked = leader.replica.proposeInternal({ kind: "lease-revoke", id: 7n, expiry: undefined });
  await world.clock.advance(0);
  assert.equal(stream.take()?.kind, "events");
  await revoked;
  await world.close();
});

test("only a follower with a watcher of the written key asks for the commit", async () => {
  const { world, leader, requests } = await start(3);
  const [follower] = world.followers;
  watch(follower!, "a", { wantsPuts: false });
  await world.value(leader.put("a", ""));
  await world.value(leader.put("b", ""));
  await world.value(leader.delete("b"));
  assert.deepEqual(requests, []);
  await world.value(leader.delete("a"));
  assert.deepEqual(requests, [follower!.id]);
  await world.close();
});
