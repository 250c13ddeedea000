// Short uses of shards. A task is a hold of the ledger, so the rules of locks apply to it.
import { defaultSession, type ShardContext, type Shards, startShards, watchShards } from "../../../../recipes/index.ts";
import { op, QuorateError } from "../../../../sdk/index.ts";
import type { Actor } from "./actor.ts";
import { type Context, lockPrefix } from "./call.ts";
import { isNotApplied, type Owned, type Write } from "./ledger.ts";

const name = `${lockPrefix}x`;
const prefix = `${name}//shards/`;
/** Longer than two outages and the expiry of a session. */
const convergenceMs = 60_000;

/** The keys that outlive the members. */
export const isShardDefinition = (key: string): boolean => key === `${prefix}count` || key.startsWith(`${prefix}ids/`);

function ownedOf({ stage }: Context, actor: Actor, { id, token, signal }: ShardContext): Owned {
  const session = actor.currentSession()!;
  const key = `${prefix}owners/${id}`;
  stage.check(
    stage.truth.keyAt(key, stage.truth.revision)?.modRevision === Number(token),
    "rule 1: a task starts without its key",
    key,
  );
  return {
    name: id,
    key,
    token,
    signal,
    session,
    state: "held",
    remainingMs: () => (signal.aborted ? 0 : session.remainingMs()),
  };
}

/** Starts a member. With `failsOnce`, its first task throws while a commit is pending. */
function start(context: Context, actor: Actor, shards: number, { failsOnce = false } = {}): Shards {
  const { stage, ledger, injector } = context;
  const { client } = actor;
  let shouldFail = failsOnce;
  const task = async (shard: ShardContext): Promise<void> => {
    const label = `${actor.name}'s shard ${shard.id} with token ${shard.token}`;
    const hold = ledger.begin(label, ownedOf(context, actor, shard), 1, true);
    const write: Write = { holds: [hold], applied: 0 };
    ledger.writes.set(label, write);
    const checkpoint = (): Promise<unknown> =>
      shard.commit(client.txn().then(op.put("data", label))).catch((error: QuorateError) => {
        if (isNotApplied(error)) write.deniedBy = String(error);
        const isExplained = error.code !== "LOCK_LOST" || !hold.isActive || actor.hasLostSession;
        stage.check(isExplained, "rule 2: the last checkpoint of a shard is fenced", label);
      });
    try {
      await injector.step();
      if (shouldFail) {
        shouldFail = false;
        void checkpoint();
        throw new Error("a planned failure");
      }
      await shard.serveUntilAborted();
      // Long enough for a rival to take a shard that was released too early.
      await stage.sleep(40);
      await checkpoint();
    } finally {
      ledger.end(hold);
    }
  };
  return startShards(client, name, { shards, rebalanceDelay: 0, restartDelay: 10 }, task);
}

async function converge({ stage, subject }: Context, members: readonly Shards[], shares: string): Promise<void> {
  const shareOf = async (member: Shards): Promise<number> =>
    (await Promise.all(member.running.map((id) => member.runLocal(id, () => undefined)))).filter(Boolean).length;
  const startMs = stage.nowMs;
  let actual = "";
  while (actual !== shares && stage.nowMs < startMs + convergenceMs) {
    await stage.sleep(Math.min(10 + (stage.nowMs - startMs) / 2, 500));
    subject.currentSession();
    actual = String(await Promise.all(members.map(shareOf)));
  }
  stage.check(actual === shares, "rule 5: the shares do not become even", `${actual} instead of ${shares}`);
}

export const shardScenarios = {
  /** The subject gives one shard to a new member, and the other when it leaves. */
  async "shards-move"(context: Context) {
    const { subject, rival } = context;
    const own = start(context, subject, 2);
    await converge(context, [own], "2");
    await using other = start(context, rival, 2);
    await converge(context, [own, other], "1,1");
    await own.close();
    await converge(context, [other], "2");
  },
  async "shards-restart"(context: Context) {
    await using own = start(context, context.subject, 1, { failsOnce: true });
    await converge(context, [own], "1");
  },
  /** The subject leaves while its first requests are in flight, and its session lives on. */
  async "shards-leave"(context: Context) {
    await defaultSession(context.rival.client);
    await using other = start(context, context.rival, 2);
    await converge(context, [other], "2");
    const own = start(context, context.subject, 2);
    await context.stage.sleep(100);
    await own.close();
    await converge(context, [other], "2");
  },
  /** No late request of a call that has succeeded undoes a later call. */
  async "shards-edit"({ stage, subject, injector }: Context) {
    const calls = [
      ["add", "a"],
      ["remove", "a"],
      ["remove", "b"],
      ["add", "b"],
    ] as const;
    // The store's revision would not do: a late copy of an earlier removal rewrites the count with the same value.
    const modRevisionOf = (id: string) => stage.truth.keyAt(`${prefix}ids/${id}`, stage.truth.revision)?.modRevision;
    let isUnchanged = (): boolean => true;
    try {
      await using map = await watchShards(subject.client, name);
      for (const [verb, id] of calls) {
        const before = modRevisionOf(id);
        isUnchanged = () => modRevisionOf(id) === before;
        await map[verb](id);
      }
    } catch (error) {
      await injector.deliverAll();
      const isTrue = !isNotApplied(error) || isUnchanged();
      stage.check(isTrue, "rule 3: notApplied after a change of the shards", String(error));
      const isExplained = error instanceof QuorateError && injector.injected.includes("denied");
      return stage.check(isExplained, "rule 1: a change of the shards fails for no reason", String(error));
    }
    await injector.deliverAll();
    const stored = stage.truth.live().flatMap(({ key }) => key.split(`${prefix}ids/`).slice(1));
    stage.check(String(stored) === "b", "rule 1: a late request adds or removes a shard", String(stored));
  },
};
