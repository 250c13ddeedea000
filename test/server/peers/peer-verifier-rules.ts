// Rules of peer verification, without sockets: recorded directories, new members and diverged histories.
import assert from "node:assert/strict";
import { silentLogger } from "../../../lib/log/logger.ts";
import { createRandom } from "../../../lib/seeded-random.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { KnownDirectories } from "../../../server/peers/known-directories.ts";
import { DataDirMismatchError, PeerVerifier } from "../../../server/peers/peer-verifier.ts";
import { MemoryDisk } from "../../../server/testing/memory-disk.ts";

export interface Rule {
  readonly name: string;
  /** Rejects if the rule is violated. */
  readonly check: () => Promise<void>;
}

const rules: Rule[] = [];
const rule = (name: string, check: () => Promise<void>): void => void rules.push({ name, check });

/** The members of one cluster, by ID. Each start reopens the member's disk. */
class Group {
  readonly published = new Map<bigint, bigint>();
  readonly histories = new Map<bigint, bigint>();
  /** The members that each member's history has removed. */
  readonly removedBy = new Map<bigint, readonly bigint[]>();
  readonly superseded: bigint[] = [];
  readonly #ids: readonly bigint[];
  readonly #disks = new Map<bigint, MemoryDisk>();
  #drawn = 100n;

  constructor(size: number) {
    this.#ids = Array.from({ length: size }, (_, at) => BigInt(at + 1));
    for (const id of this.#ids) this.empty(id);
  }

  empty(id: bigint): void {
    this.#disks.set(id, new MemoryDisk({ random: createRandom(Number(id)) }));
  }

  async start(memberId: bigint): Promise<PeerVerifier> {
    const disk = this.#disks.get(memberId) as MemoryDisk;
    const randomId = () => ++this.#drawn;
    return new PeerVerifier({
      memberId,
      directories: await KnownDirectories.open(disk, "/", randomId),
      otherVoters: this.#ids.filter((id) => id !== memberId),
      publishedDirectoryOf: (id) => this.published.get(id) ?? 0n,
      historyId: () => this.histories.get(memberId) ?? 0n,
      wasRemoved: (id) => this.removedBy.get(memberId)?.includes(id) ?? false,
      onSuperseded: () => this.superseded.push(memberId),
      ready: Promise.resolve(),
      clock: systemClock,
      logger: silentLogger,
    });
  }
}

async function greet(caller: PeerVerifier, listener: PeerVerifier): Promise<void> {
  const rejection = await listener.admit(caller.identity);
  if (rejection === undefined) caller.onAdmittedBy(listener.identity.memberId);
  else caller.onRejectedBy(listener.identity.memberId, rejection);
}

/** Returns a member's registration state once pending work has finished. */
async function stateOf(peerVerifier: PeerVerifier): Promise<"waits" | "registered" | "emptied"> {
  const waits = new Promise<"waits">((resolve) => setImmediate(() => resolve("waits")));
  const registered = peerVerifier.registered.then(
    () => "registered" as const,
    (error: unknown) => {
      assert(error instanceof DataDirMismatchError);
      return "emptied" as const;
    },
  );
  return Promise.race([registered, waits]);
}

// The number of other members that must record a new one: a majority.
for (const [size, needed] of [
  [1, 0],
  [2, 1],
  [3, 2],
  [4, 2],
  [5, 3],
  [7, 4],
] as const) {
  rule(`with ${size} voters, ${needed} must record a new member`, async () => {
    const group = new Group(size);
    const fresh = await group.start(1n);
    for (let known = 0; known < needed; known++) {
      assert.equal(await stateOf(fresh), "waits", `known to ${known}`);
      await greet(fresh, await group.start(BigInt(known + 2)));
    }
    assert.equal(await stateOf(fresh), "registered");
    assert.equal(await stateOf(await group.start(1n)), "registered", "it waits again after a start");
  });
}

rule("a wiped member is rejected by every peer that recorded it, even after a restart", async () => {
  const group = new Group(3);
  await greet(await group.start(1n), await group.start(2n));
  group.empty(1n);
  const emptied = await group.start(1n);
  await greet(emptied, await group.start(3n));
  assert.equal(await stateOf(emptied), "waits");
  await greet(emptied, await group.start(2n));
  assert.equal(await stateOf(emptied), "emptied");
});

rule("only one of two concurrent directories with the same member ID is accepted", async () => {
  const group = new Group(3);
  const first = await group.start(1n);
  group.empty(1n);
  const second = await group.start(1n);
  const listener = await group.start(2n);
  const answers = await Promise.all([listener.admit(first.identity), listener.admit(second.identity)]);
  assert.deepEqual(answers, [undefined, "emptied"]);
});

rule("the published directory ID takes precedence over an earlier recorded one", async () => {
  const group = new Group(4);
  const witness = await group.start(2n);
  await greet(await group.start(1n), witness);
  group.empty(1n);
  const second = await group.start(1n);
  await greet(second, await group.start(3n));
  await greet(second, await group.start(4n));
  assert.equal(await stateOf(second), "registered");
  await greet(second, witness);
  assert.equal(await witness.admit(second.identity), "emptied");
  group.published.set(1n, second.identity.directoryId);
  assert.equal(await witness.admit(second.identity), undefined);
});

rule("members with diverged histories reject each other; a member without a history may join either", async () => {
  const group = new Group(3);
  group.histories.set(1n, 5n).set(2n, 6n);
  const [first, second, third] = [await group.start(1n), await group.start(2n), await group.start(3n)];
  assert.equal(await first.admit(third.identity), undefined);
  assert.equal(await second.admit(third.identity), undefined);
  assert.equal(first.hasDivergedPeer, false);
  assert.equal(await first.admit(second.identity), "other-history");
  assert.equal(first.hasDivergedPeer, true);
});

rule("after --force-new-cluster only the old history stops, whichever side dials", async () => {
  const group = new Group(3);
  group.histories.set(1n, 6n).set(2n, 5n);
  group.removedBy.set(1n, [2n, 3n]);
  const [forced, old] = [await group.start(1n), await group.start(2n)];
  await greet(forced, old);
  assert.deepEqual(group.superseded, []);
  await greet(old, forced);
  assert.deepEqual(group.superseded, [2n]);
  assert.equal(forced.hasDivergedPeer, false);
});

rule("two members that were both forced do not stop each other", async () => {
  const group = new Group(3);
  group.histories.set(1n, 6n).set(2n, 7n);
  group.removedBy.set(1n, [2n, 3n]).set(2n, [1n, 3n]);
  const [first, second] = [await group.start(1n), await group.start(2n)];
  await greet(first, second);
  await greet(second, first);
  assert.deepEqual(group.superseded, []);
});

rule("an old member does not stop a restored cluster that reuses the ID of a member it has removed", async () => {
  const group = new Group(3);
  const old = await group.start(1n);
  await greet(await group.start(2n), old);
  group.empty(2n);
  group.histories.set(1n, 5n).set(2n, 6n);
  group.removedBy.set(1n, [2n]);
  await greet(await group.start(2n), old);
  assert.deepEqual(group.superseded, []);
});

export { rules };
