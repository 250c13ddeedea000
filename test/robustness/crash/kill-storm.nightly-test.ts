// Kills a member at random times. Set `QUORATE_KILLS=500` for a long run.
import { test } from "node:test";
import { iterations } from "../../support/iterations.ts";
import { seedFromEnvironment } from "../../support/seed.ts";
import { runKillLoop } from "./kill-loop.ts";

test("a member that is killed repeatedly recovers every acknowledged write", async (t) => {
  const seed = seedFromEnvironment();
  const kills = Number(process.env["QUORATE_KILLS"] ?? iterations(8, 50));
  t.diagnostic(`QUORATE_SEED=${seed} QUORATE_KILLS=${kills}`);
  const report = await runKillLoop({ kills, seed });
  t.diagnostic(JSON.stringify(report));
});
