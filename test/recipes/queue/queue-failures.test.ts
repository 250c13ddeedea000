// What a queue stores about a failure, and where an item goes whose delay is past or whose validation is slow.
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { Queue } from "../../../recipes/index.ts";
import { describeFailure } from "../../../recipes/internal/describe-failure.ts";
import { connect, jsonCodec } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { assertDelivers } from "./queue-support.ts";

test("a dead letter names the cause of a refused fetch", async () => {
  await using server = await startTestServer();
  await using client = await connect(server.endpoint);
  const [port] = await freePorts(1);
  const queue = new Queue(client, "hooks", { retry: { maxAttempts: 1 } });
  await queue.add(`http://127.0.0.1:${port}/`);
  await using consumer = queue.consume(({ value, signal }) => fetch(value, { signal }));
  consumer.on("failure", () => undefined);
  await waitFor("the item is dead", async () => (await queue.inspect()).deadLetters === 1);
  const [letter] = await queue.deadLetters.list();
  assert.equal(letter!.reason, "TypeError: fetch failed (caused by Error ECONNREFUSED)");
});

test("a failure has the name and code of each cause, and no message of one", () => {
  const coded = (code: unknown, cause?: unknown) => Object.assign(new Error("password=1", { cause }), { code });
  const circular = coded("LOOP");
  circular.cause = coded(7, circular);
  const deep = Array.from({ length: 100 }).reduce((cause) => coded("E", cause), undefined);
  const cases: [unknown, string][] = [
    ["text", "text"],
    [coded("ENOSPC"), "Error ENOSPC: password=1"],
    [circular, "Error LOOP: password=1 (caused by Error 7)"],
    [new Error("a", { cause: { code: "23505", detail: "secret" } }), "Error: a (caused by 23505)"],
    [new Error("a", { cause: "secret" }), "Error: a"],
    [new Error("a", { cause: null }), "Error: a"],
    [new Error("a", { cause: coded("free text") }), "Error: a (caused by Error)"],
    [new Error("a", { cause: deep }), `Error: a (caused by ${Array(5).fill("Error E").join(", ")})`],
    [
      new Error("a", { cause: new AggregateError([coded("ETIMEDOUT"), coded("ENETUNREACH")]) }),
      "Error: a (caused by AggregateError, Error ETIMEDOUT, Error ENETUNREACH)",
    ],
    [new Error("x".repeat(2000), { cause: coded("E") }), `Error: ${"x".repeat(973)} (caused by Error E)`],
  ];
  for (const [reason, expected] of cases) assert.equal(describeFailure(reason, 1000), expected);
});

simulate("a negative delay means now, wherever a delay is accepted", async (world) => {
  const queue = new Queue(await world.connect(), "jobs", { retry: { backoff: "1h" } });
  await queue.add("a", { delay: -5 });
  await queue.addAll(["b"], { delay: Number.NEGATIVE_INFINITY });
  await (await queue.take({ timeout: 0 })).fail("again", { delay: -1e15 });
  await assert.rejects(queue.add("c", { delay: Number.NaN }), /invalid delay/);
  const items = [await queue.take({ timeout: "1s" }), await queue.take({ timeout: "1s" })];
  for (const item of items.sort((a, b) => a.value.localeCompare(b.value))) await item.release({ delay: -0.5 });
  await assertDelivers(queue, ["a", "b"]);
});

simulate("concurrent additions keep their order if the schema is asynchronous for only some values", async (world) => {
  const slow = z.string().refine(() => sleep(20).then(() => true));
  const codec = jsonCodec(z.object({ number: z.number(), email: slow.optional() }));
  const queue = new Queue(await world.connect(), "jobs", { codec });
  const numbers = [1, 2, 3, 4];
  await Promise.all(numbers.map((number) => queue.add(number % 2 === 1 ? { number, email: "a" } : { number })));
  for (const number of numbers) {
    const item = await queue.take();
    assert.equal(item.value.number, number);
    await item.done();
  }
});
