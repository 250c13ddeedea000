// Tests of many callers of one session: their order, and the handoff of a lock between them. The fault-pair
// checker covers lost and late requests.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Lockable, Mutex, ReadWriteLock } from "../../../recipes/index.ts";
import { type Client, op } from "../../../sdk/index.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep } from "../../support/wait.ts";
import { eachTarget, keysBelow } from "../support.ts";

type Create = (client: Client, name: string, label?: string) => Lockable;

const exclusive = {
  mutex: (client, name, label) => new Mutex(client, name, { label }),
  "write lock": (client, name, label) => new ReadWriteLock(client, name, { label }).write,
} satisfies Record<string, Create>;

const times = <T>(count: number, call: (index: number) => T): T[] =>
  Array.from({ length: count }, (_, index) => call(index));

function assertIncreasing(tokens: readonly bigint[]): void {
  assert(
    tokens.every((token, index) => token > (tokens[index - 1] ?? 0n)),
    `tokens do not increase: ${tokens}`,
  );
}

eachTarget((world) => {
  for (const [kind, create] of Object.entries<Create>(exclusive)) {
    test(`many callers of a ${kind} in two sessions lose no update`, async () => {
      const [one, other, prefix] = [await world.connect(), await world.connect(), world.prefix()];
      const tokens: bigint[] = [];
      const increment = (client: Client) =>
        create(client, `${prefix}lock`).runExclusive(async (lock) => {
          tokens.push(lock.token);
          const count = Number((await client.kv.get(`${prefix}count`))?.value ?? 0);
          await lock.commit(client.txn().then(op.put(`${prefix}count`, `${count + 1}`)));
        });
      await Promise.all(times(40, (index) => increment(index % 4 === 0 ? other : one)));
      assert.equal((await one.kv.get(`${prefix}count`))?.value, "40");
      assertIncreasing(tokens);
      assert.deepEqual(await keysBelow(one, `${prefix}lock/`), []);
    });
  }
});

for (const [kind, create] of Object.entries<Create>(exclusive)) {
  simulate(`the callers of a ${kind} share keys in call order, also between unrelated writes`, async (world) => {
    const client = await world.connect();
    const watch = client.watch({ prefix: "lock/" }, { startRevision: 1n, only: "delete" });
    const order: number[] = [];
    const writes = times(100, (index) => sleep(index).then(() => client.kv.put("data", "")));
    await Promise.all([
      ...writes,
      ...times(200, (index) => create(client, "lock").runExclusive(() => order.push(index))),
    ]);
    assert.deepEqual(
      order,
      times(200, (index) => index),
    );
    await client.kv.put("lock/end", "");
    await client.kv.delete("lock/end");
    let keys = 0;
    for await (const { events } of watch) {
      keys += events.length;
      if (events.at(-1)?.key === "lock/end") break;
    }
    assert(keys <= 12, `${keys} keys`);
  });

  simulate(`a ${kind} has increasing tokens whenever another session joins`, async (world) => {
    const [busy, other] = [await world.connect(), await world.connect()];
    const tokens: bigint[] = [];
    const hold = (client: Client) => create(client, "lock").runExclusive(({ token }) => tokens.push(token));
    for (let delayMs = 0; delayMs < 15; delayMs += 0.5) {
      await Promise.all([...times(6, () => hold(busy)), sleep(delayMs).then(() => hold(other))]);
    }
    assertIncreasing(tokens);
  });

  simulate(`a batch of a ${kind} ends at its time limit, at a later call and at another label`, async (world) => {
    const [client, other] = [await world.connect(), await world.connect()];
    for (const [cause, expected] of Object.entries({
      none: "0 1 2 x",
      time: "0 1 x 2",
      later: "0 1 x 2",
      label: "0 1 x 2",
    })) {
      const blocker = await create(await world.connect(), cause).acquire();
      const order: unknown[] = [];
      const hold = (id: number, label?: string, signal?: AbortSignal) =>
        create(client, cause, label).runExclusive(
          async () => {
            order.push(id);
            if (cause === "time" && id === 1) await sleep(21);
          },
          { signal },
        );
      const calls: Promise<unknown>[] = [hold(0), hold(1)];
      if (cause !== "later") calls.push(hold(2, cause === "label" ? "second" : undefined));
      // This call leaves a reserved token unused.
      const giveUp = new AbortController();
      calls.push(assert.rejects(hold(3, undefined, giveUp.signal), { code: "ABORTED" }));
      await sleep(500);
      giveUp.abort();
      calls.push(create(other, cause).runExclusive(() => order.push("x")));
      await sleep(500);
      if (cause === "later") calls.push(hold(2));
      await Promise.all([blocker.release(), ...calls]);
      assert.equal(order.join(" "), expected, cause);
    }
  });

  simulate(`a handoff of a ${kind} reports a deleted key, however long the next call holds`, async (world) => {
    const client = await world.connect();
    for (const holdMs of [0, 5, 12, 30, 49, 50, 51, 55, 5000]) {
      for (const isDeleted of [false, true]) {
        const first = create(client, "lock").acquire();
        const second = Promise.allSettled([create(client, "lock").runExclusive(() => sleep(holdMs))]);
        const lock = await first;
        if (isDeleted) await client.kv.delete(lock.key);
        await lock.release();
        assert.equal(lock.state, isDeleted ? "lost" : "released", `${holdMs} ms`);
        await second;
      }
    }
  });
}

simulate("the readers and writers of one session hold in call order, in every sequence of six", async (world) => {
  const lock = new ReadWriteLock(await world.connect(), "lock");
  for (let bits = 0; bits < 64; bits++) {
    const sides = times(6, (index) => (bits & (1 << index) ? "write" : "read"));
    const ended = new Set<number>();
    const hold = async (index: number): Promise<void> => {
      await sleep(20 * index);
      await lock[sides[index]!].runExclusive(async () => {
        const blocks = (side: string, other: number) =>
          other < index && !ended.has(other) && [side, sides[index]].includes("write");
        assert(!sides.some(blocks), `call ${index} of ${sides} is early`);
        await sleep(index === 0 ? 150 : 1);
        ended.add(index);
      });
    };
    await Promise.all(times(6, hold));
  }
});

simulate("a holder that blocks the event loop does not fail the release before it", async (world) => {
  const { client, stall } = await world.start();
  for (const blocker of [1, 2, 3]) {
    const hold = async (index: number): Promise<void> => {
      await using _lock = await new Mutex(client, "lock").acquire();
      if (index === blocker) await stall(4000);
    };
    await Promise.all(times(4, hold));
  }
});
