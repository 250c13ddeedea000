// Tests the doctor's findings about shards.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type ShardContext, startShards } from "../../../recipes/index.ts";
import { runDoctor } from "../../../tools/diagnostics/index.ts";
import { waitFor } from "../../support/wait.ts";
import { eachServer } from "./each-server.ts";

eachServer((world) => {
  test("the doctor reports failing tasks and members that stand aside", async () => {
    const client = await world.connect();
    const start = (name: string, failing: string) => {
      const task = ({ id, serveUntilAborted }: ShardContext) =>
        failing.includes(id) ? Promise.reject(new Error("no database")) : serveUntilAborted();
      return startShards(client, name, { shards: 2, restartDelay: 10, rebalanceDelay: 0 }, task)
        .on("failure", () => undefined)
        .on("warning", () => undefined);
    };
    await using healthy = start("healthy", "");
    await using failing = start("failing", "1");
    await using _broken = start("aside", "01");
    await using working = start("aside", "");
    await waitFor(
      "the failure",
      () => healthy.running.length === 2 && Number(failing.keys.owners.get("1")?.failures) > 0,
    );
    const isAside = (): boolean => [...working.keys.members.values()].some(({ isBlocked }) => isBlocked);
    await waitFor("the takeover", () => isAside() && working.running.length === 2);
    const findings = await runDoctor(client, { timeoutMs: 30_000 });
    assert.deepEqual(
      findings.filter(({ code }) => /^(shards|workloads)\./.test(code)).map(({ values }) => values),
      [
        { name: "aside", count: 0, total: 2, blocked: 1 },
        { name: "failing", count: 1, total: 2, blocked: 0 },
      ],
    );
  });
});
