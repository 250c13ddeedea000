// Tests the Lock and Election services: ownership, and cleanup after cancelled calls.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Channel, ClientError, createChannel, createClient, Status } from "nice-grpc";
import { ElectionDefinition, type LeaderResponse } from "../../../proto/gen/v3electionpb/v3election.ts";
import { LockDefinition } from "../../../proto/gen/v3lockpb/v3lock.ts";
import { Election, Mutex, openSession } from "../../../recipes/index.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { ReplicaError } from "../../../server/core/replica/errors.ts";
import { Replica } from "../../../server/core/replica/replica.ts";
import { WaiterCleanup } from "../../../server/services/concurrency/waiting-calls.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { requires } from "../../support/requirements.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { openWire, type Wire } from "../../support/wire.ts";
import { etcdctl, quorate, startCluster } from "../transport/support/member.ts";

const text = (value: string): Uint8Array => Buffer.from(value);
const hex = (lease: bigint): string => lease.toString(16);

class Callers implements AsyncDisposable {
  readonly client: Client;
  readonly wire: Wire;
  readonly #channel: Channel;
  readonly lock;
  readonly election;

  constructor(endpoint: string, client: Client) {
    this.client = client;
    this.wire = openWire(endpoint);
    this.#channel = createChannel(endpoint, undefined, { "grpc.use_local_subchannel_pool": 1 });
    this.lock = createClient(LockDefinition, this.#channel);
    this.election = createClient(ElectionDefinition, this.#channel);
  }

  static async at(endpoint: string): Promise<Callers> {
    return new Callers(endpoint, await connect(endpoint));
  }

  async lease(ttlSeconds = 60): Promise<bigint> {
    return (await this.wire.lease.leaseGrant({ TTL: BigInt(ttlSeconds) })).ID;
  }

  /** Returns the keys of a queue in creation order. */
  async queue(name: string): Promise<readonly string[]> {
    const { items } = await this.client.kv.list({ prefix: `${name}/` }, { sort: { by: "createRevision" } });
    return items.map(({ key }) => key);
  }

  async untilQueued(name: string, count: number): Promise<void> {
    await waitFor(`${count} in the queue for ${name}`, async () => (await this.queue(name)).length === count);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#channel.close();
    this.wire.close();
    await this.client.close();
  }
}

const failsWith =
  (code: Status, details: string) =>
  (error: unknown): boolean => {
    assert(error instanceof ClientError, String(error));
    assert.deepEqual([error.code, error.details], [code, details]);
    return true;
  };

test("locks and elections", async (t) => {
  await using member = await startLocalMember(tempDir(t));
  const endpoint = member.clientUrls[0]!;
  await using callers = await Callers.at(endpoint);
  const { client, lock, election } = callers;

  await t.test("a lock is granted in FIFO order", async () => {
    const leases = [await callers.lease(), await callers.lease(), await callers.lease()];
    const name = text("order");
    const held: number[] = [];
    const waits = [];
    for (const [index, lease] of leases.entries()) {
      waits.push(lock.lock({ name, lease }).then(({ key }) => held.push(index) && key));
      await callers.untilQueued("order", index + 1);
    }
    for (const [index, wait] of waits.entries()) {
      const key = await wait;
      assert.equal(Buffer.from(key as Uint8Array).toString(), `order/${hex(leases[index]!)}`);
      assert.deepEqual(held, [0, 1, 2].slice(0, index + 1));
      await lock.unlock({ key: key as Uint8Array });
    }
    assert.deepEqual(await callers.queue("order"), []);
  });

  await t.test("a lock without a lease gets a 60-second lease that is not renewed", async () => {
    const { key } = await lock.lock({ name: text("own") });
    const ID = BigInt(`0x${Buffer.from(key).toString().slice("own/".length)}`);
    const { grantedTTL } = await callers.wire.lease.leaseTimeToLive({ ID });
    assert.equal(grantedTTL, 60n);
    await lock.unlock({ key });
  });

  await t.test("the Lock service and the recipes share one queue", async () => {
    const name = "mixed";
    const mutex = new Mutex(client, name);
    const first = await mutex.acquire();
    const lease = await callers.lease();
    const second = lock.lock({ name: text(name), lease });
    await callers.untilQueued(name, 2);
    await using session = await openSession(client);
    const third = new Mutex(client, name, { session }).acquire();
    await callers.untilQueued(name, 3);
    await first.release();
    const { key } = await second;
    assert.equal((await mutex.inspect()).holder?.leaseId, lease);
    await lock.unlock({ key });
    await (await third).release();
  });

  for (const [program, run] of Object.entries({ quorate, etcdctl })) {
    const requirement = run === etcdctl ? requires("etcdctl") : {};
    await t.test(`\`${program} lock\` and the Lock RPC exclude each other`, requirement, async () => {
      const name = `by ${program}`;
      const { key } = await lock.lock({ name: text(name), lease: await callers.lease() });
      const ended = run("--endpoints", endpoint, "lock", name, "echo", "held");
      await callers.untilQueued(name, 2);
      const after = lock.lock({ name: text(name), lease: await callers.lease() });
      await callers.untilQueued(name, 3);
      await lock.unlock({ key });
      await after;
      // The command acquired the lock and released it on exit.
      assert.match((await ended).stdout.toString(), /^held$/m);
    });
  }

  await t.test("a cancelled waiter is removed and does not block later ones", async () => {
    const name = text("given-up");
    const held = await lock.lock({ name, lease: await callers.lease() });
    const [leaving, staying] = [new AbortController(), await callers.lease()];
    const given = lock.lock({ name, lease: await callers.lease() }, { signal: leaving.signal });
    // This call uses a service-granted lease, which must be revoked too.
    const own = lock.lock({ name }, { signal: leaving.signal });
    await callers.untilQueued("given-up", 3);
    const last = lock.lock({ name, lease: staying });
    await callers.untilQueued("given-up", 4);
    const leases = async () => (await callers.wire.lease.leaseLeases({})).leases.length;
    const leasesBefore = await leases();
    leaving.abort();
    await assert.rejects(given, { name: "AbortError" });
    await assert.rejects(own, { name: "AbortError" });
    await callers.untilQueued("given-up", 2);
    await waitFor("the service's lease is gone", async () => (await leases()) === leasesBefore - 1);
    await lock.unlock({ key: held.key });
    assert.equal(Buffer.from((await last).key).toString(), `given-up/${hex(staying)}`);
  });

  await t.test("a second call with the same lease shares the lock and cannot release it", async () => {
    const name = text("again");
    const lease = await callers.lease();
    const { key } = await lock.lock({ name, lease });
    assert.deepEqual((await lock.lock({ name, lease })).key, key);
    // Cancel at various points, including after the write was applied.
    for (let turns = 0; turns < 20; turns++) {
      const cancelled = new AbortController();
      const call = lock.lock({ name, lease }, { signal: cancelled.signal }).catch(() => undefined);
      for (let turn = 0; turn < turns; turn++) await new Promise(setImmediate);
      cancelled.abort();
      await call;
    }
    await client.kv.put("again-after", "");
    assert.deepEqual(await callers.queue("again"), [`again/${hex(lease)}`]);
  });

  await t.test("a client that retries keeps its position, whenever its first call ends", async () => {
    const name = text("retry");
    const held = await lock.lock({ name, lease: await callers.lease() });
    const lease = await callers.lease();
    const cut = new AbortController();
    const lostCall = lock.lock({ name, lease }, { signal: cut.signal });
    await callers.untilQueued("retry", 2);
    const revisionOfPlace = async () => (await client.kv.list({ prefix: `retry/${hex(lease)}` })).items[0]?.modRevision;
    const before = await revisionOfPlace();
    const retried = lock.lock({ name, lease });
    await waitFor("the place was claimed again", async () => (await revisionOfPlace()) !== before);
    cut.abort();
    await assert.rejects(lostCall);
    await lock.unlock({ key: held.key });
    await retried;
    assert.deepEqual(await callers.queue("retry"), [`retry/${hex(lease)}`]);
  });

  for (const code of ["stalled", "timed-out"] as const) {
    await t.test(`a call whose write failed as ${code} does not release the lock of its retry`, async ({ mock }) => {
      const request = { name: text(code), lease: await callers.lease() };
      const submit = mock.method(Replica.prototype, "submit", () => {
        throw new ReplicaError(code);
      });
      const cleanup = mock.method(
        WaiterCleanup.prototype,
        "commit",
        (..._: Parameters<WaiterCleanup["commit"]>) => undefined,
      );
      await assert.rejects(lock.lock(request), { code: Status.UNAVAILABLE });
      submit.mock.restore();
      await lock.lock(request);
      // The cleanup is applied late, as when its member recovers after the client has retried on another.
      for (const call of cleanup.mock.calls) await callers.wire.kv.txn(call.arguments[0]);
      assert.deepEqual(await callers.queue(code), [`${code}/${hex(request.lease)}`]);
    });
  }

  await t.test("a waiting call fails when its lease expires", async () => {
    const name = text("expired");
    await lock.lock({ name, lease: await callers.lease() });
    const lease = await callers.lease();
    const waiting = lock.lock({ name, lease });
    const told = assert.rejects(waiting, failsWith(Status.UNKNOWN, "mutex: session is expired"));
    await callers.untilQueued("expired", 2);
    await callers.wire.lease.leaseRevoke({ ID: lease });
    await told;
  });

  await t.test("compaction does not affect a waiting call", async () => {
    const name = text("compacted");
    const held = await lock.lock({ name, lease: await callers.lease() });
    const waiting = lock.lock({ name, lease: await callers.lease() });
    await callers.untilQueued("compacted", 2);
    const { revision } = await client.kv.put("compacted-after", "");
    await client.kv.compact(revision);
    await lock.unlock({ key: held.key });
    await waiting;
  });

  await t.test("a leader can proclaim, be observed and resign", async () => {
    const name = text("lead");
    const seen: string[] = [];
    const stop = new AbortController();
    const followed = (async () => {
      for await (const { kv } of election.observe({ name }, { signal: stop.signal }) as AsyncIterable<LeaderResponse>) {
        seen.push(Buffer.from(kv!.value).toString());
      }
    })();
    await assert.rejects(election.leader({ name }), failsWith(Status.UNKNOWN, "election: no leader"));
    const lease = await callers.lease();
    const { leader } = await election.campaign({ name, lease, value: text("one") });
    await waitFor("the first leader was seen", () => seen.length === 1);
    await election.proclaim({ leader, value: text("one again") });
    const next = new Election(client, "lead").campaign("two");
    await callers.untilQueued("lead", 2);
    assert.equal(Buffer.from((await election.leader({ name })).kv!.value).toString(), "one again");
    await election.resign({ leader });
    const leadership = await next;
    await waitFor("the next leader was seen", () => seen.length === 3);
    assert.deepEqual(seen, ["one", "one again", "two"]);
    await assert.rejects(
      election.proclaim({ leader, value: text("too late") }),
      failsWith(Status.UNKNOWN, "election: not leader"),
    );
    // Resign is idempotent.
    await election.resign({ leader });
    stop.abort();
    await assert.rejects(followed, { name: "AbortError" });
    await leadership.resign();
  });

  await t.test("many waiters acquire the lock one at a time", async () => {
    const name = text("many");
    let owners = 0;
    const use = async (): Promise<void> => {
      const { key } = await lock.lock({ name });
      assert.equal(++owners, 1);
      await new Promise(setImmediate);
      owners--;
      await lock.unlock({ key });
    };
    await Promise.all(Array.from({ length: 200 }, use));
    assert.deepEqual(await callers.queue("many"), []);
  });
});

test("shutdown cancels waiting calls and deletes their keys", async (t) => {
  const folder = tempDir(t);
  const member = await startLocalMember(folder);
  const name = text("stopped");
  {
    await using callers = await Callers.at(member.clientUrls[0]!);
    const { lock } = callers;
    await lock.lock({ name, lease: await callers.lease() });
    const waits = [lock.lock({ name, lease: await callers.lease() }), lock.lock({ name })];
    const told = Promise.all(
      waits.map((wait) => assert.rejects(wait, failsWith(Status.UNAVAILABLE, "etcdserver: server stopped"))),
    );
    await callers.untilQueued("stopped", 3);
    await member.close();
    await told;
  }
  await using again = await startLocalMember(folder);
  await using callers = await Callers.at(again.clientUrls[0]!);
  assert.equal((await callers.queue("stopped")).length, 1);
});

test("waiting for a lock survives a leader change and a member failure", async (t) => {
  const members = await startCluster(t, { size: 3 });
  const callers = await Promise.all(members.map(({ endpoint }) => Callers.at(endpoint)));
  t.after(() => Promise.all(callers.map((caller) => caller[Symbol.asyncDispose]())));
  let leader = -1;
  await waitFor("there is a leader", async () => {
    const statuses = await Promise.all(callers.map(({ client }) => client.maintenance.status()));
    leader = statuses.findIndex(({ leaderId, header }) => leaderId === header.memberId);
    return leader !== -1;
  });
  const [one, other] = callers.filter((_, index) => index !== leader) as [Callers, Callers];
  const name = text("survives");
  const held = await one.lock.lock({ name, lease: await one.lease() });
  const lease = await one.lease();
  const [waits, waitsAtLeader] = [other.lock.lock({ name, lease }), callers[leader]!.lock.lock({ name, lease })];
  const cut = assert.rejects(waitsAtLeader);
  // The calls share a key, and each writes it once.
  await waitFor("both calls wait", async () => (await one.client.kv.get(`survives/${hex(lease)}`))?.version === 2n);
  await members[leader]!.kill("SIGKILL");
  await cut;
  await waitFor("there is another leader", () => one.lock.unlock({ key: held.key }).then(Boolean, () => false));
  assert.equal(Buffer.from((await waits).key).toString(), `survives/${hex(lease)}`);
});
