// Each stage between a commit and a watch stream stalls in turn, on all members. No mirror may understate its age.
import assert from "node:assert/strict";
import { z } from "zod";
import { clusterSource, loadConfig } from "../../../recipes/index.ts";
import { stalls } from "../../support/delivery-stalls.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep, waitFor } from "../../support/wait.ts";

for (const [stage, stall] of Object.entries(stalls)) {
  for (const isIdle of [true, false]) {
    simulate(
      `mirrors report their age during ${stage}, on ${isIdle ? "an idle" : "a busy"} client`,
      async (simulation) => {
        const writer = await simulation.connect();
        const client = await simulation.connect();
        for (let index = 0; index < 20; index++) await writer.kv.put(`unrelated/${index}`, "");
        await writer.kv.put("app/key", "old");
        const view = client.watchCollection({ prefix: "app/" });
        const sources = [clusterSource(client, { prefix: "app/" })];
        const config = await loadConfig({ schema: z.object({ key: z.string() }), sources });
        const mirrors = [
          { mirror: view, value: () => view.get("app/key")?.value },
          { mirror: config, value: () => config.current.key },
        ];
        await waitFor("all are current", () => mirrors.every(({ mirror }) => mirror.staleForMs() === 0));
        const { scheduler, members } = simulation.world;
        const streamsOf = () => [...members.values()].map(({ core }) => core!.hub.counts.streams);
        const streams = streamsOf();
        // A stalled stage runs in every turn of the event loop, so turns must take time.
        for (const { life } of members.values()) {
          const { clock } = life!.process;
          clock.nextTurn = (callback) => void clock.setTimer(10, callback);
        }
        using stalled = stall([...members.values()].map(({ core }) => core!.replica.machine));
        const deleted = writer.kv.delete({ prefix: "unrelated/" }, { timeout: "60s" });
        await sleep(500);
        await writer.kv.put("app/key", "new");
        const startMs = scheduler.nowMs;
        await sleep(2500);
        for (let step = 0; step < 30; step++) {
          if (!isIdle) await client.kv.get("other");
          await sleep(250);
          const ageMs = scheduler.nowMs - startMs;
          for (const { mirror, value } of mirrors) {
            assert.equal(value(), "old", "the stall has no effect");
            assert(mirror.staleForMs() >= ageMs * 0.95, `${ageMs} ms old, but reported ${mirror.staleForMs()} ms`);
          }
          // Every member applies the same delete, so another would be no better.
          assert.deepEqual(streamsOf(), streams);
        }
        stalled[Symbol.dispose]();
        await deleted;
        const isCurrent = ({ mirror, value }: (typeof mirrors)[number]) =>
          value() === "new" && mirror.staleForMs() === 0;
        await waitFor("all are current again", () => mirrors.every(isCurrent), 2000);
      },
    );
  }
}
