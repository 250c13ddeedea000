// Locks and elections shared with etcdctl.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Election, Mutex, openSession } from "../../../recipes/index.ts";
import { launch, type TestProcess } from "../../support/process.ts";
import { programPath, requires } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";
import { eachTarget, isSettled, keysBelow } from "../support.ts";

/** Starts a long-running etcdctl command. Stopping it sends SIGINT, which makes it release its lock or leadership. */
const startEtcdctl = (endpoint: string, args: readonly string[]): TestProcess =>
  launch(programPath("etcdctl"), ["--endpoints", endpoint, ...args], { stderr: "inherit", stopSignal: "SIGINT" });

eachTarget((world) => {
  test("Mutex and etcdctl lock exclude each other", requires("etcdctl"), async () => {
    const client = await world.connect();
    const name = `${world.prefix()}lock`;
    await using theirs = startEtcdctl(world.server.endpoint, ["lock", name]);
    await waitFor("etcdctl holds it", () => theirs.output.includes(name));
    const { holder } = await new Mutex(client, name).inspect();
    assert.equal(holder?.key, theirs.output.trim());
    assert.equal(holder?.info, undefined);
    assert.equal(await new Mutex(client, name).tryAcquire(), undefined);
    const ours = new Mutex(client, name).acquire();
    await waitFor("we wait", async () => (await keysBelow(client, `${name}/`)).length === 2);
    assert(!(await isSettled(ours)));
    await theirs.stop();
    const lock = await ours;
    assert(lock.token > (holder?.token ?? 0n));

    await using again = startEtcdctl(world.server.endpoint, ["lock", name]);
    await waitFor("etcdctl waits", async () => (await keysBelow(client, `${name}/`)).length === 2);
    assert.equal(again.output, "");
    await lock.release();
    await waitFor("etcdctl gets it", () => again.output.includes(name));
  });

  test("etcdctl lock gets its turns among many callers of one session", requires("etcdctl"), async () => {
    const client = await world.connect();
    const prefix = world.prefix();
    const [name, counter] = [`${prefix}lock`, `${prefix}counter`];
    await using session = await openSession(client, { ttl: "1m" });
    const tokens: bigint[] = [];
    let holders = 0;
    /** The write is not guarded, so only the lock protects it. */
    const increment = async (token: bigint): Promise<void> => {
      assert.equal(++holders, 1, "two holders");
      tokens.push(token);
      await client.kv.put(counter, String(Number((await client.kv.get(counter))?.value ?? 0) + 1));
      holders--;
    };
    let isDone = false;
    // The callers stop only after etcdctl has had all its turns, so it must get them while the local queue is full.
    const runCaller = async (): Promise<void> => {
      while (!isDone) await new Mutex(client, name, { session }).runExclusive(({ token }) => increment(token));
    };
    const runEtcdctl = async (): Promise<void> => {
      for (let turn = 0; turn < 3; turn++) {
        const before = tokens.length;
        await waitFor("our callers have had turns", () => tokens.length >= before + 20);
        await using theirs = startEtcdctl(world.server.endpoint, ["lock", "--ttl=60", name]);
        await theirs.waitForOutput("\n");
        // The create revision of its key is the fencing token of an etcd client.
        await increment((await client.kv.get(theirs.output.trim()))!.createRevision);
        await theirs.stop();
      }
    };
    const contenders = [Promise.all([runEtcdctl(), runEtcdctl()]), ...Array.from({ length: 30 }, runCaller)];
    await Promise.all(contenders.map((contender) => contender.finally(() => (isDone = true))));
    assert.equal((await client.kv.get(counter))?.value, String(tokens.length));
    for (const [at, token] of tokens.entries())
      assert(token > (tokens[at - 1] ?? 0n), `token ${token} follows ${tokens[at - 1]}`);
    assert.deepEqual(await keysBelow(client, `${name}/`), []);
  });

  test("Election and etcdctl elect share one queue and see each other's values", requires("etcdctl"), async () => {
    const client = await world.connect();
    const name = `${world.prefix()}election`;
    const election = new Election(client, name);
    await using theirs = startEtcdctl(world.server.endpoint, ["elect", name, "theirs"]);
    await waitFor("etcdctl leads", () => theirs.output.includes("theirs"));
    assert.equal((await election.inspect()).leader?.value, "theirs");
    const ours = election.campaign("ours");
    await waitFor("we stand", async () => (await election.inspect()).candidates.length === 1);
    assert(!(await isSettled(ours)));
    await using listening = startEtcdctl(world.server.endpoint, ["elect", "-l", name]);
    await waitFor("etcdctl sees the leader", () => listening.output.includes("theirs"));
    await theirs.stop();
    const leadership = await ours;
    await waitFor("etcdctl sees us", () => listening.output.includes("ours"));
    await leadership.proclaim("renamed");
    await waitFor("etcdctl sees what we proclaim", () => listening.output.includes("renamed"));

    await using again = startEtcdctl(world.server.endpoint, ["elect", name, "again"]);
    await waitFor("etcdctl stands", async () => (await election.inspect()).candidates[0]?.value === "again");
    await leadership.resign();
    await waitFor("etcdctl leads again", () => again.output.includes("again"));
  });
});
