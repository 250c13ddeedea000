// Tests the `queue` commands.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Queue } from "../../../../recipes/index.ts";
import { connect } from "../../../../sdk/index.ts";
import { targets } from "../../../support/server-under-test.ts";
import { waitFor } from "../../../support/wait.ts";
import { runInProcess } from "../run-program.ts";

for (const target of targets()) {
  test(`${target.name}: queue retry requeues dead letters of any size, and rejects an unknown queue`, async () => {
    await using server = await target.start();
    await using client = await connect({ endpoints: server.endpoint });
    const queue = new Queue(client, "jobs", { retry: { maxAttempts: 1 } });
    await queue.addAll(["a", "b", "x".repeat(2 ** 20), "y".repeat(2 ** 20)]);
    const consumer = queue.consume((item) => item.fail("no"));
    await waitFor("all items are dead letters", async () => (await queue.inspect()).deadLetters === 4);
    await consumer.close();
    const retry = (name: string) =>
      runInProcess(["queue", "retry", name, `--endpoints=${server.endpoint}`, "--write-out=json"]);

    assert.deepEqual(JSON.parse((await retry("jobs")).stdout.toString()), { queue: "jobs", retried: 4 });
    assert.deepEqual(await queue.inspect(), { ready: 4, delayed: 0, claimed: 0, deadLetters: 0 });
    // An emptied queue would be deleted.
    await queue.add("later", { delay: "1h" });
    for (let count = 0; count < 4; count++) {
      const item = await queue.take();
      assert.equal(item.attempt, 1);
      await item.done();
    }
    const repeated = await retry("jobs");
    assert.equal(repeated.status, 0);
    assert.deepEqual(JSON.parse(repeated.stdout.toString()), { queue: "jobs", retried: 0 });

    const { status, stderr } = await retry("jbos");
    assert.equal(status, 1);
    assert.match(stderr, /queue jbos: it does not exist/);
    assert.equal(await client.kv.count({ prefix: "jbos" }), 0);
  });

  test(`${target.name}: a user of one queue finds, reads and retries one dead letter among 600`, async () => {
    await using server = await target.start();
    await using root = await connect({ endpoints: server.endpoint, namespace: "prod/" });
    const queue = new Queue(root, "queues/mails");
    const values = Array.from(
      { length: 600 },
      (_, index) => `{"to":"user${index}@x","text":"${"\u001b ".repeat(99)}."}`,
    );
    await queue.addAll(values);
    const consumer = queue.consume((item) => item.deadLetter(new Error("no route")), { concurrency: 16 });
    await waitFor("all items are dead letters", async () => (await queue.inspect()).deadLetters === 600);
    await consumer.close();
    await root.close();
    const endpoint = `--endpoints=${server.endpoint}`;
    const grant = "role grant-permission ann readwrite prod/queues/mails/ --prefix";
    for (const line of ["user add root:pw", "role add ann", grant, "user add ann:pw --role=ann", "auth enable"])
      assert.equal((await runInProcess([endpoint, ...line.split(" ")])).status, 0, line);
    const run = (line: string, options: Parameters<typeof runInProcess>[1] = {}) =>
      runInProcess(
        [endpoint, "--user=ann:pw", "--namespace=prod/", "queue", ...line.replace("Q", queue.name).split(" ")],
        options,
      );
    const json = async (line: string) => {
      const { status, stdout, stderr } = await run(line);
      assert.equal(status, 0, stderr);
      return JSON.parse(`${stdout}`);
    };

    assert.deepEqual(await json("list"), [{ name: queue.name, ready: 0, delayed: 0, claimed: 0, deadLetters: 600 }]);
    const first = await json("items Q --state=dead --limit=450");
    const rest = await json(`items Q --state=dead --limit=0 --after=${first.next}`);
    assert.deepEqual([...first.items, ...rest.items].map(({ value }) => value).sort(), values.toSorted());
    const [{ id, since, reason }, ...others] = (await json("items Q --match=user417@")).items;
    assert.deepEqual([others, reason, Date.parse(since) <= Date.now()], [[], "Error: no route", true]);
    assert.equal((await json(`show Q ${id}`)).value, values[417]);
    for (const line of ["items Q", `show Q ${id}`]) {
      const text = `${(await run(line, { columns: 80 })).stdout}`;
      assert(text.includes("no route") && !text.includes("\u001b"), text);
    }
    assert.match((await run("pause Q --reason=repair")).stderr, /Go or with an earlier SDK.*cannot see/);
    assert.match((await json("show Q")).pause.by, /^ann( \(stated\))?$/);
    assert.deepEqual(await json(`retry Q ${id}`), { queue: queue.name, retried: 1 });
    assert.equal((await json(`show Q ${id}`)).state, "ready");
    assert.deepEqual(await json("resume Q"), { queue: queue.name, isChanged: true });

    const rejected = [
      `retry Q ${id}`,
      `discard Q ${id}`,
      "discard Q",
      "discard Q --all",
      "retry Q x --all",
      "pause Q/typo",
    ];
    for (const line of [...rejected, "items Q --state=x", "items Q --limit=-1", "items Q --after=x", "show Q x"])
      assert.notEqual((await run(line)).status, 0, line);
    assert.match(
      (await run("discard Q --all", { isTerminal: true, input: "n\n" })).stderr,
      /599 dead letters.*canceled/s,
    );
    assert.deepEqual(await json(`discard Q ${first.items[0].id}`), { queue: queue.name, discarded: 1 });
    assert.deepEqual(await json("discard Q --all --yes"), { queue: queue.name, discarded: 598 });
  });
}
