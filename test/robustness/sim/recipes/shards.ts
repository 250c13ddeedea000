// Shards whose members come and go, and whose tasks count under their tokens. Tasks are slow to return, fail, and leave
// commits behind. Once the faults end, every shard must run, and the shares must be even.
import assert from "node:assert/strict";
import { type ShardContext, ShardStopError, type Shards, startShards, watchShards } from "../../../../recipes/index.ts";
import { op } from "../../../../sdk/index.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { type App, changesOf, isOutage, type Workload } from "./app.ts";

const ids = ["0", "1", "2", "3", "4", "5", "6"];
const ownerKey = (id: string): string => `shards//shards/owners/${id}`;
const planned = new Error("a planned failure");

export const shards: Workload = (cluster) => {
  const { note, truth } = cluster.world;
  const members = new Map<App, Shards>();
  /** The latest task of each shard. `users` counts it and its callbacks while they run. */
  const latest = new Map<string, { readonly app: App; readonly shard: ShardContext; users: number }>();
  let isNamed: boolean | undefined;

  function begin(app: App, shard: ShardContext) {
    const { id, token, signal } = shard;
    const previous = latest.get(id);
    assert(!signal.aborted, `a task of shard ${id} starts with an aborted signal`);
    if (previous !== undefined) {
      assert(previous.shard.token < token, `token ${token} of shard ${id} follows ${previous.shard.token}`);
      if (previous.app !== app) note("shard moved");
    }
    if (previous !== undefined && previous.users > 0 && !previous.app.process.isDead) {
      // Reading the signal of a paused process would run its code, so its session decides.
      const { lease = 0n } = truth.keyAt(ownerKey(id), Number(previous.shard.token)) ?? {};
      assert(truth.leaseEnds.get(lease)?.kind === "expired", `shard ${id} passed on while its task was running`);
      assert(previous.app.wasPaused || previous.shard.signal.aborted, `two tasks believe that they own shard ${id}`);
    }
    const entry = { app, shard, users: 1 };
    latest.set(id, entry);
    return entry;
  }

  function start(app: App): Shards {
    isNamed ??= app.random.below(2) === 0;
    const options = { ...app.options, rebalanceDelay: app.pick([0, 1000]), restartDelay: 100, startsPerSecond: 5 };
    const member = startShards(
      app.client,
      "shards",
      { ...options, shards: isNamed ? ids : ids.length },
      async (shard) => {
        const entry = begin(app, shard);
        await count(cluster, app, shard).finally(() => entry.users--);
      },
    );
    members.set(app, member);
    return member.on(
      "failure",
      (error) => error === planned || isOutage(error) || cluster.fail("a task failed", error),
    );
  }

  return {
    async run(app) {
      let member = start(app);
      const handle = async ({ id, token }: ShardContext): Promise<void> => {
        const entry = latest.get(id)!;
        assert.equal(entry.shard.token, token, "a former owner accepts a request");
        entry.users++;
        await app.dwell(3000);
        entry.users--;
      };
      const requests = app.repeat(300, () => member.runLocal(app.pick(ids), handle));
      await app.repeat(8000, async () => {
        if (isNamed && app.random.below(2) === 0) return member[app.pick(["add", "remove"] as const)](app.pick(ids));
        await member.close();
        await app.sleep(1000);
        member = start(app);
        return undefined;
      });
      await requests;
    },
    async verify(app) {
      const map = await app.retry(() => watchShards(app.client, "shards"));
      const live = [...members].filter(([{ process }]) => !process.isDead).map(([, member]) => member);
      await app.eventually(() => {
        const running = live.flatMap((member) => member.running);
        assert.deepEqual(running.sort(), map.ids, "not every shard runs once");
        assert(
          running.every((id) => !latest.get(id)!.shard.signal.aborted),
          "a task is stopping",
        );
        const shares = live.map((member) => member.running.length);
        assert(Math.max(...shares) - Math.min(...shares) <= 1, `uneven shares: ${shares}`);
        assert.equal(map.keys.members.size, live.length, "a member key is left");
        assert.equal(map.keys.owners.size, running.length, "an owner key is left");
      });
      verifyWrites(cluster);
    },
  };
};

async function count(cluster: SimCluster, app: App, { id, token, signal, commit }: ShardContext): Promise<void> {
  const key = `data/shards/${id}`;
  let total = Number((await app.client.kv.get(key))?.value.split(" ")[1] ?? 0);
  const increment = () => commit(app.client.txn().then(op.put(key, `${token} ${++total}`)));
  while (!signal.aborted) {
    await app.dwell();
    if (cluster.world.isFaultPhase() && app.random.below(20) === 0) {
      increment().catch((error: unknown) => isOutage(error) || cluster.fail("a commit failed", error));
      throw planned;
    }
    await increment();
    await app.sleep(2000);
  }
  const isMoving = signal.reason instanceof ShardStopError;
  await increment();
  if (isMoving) cluster.world.note("last checkpoint of a shard");
}

function verifyWrites(cluster: SimCluster): void {
  const totals = new Map<string, number>();
  for (const { keyValue, revision } of changesOf(cluster, "data/shards/")) {
    const id = keyValue.key.split("/")[2]!;
    const [token, total] = keyValue.value.split(" ").map(Number);
    assert.equal(
      cluster.world.truth.keyAt(ownerKey(id), revision)?.modRevision,
      token,
      `a former owner wrote at revision ${revision}`,
    );
    assert.equal(total, (totals.get(id) ?? 0) + 1, `an update of shard ${id} was lost at revision ${revision}`);
    totals.set(id, total!);
  }
}
