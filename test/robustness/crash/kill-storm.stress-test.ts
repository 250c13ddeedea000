// Kills at random moments, and what must hold after them. `QUORATE_KILLS=500` for a long evening.
import { test } from "node:test";
import { iterations } from "../../support/iterations.ts";
import { seedFromEnvironment } from "../../support/seed.ts";
import { runKillStorm } from "./kill-storm.ts";

test("a member that is killed again and again loses nothing, comes back by itself and keeps its promises", async (t) => {
  const seed = seedFromEnvironment();
  const kills = Number(process.env["QUORATE_KILLS"] ?? iterations(8, 50));
  t.diagnostic(`QUORATE_SEED=${seed} QUORATE_KILLS=${kills}`);
  const report = await runKillStorm({ kills, seed });
  t.diagnostic(JSON.stringify(report));
});
