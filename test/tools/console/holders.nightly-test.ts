// Every recipe that holds a key, in every kind of process: the console and `explain` must show its type and its service.
import assert from "node:assert/strict";
import { once } from "node:events";
import { hostname } from "node:os";
import {
  connectService,
  Election,
  Mutex,
  openSession,
  ReadWriteLock,
  Registry,
  runOnce,
  Semaphore,
  type Session,
  startSchedule,
  startShards,
  startSingleton,
} from "../../../recipes/index.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import type { Coordination, LockDetail } from "../../../tools/console/shared/coordination.ts";
import type { LeaseView } from "../../../tools/console/shared/leases.ts";
import { explain, translate } from "../../../tools/diagnostics/index.ts";
import { testEachStore } from "../../support/each-store.ts";
import { waitFor } from "../../support/wait.ts";
import { callApi } from "./api-client.ts";
import { startConsole } from "./console.ts";

type Hold = (client: Client, name: string, session: Session) => unknown;

interface Recipe {
  readonly hold: Hold;
  /** The type on the coordination pages, and on the leases page if it differs. */
  readonly kind: string;
  readonly use?: string;
  /** The value has no service. */
  readonly isAnonymous?: boolean;
}

const idle = ({ signal }: { readonly signal: AbortSignal }) => once(signal, "abort");
const oldRecord = { host: hostname(), pid: process.pid, since: new Date().toISOString() };
const put =
  (value: string): Hold =>
  (client, name, { id }) =>
    client.kv.put(`${name}/${formatLeaseId(id)}`, value, { leaseId: id });

const recipes: Record<string, Recipe> = {
  mutex: { kind: "lock", hold: (client, name, session) => new Mutex(client, name, { session }).acquire() },
  reader: {
    kind: "sharedLock",
    use: "readWriteLock",
    hold: (client, name, session) => new ReadWriteLock(client, name, { session }).read.acquire(),
  },
  writer: {
    kind: "sharedLock",
    use: "readWriteLock",
    hold: (client, name, session) => new ReadWriteLock(client, name, { session }).write.acquire(),
  },
  semaphore: {
    kind: "semaphore",
    hold: (client, name, session) => new Semaphore(client, name, { permits: 1, session }).acquire(),
  },
  election: {
    kind: "election",
    isAnonymous: true,
    hold: (client, name, session) => new Election(client, name, { session }).campaign("node-1"),
  },
  singleton: { kind: "singleton", hold: (client, name, session) => startSingleton(client, name, idle, { session }) },
  schedule: {
    kind: "schedule",
    hold: (client, name, session) => startSchedule(client, name, "0 0 1 1 *", idle, { session }),
  },
  once: {
    kind: "lock",
    hold: (client, name, session) =>
      new Promise((resolve, reject) => {
        const task = (context: { readonly signal: AbortSignal }) => {
          resolve(undefined);
          return idle(context);
        };
        runOnce(client, name, task, { session }).catch(reject);
      }),
  },
  shards: { kind: "shards", hold: (client, name, session) => startShards(client, name, { shards: 1, session }, idle) },
  etcdctl: { kind: "lock", isAnonymous: true, hold: put("") },
  oldMutex: { kind: "lock", isAnonymous: true, hold: put(JSON.stringify(oldRecord)) },
  oldSchedule: {
    kind: "schedule",
    isAnonymous: true,
    hold: put(JSON.stringify({ ...oldRecord, schedule: { pattern: "0 0 1 1 *", ordinal: 0 } })),
  },
};

/** All of them have the same host and PID. `registers` lists the services that share the holder's lease. */
const processes: Record<string, { name?: string; registers: string[]; isClone?: boolean }> = {
  serving: { name: "billing", registers: ["billing"] },
  otherSession: { name: "billing", registers: [] },
  clone: { name: "billing", registers: [], isClone: true },
  unnamed: { registers: [] },
  registeredByHand: { registers: ["billing"] },
  sidecar: { name: "billing", registers: ["cart"] },
  twoServices: { registers: ["billing", "cart"] },
};

testEachStore("shows the type and the service of every holder", async ({ endpoint }) => {
  await using viewer = await connect(endpoint);
  const wrong: string[] = [];
  let port = 1000;
  for (const [process, { name: service, registers, isClone }] of Object.entries(processes)) {
    const connection = { endpoints: endpoint };
    await using quorate = await connectService({ name: service, connection, drainDelay: 0 });
    await using clone = quorate.client.clone();
    const client = isClone ? clone : quorate.client;
    const cases: Case[] = [];
    const session = await openSession(client, { ttl: "60s" });
    const registry = new Registry(client, { session });
    const registrations = await Promise.all(
      registers.map((service) => registry.register({ service, address: `10.0.0.1:${port++}` })),
    );
    for (const [recipe, { hold, kind, use = kind, isAnonymous }] of Object.entries(recipes)) {
      const name = `${process}/${recipe}`;
      await hold(client, name, session);
      const prefix = kind === "shards" ? `${name}//shards/owners/` : `${name}/`;
      await waitFor(name, async () =>
        (await viewer.kv.list({ prefix })).items.some(({ leaseId }) => leaseId === session.id),
      );
      const stored = isAnonymous ? undefined : service;
      // Only the candidate of an election has no way to store its service.
      const shown = kind === "election" && registers.length === 1 ? registers[0] : stored;
      cases.push({ name, kind, use, stored, shown, lease: formatLeaseId(session.id) });
    }
    wrong.push(...(await findWrong(endpoint, viewer, cases)));
    for (const registration of registrations) await registration.close();
    // This ends the task of `runOnce`, which a shutdown would wait for.
    await session.close();
  }
  assert.deepEqual(wrong, []);
});

interface Case {
  readonly name: string;
  readonly kind: string;
  readonly use: string;
  readonly lease: string;
  /** The service in the holder's value. */
  readonly stored: string | undefined;
  readonly shown: string | undefined;
}

async function findWrong(endpoint: string, viewer: Client, cases: readonly Case[]): Promise<string[]> {
  await using server = await startConsole({ endpoints: endpoint });
  const wrong: string[] = [];
  const { locks } = (await callApi<Coordination>(server, "/coordination")).body;
  for (const { name, kind, use, stored, shown, lease } of cases) {
    const check = (place: string, actual: unknown, expected: unknown): void => {
      if (actual !== expected) wrong.push(`${name}, ${place}: ${actual} instead of ${expected}`);
    };
    const serviceIn = (shownData: unknown) => /billing|cart/.exec(JSON.stringify(shownData ?? ""))?.[0];
    const path = encodeURIComponent(name);
    if (kind === "shards") {
      check("page", serviceIn((await callApi(server, `/coordination/shards/${path}`)).body), shown);
    } else {
      const [line] = (await callApi<LockDetail>(server, `/coordination/names/${path}`)).body.lines;
      for (const [place, found] of Object.entries({ list: locks.find((row) => row.name === name), page: line })) {
        check(`type in ${place}`, found?.kind, kind);
        check(place, serviceIn(found?.holders), shown);
      }
    }
    const leased = (await callApi<LeaseView>(server, `/leases/${lease}`)).body.keys.find((key) => key.name === name);
    check("type in lease", leased?.use, use);
    // This page lists the registration itself.
    check("lease", serviceIn(leased?.owner), stored);
    const isJob = kind === "singleton" || kind === "schedule";
    const explained = kind === "shards" || kind === "election" ? kind : isJob ? "election" : "lock";
    for (const asked of isJob ? (["lock", "election"] as const) : ([explained] as const)) {
      const explanation = await explain(viewer, asked, name);
      check(`type in explain ${asked}`, explanation.kind, explained);
      check(`explain ${asked}`, serviceIn(explanation.findings.map((one) => translate(one, "en"))), shown);
    }
  }
  return wrong;
}

testEachStore("a singleton is not a lock in a rolling upgrade, or while nothing runs it", async ({ endpoint }) => {
  await using viewer = await connect(endpoint);
  await using server = await startConsole({ endpoints: endpoint });
  await using quorate = await connectService({ name: "billing", connection: { endpoints: endpoint }, drainDelay: 0 });
  const readPage = async () => (await callApi<LockDetail>(server, "/coordination/names/job")).body;
  const readTexts = async () => (await explain(viewer, "lock", "job")).findings.map((one) => translate(one, "en"));
  const old = await new Election(viewer, "job").campaign(JSON.stringify(oldRecord));
  await using job = startSingleton(quorate.client, "job", idle);
  await waitFor("the waiter", async () => (await viewer.kv.count({ prefix: "job/" })) === 2);
  const [line] = (await readPage()).lines;
  assert.equal(line?.kind, "singleton");
  assert.doesNotMatch(JSON.stringify(line.holders), /billing/);
  assert.match(JSON.stringify(line.waiters), /billing/);
  assert.match((await readTexts()).join("\n"), /is a singleton.*\[service billing\] is a candidate/s);
  await old.resign();
  await waitFor("the task", () => job.state === "running");
  await readPage();
  await job.close();
  assert.match(JSON.stringify((await readPage()).earlier), /billing/);
  const texts = (await readTexts()).join("\n");
  assert.match(texts, /is a singleton.*\[service billing\] was the leader/s);
  assert.doesNotMatch(texts, /\block\b/i);
});
