// Shards whose members come and go, and whose tasks count under their tokens. Tasks are slow to load and to return, fail,
// and leave commits behind. Once the faults end, every shard must run, and the shares must be even. Each run also has one
// of the mistakes of `Mistake`.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { type ShardContext, ShardStopError, type Shards, startShards, watchShards } from "../../../../recipes/index.ts";
import { op } from "../../../../sdk/index.ts";
import type { SimCluster } from "../sim-cluster.ts";
import { type App, changesOf, isOutage, type Workload } from "./app.ts";

const ids = ["0", "1", "2", "3", "4", "5", "6"];
const ownerKey = (id: string): string => `shards//shards/owners/${id}`;
const planned = new Error("a planned failure");

/** Every task throws on host a, the task of shard 0 throws on every host, or the hosts a and b have one address. */
const mistakes = ["none", "broken host", "broken shard", "shared address"] as const;
type Mistake = (typeof mistakes)[number];

/** The state that a task hands over. */
interface Task {
  readonly app: App;
  readonly shard: ShardContext<Task>;
  /** The task and its callbacks, while they run. */
  users: number;
  isLoaded: boolean;
}

/** Checks each start of a task, and each request. */
class Tasks {
  /** The latest task of each shard. */
  readonly latest = new Map<string, Task>();
  readonly #world: SimCluster["world"];

  constructor({ world }: SimCluster) {
    this.#world = world;
  }

  begin(app: App, shard: ShardContext<Task>): Task {
    const { note, truth } = this.#world;
    const { id, token, signal } = shard;
    const previous = this.latest.get(id);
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
    const task = { app, shard, users: 1, isLoaded: false };
    this.latest.set(id, task);
    return task;
  }

  async request(app: App, member: Shards<Task>, id: string): Promise<void> {
    const before = member.running.includes(id) ? this.latest.get(id)! : undefined;
    const wasLoading = before?.isLoaded === false;
    const handle = async (task: Task, { token }: ShardContext<Task>): Promise<void> => {
      assert.equal(this.latest.get(id)!.shard.token, token, "a former owner accepts a request");
      assert(this.latest.get(id)!.isLoaded, "a request runs before its task is ready");
      assert.equal(task, this.latest.get(id), "a request gets the state of another task");
      if (wasLoading) this.#world.note("request waited for its task");
      task.users++;
      await app.dwell(3000);
      task.users--;
    };
    if (await member.runLocal(id, handle, { timeout: "10m" })) return;
    assert(before?.app !== app || before.shard.signal.aborted, "a request is refused although its task runs");
  }

  /** Checks that `working` run all shards in even shares, with the remainder where the hash puts it. */
  assertBalanced(
    working: readonly Shards<Task>[],
    all: readonly string[],
    isBrokenShard: (id: string) => boolean,
  ): void {
    const served = working.flatMap((member) => member.running).filter((id) => !isBrokenShard(id));
    assert.deepEqual(
      served.sort(),
      all.filter((id) => !isBrokenShard(id)),
      "not every shard runs once",
    );
    for (const id of served) {
      const { isLoaded, shard } = this.latest.get(id)!;
      assert(isLoaded && !shard.signal.aborted, "a task is loading or stopping");
    }
    const owners = working.map((member) => all.filter((id) => member.ownerOf(id)?.isLocal));
    const shares = owners.map(({ length }) => length);
    assert(Math.max(...shares) - Math.min(...shares) <= 1, `uneven shares: ${shares}`);
    const ranked = owners
      .filter(({ length }) => length > 0)
      .map((own) => ({ share: own.length, hash: hashOf(working[0]!.keys.owners.get(own[0]!)!.member!) }))
      .sort((a, b) => a.hash.localeCompare(b.hash))
      .map(({ share }) => share);
    assert.deepEqual(ranked, ranked.toSorted().reverse(), "the remainder does not follow the hash");
  }
}

export const shards: Workload = (cluster) => {
  const { note } = cluster.world;
  const members = new Map<App, Shards<Task>>();
  const tasks = new Tasks(cluster);
  const warnedOfAddress = new Set<Shards<Task>>();
  let isNamed: boolean | undefined;
  let mistake: Mistake | undefined;
  const isBrokenHost = (app: App): boolean => mistake === "broken host" && app.host === "a";
  const isBrokenShard = (id: string): boolean => mistake === "broken shard" && id === "0";

  function start(app: App): Shards<Task> {
    mistake ??= app.pick(mistakes);
    // A removal could leave a member with only the broken shard.
    isNamed ??= mistake !== "broken shard" && app.random.below(2) === 0;
    const member = startShards<Task>(
      app.client,
      "shards",
      {
        ...app.options,
        shards: isNamed ? ids : ids.length,
        // A restarted process has the address of its predecessor, whose keys may remain.
        address: `${mistake === "shared address" && app.host === "b" ? "a" : app.host}:80`,
        rebalanceDelay: app.pick([0, 1000]),
        restartDelay: 100,
        startsPerSecond: 5,
      },
      async (shard) => {
        const task = tasks.begin(app, shard);
        try {
          await app.dwell();
          if (isBrokenHost(app) || isBrokenShard(shard.id)) throw planned;
          await count(cluster, task);
        } finally {
          task.users--;
        }
      },
    );
    members.set(app, member);
    member.on("failure", (error) => error === planned || isOutage(error) || cluster.fail("a task failed", error));
    return member.on("warning", (warning) => {
      if (/stands aside/.test(warning.message)) note("member stood aside");
      if (!/same address/.test(warning.message)) return;
      if (mistake !== "shared address" || app.host === "c") cluster.fail("a false warning", warning);
      warnedOfAddress.add(member);
    });
  }

  return {
    async run(app) {
      let member = start(app);
      const requests = app.repeat(300, () => tasks.request(app, member, app.pick(ids)));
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
      const live = [...members].filter(([{ process }]) => !process.isDead);
      const everyMember = live.map(([, member]) => member);
      const converge = (working: readonly Shards<Task>[]): Promise<void> =>
        app.eventually(() => {
          tasks.assertBalanced(working, map.ids, isBrokenShard);
          assert.equal(map.keys.members.size, live.length, "a member key is left");
          assert.equal(map.keys.owners.size, map.ids.length, "an owner key is left");
        }, 400);
      if (mistake === "broken host") {
        await converge(live.filter(([host]) => !isBrokenHost(host)).map(([, member]) => member));
        mistake = "none";
      }
      await converge(everyMember);
      if (mistake === "broken shard") {
        const owner = map.keys.owners.get("0")!.member;
        await app.eventually(() => assert(map.keys.owners.get("0")!.failures > 8, "a broken shard is not reported"));
        assert.equal(map.keys.owners.get("0")!.member, owner, "a shard that fails beside healthy ones moves");
        // Every member has a healthy task. One that counts as failing would stand aside as soon as another joins.
        const countsAsFailing = () => [...map.keys.members.values()].some((one) => one.isFailing || one.isBlocked);
        await app.eventually(() => assert(!countsAsFailing(), "a member with a healthy task counts as failing"));
      }
      if (mistake === "shared address") {
        const isWarned = (): boolean => everyMember.some((member) => warnedOfAddress.has(member));
        await app.eventually(() => assert(isWarned(), "no warning about a shared address"));
      }
      verifyWrites(cluster);
    },
  };
};

const hashOf = (member: string): string => createHash("sha256").update(`shards/${member}`).digest("hex");

async function count(cluster: SimCluster, task: Task): Promise<void> {
  const { app, shard } = task;
  const { id, token, signal, commit } = shard;
  const key = `data/shards/${id}`;
  let total = Number((await app.client.kv.get(key))?.value.split(" ")[1] ?? 0);
  task.isLoaded = true;
  const served = shard.serveUntilAborted(task);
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
  await served;
  assert.equal(task.users, 1, "a callback runs during the last checkpoint");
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
