// Real contenders of every kind come and go. Each tool must name as holders exactly those whose acquisition has returned.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../lib/seeded-random.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { Election, Mutex, openSession, ReadWriteLock, Semaphore, type Session } from "../../../recipes/index.ts";
import { findRecordedJobs } from "../../../recipes/inspect/jobs.ts";
import { findLocks, findLocksBelow } from "../../../recipes/inspect/lock-scan.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { LockView } from "../../../tools/console/live/lock-view.ts";
import { explain } from "../../../tools/diagnostics/index.ts";
import { lenientLiveness } from "../../sdk/harness.ts";
import { testEachStore } from "../../support/each-store.ts";
import { searchSeed } from "../../support/seed.ts";
import { waitFor } from "../../support/wait.ts";

type Join = (client: Client, name: string, session: Session) => Promise<unknown>;

const permit =
  (permits: number, previousPermits: number): Join =>
  (client, name, session) =>
    new Semaphore(client, name, { permits, previousPermits, session }).acquire();

const joins = {
  mutex: (client, name, session) => new Mutex(client, name, { session }).acquire(),
  election: (client, name, session) => new Election(client, name, { session }).campaign("candidate"),
  read: (client, name, session) => new ReadWriteLock(client, name, { session }).read.acquire(),
  write: (client, name, session) => new ReadWriteLock(client, name, { session }).write.acquire(),
  oneOfThree: permit(3, 1),
  oneOfOne: permit(1, 3),
} satisfies { [kind: string]: Join };

const mixes: readonly (readonly (keyof typeof joins)[])[] = [
  ["oneOfThree", "oneOfOne"],
  ["read", "read", "write"],
  ["mutex", "election"],
  ["mutex", "read", "oneOfThree"],
  ["election", "write", "read", "oneOfThree", "oneOfOne"],
];

interface Party {
  readonly session: Session;
  readonly id: string;
  isHolder: boolean;
}

const idsOf = (entries: readonly { readonly leaseId: bigint }[]) => entries.map(({ leaseId }) => leaseId.toString(16));

/** The lease IDs of the holders and the waiters, as each tool shows them. */
async function readViews(client: Client, name: string) {
  const { signal } = new AbortController();
  const view = new LockView(client, "", systemClock);
  const ofLines = (lines: readonly Awaited<ReturnType<typeof findLocksBelow>>["locks"][number][]) => {
    const own = lines.filter((line) => line.name === name);
    return [idsOf(own.flatMap(({ holders }) => holders)), idsOf(own.flatMap(({ waiters }) => waiters))];
  };
  const lock = await explain(client, "lock", name);
  const { parties } = lock.isThere ? lock : await explain(client, "election", name);
  return {
    list: ofLines((await view.all.get()).locks),
    page: ofLines(await view.scan(name, signal)),
    limitedUser: ofLines((await findLocksBelow(client, [""], { maxKeys: 1000, signal })).locks),
    explain: ["present", "waiting"].map((role) =>
      parties.filter((party) => party.role === role).map(({ leaseId }) => leaseId ?? "0"),
    ),
  };
}

async function assertViews(client: Client, name: string, expected: readonly string[][], trail: string): Promise<void> {
  for (const [tool, shown] of Object.entries(await readViews(client, name)))
    assert.deepEqual(shown, expected, `${tool} after ${trail}`);
}

testEachStore("every tool shows the holders whose acquisitions have returned", async ({ endpoint }) => {
  await using client = await connect({ endpoints: endpoint, ...lenientLiveness });
  const seed = searchSeed();
  const random = createRandom(seed);
  for (const [index, mix] of mixes.entries()) {
    const name = `locks/${index}`;
    const line: Party[] = [];
    const trail = [`seed ${seed}`];
    await client.kv.put(`${name}/data`, "unrelated");
    await using _nested = await new Mutex(client, `${name}/write`).acquire();
    for (let step = 0; step < 12; step++) {
      if (line.length > 2 && random.below(3) === 0) {
        const place = random.below(line.length);
        trail.push(`leave ${place}`);
        await line.splice(place, 1)[0]!.session.close();
      } else {
        const kind = mix[random.below(mix.length)]!;
        trail.push(kind);
        const session = await openSession(client, { ttl: "5m" });
        const party: Party = { session, id: session.id.toString(16), isHolder: false };
        line.push(party);
        // Closing the session rejects a waiting acquisition.
        joins[kind](client, name, session).then(
          () => (party.isHolder = true),
          () => undefined,
        );
      }
      const ids = (isHolder: boolean) => line.filter((party) => party.isHolder === isHolder).map(({ id }) => id);
      await waitFor(`the recipes agree with inspect after ${trail}`, async () => {
        const { holders, waiters } = await new Semaphore(client, name, { permits: 1 }).inspect();
        return `${idsOf(holders)} ${idsOf(waiters)}` === `${ids(true)} ${ids(false)}`;
      });
      await assertViews(client, name, [ids(true), ids(false)], trail.join(", "));
    }
    for (const { session } of line.reverse()) await session.close();
  }
});

testEachStore("every tool shows a holder whose key has lost its lease", async ({ endpoint }) => {
  await using client = await connect({ endpoints: endpoint, ...lenientLiveness });
  const [first, second] = [await client.lease.grant({ ttl: "5m" }), await client.lease.grant({ ttl: "5m" })];
  for (const { id } of [first, second]) await client.kv.put(`jobs/${id.toString(16)}`, "", { leaseId: id });
  await client.kv.put(`jobs/${first.id.toString(16)}`, "");
  await assertViews(client, "jobs", [["0"], [second.id.toString(16)]], "an overwrite");
});

/** Adds a contender as etcdctl does, and returns its lease ID. */
async function contend(client: Client, name: string, value = ""): Promise<string> {
  const { id } = await client.lease.grant({ ttl: "5m" });
  await client.kv.put(`${name}/${id.toString(16)}`, value, { leaseId: id });
  return id.toString(16);
}

testEachStore("no list of locks shows updated data whose keys look like lease IDs", async ({ endpoint }) => {
  await using client = await connect({ endpoints: endpoint, ...lenientLiveness });
  for (const state of ["new", "paid"]) await client.kv.put("orders/1736350000000000", state);
  assert.deepEqual((await findLocks(client, undefined)).locks, []);
  assert.deepEqual((await findLocksBelow(client, [""], { maxKeys: 1000, signal: undefined })).locks, []);
});

testEachStore("a leased key at the name of a lock does not hide its holder", async ({ endpoint }) => {
  await using client = await connect({ endpoints: endpoint, ...lenientLiveness });
  await client.kv.put("/locks/a", "", { leaseId: (await client.lease.grant({ ttl: "5m" })).id });
  const ids = [await contend(client, "/locks/a"), await contend(client, "/locks/a")];
  assert.deepEqual((await readViews(client, "/locks/a")).explain, [[ids[0]], [ids[1]]]);
});

test("every tool reads more contenders than a transaction may have operations", async () => {
  await using server = await startTestServer({ settings: { maxTxnOps: 4 } });
  await using client = await connect({ ...server.clientOptions, ...lenientLiveness });
  const ids: string[] = [];
  for (let index = 0; index < 11; index++) {
    ids.push(await contend(client, "jobs"));
    await contend(client, `other/${index}`);
  }
  await assertViews(client, "jobs", [ids.slice(0, 1), ids.slice(1)], "11 contenders");
});

const large = "x".repeat(100_000);

/** Connects a client that fails to receive {@link large}. */
const connectWithoutLargeValues = (endpoints: string) =>
  connect({ endpoints, ...lenientLiveness, maxReceiveBytes: large.length / 2 });

testEachStore("the list of locks does not read the data under their names", async ({ endpoint }) => {
  await using client = await connectWithoutLargeValues(endpoint);
  const id = await contend(client, "orders/1");
  await client.kv.put("orders/1/state", large);
  const { locks } = await findLocks(client, undefined);
  assert.deepEqual(idsOf(locks.flatMap(({ holders }) => holders)), [id]);
});

testEachStore("the search for schedules does not read the values of other locks", async ({ endpoint }) => {
  await using client = await connectWithoutLargeValues(endpoint);
  await contend(client, "primary", large);
  await client.kv.put("/locks/report", large, { leaseId: (await client.lease.grant({ ttl: "5m" })).id });
  await client.kv.put("nightly", JSON.stringify({ pattern: "0 0 * * * UTC", since: new Date() }));
  await contend(client, "nightly");
  await client.kv.put("nightly//job/history", JSON.stringify({ kind: "schedule", results: [] }));
  const { jobs } = await findRecordedJobs(client, [], new AbortController().signal);
  assert.deepEqual(
    jobs.map(({ info }) => info.name),
    ["nightly"],
  );
});
