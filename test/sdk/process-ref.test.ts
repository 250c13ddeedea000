// All waits share one timer that keeps the process alive.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../lib/seeded-random.ts";
import type { Timer } from "../../lib/time/clock.ts";
import { keepProcessAlive } from "../../lib/time/keep-process-alive.ts";
import { searchSeed } from "../support/seed.ts";

const referencedTimers = (): number => process.getActiveResourcesInfo().filter((type) => type === "Timeout").length;

test("the process is kept alive exactly while a holder has not canceled, however often others cancel", () => {
  const random = createRandom(searchSeed());
  const others = referencedTimers();
  const all: Timer[] = [];
  const holders = new Set<Timer>();
  for (let step = 0; step < 2000; step++) {
    if (all.length === 0 || random.below(8) === 0) {
      all.push(keepProcessAlive());
      holders.add(all.at(-1)!);
    } else {
      const timer = random.below(2) === 0 ? all[random.below(all.length)] : holders.values().next().value;
      timer?.cancel();
      holders.delete(timer!);
    }
    assert.equal(referencedTimers() - others, Math.min(1, holders.size));
  }
  for (const timer of holders) timer.cancel();
});
