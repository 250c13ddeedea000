// Short stress runs of each mode. Guarded modes must lose nothing; unguarded modes must lose updates, which validates
// the checker. Each run picks one unguarded mode, and `npm test -- --long` runs all. For longer runs, see
// campaign/main.ts.
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { isLongRun, iterations } from "../support/iterations.ts";
import { searchSeed } from "../support/seed.ts";
import { targets } from "../support/server-under-test.ts";
import { allFaults, runCampaign } from "./campaign/campaign.ts";
import { isExpectedToFail, type Mode, modes } from "./campaign/protocol.ts";

const seed = searchSeed();

const unsafe = modes.filter(isExpectedToFail);
const drawn = unsafe[seed % unsafe.length];
const isInThisRun = (mode: Mode): boolean => isLongRun || !isExpectedToFail(mode) || mode === drawn;

describe("campaigns", () => {
  for (const target of targets()) {
    describe(`against ${target.name}`, () => {
      // Only a sample of the modes runs against etcd.
      for (const mode of target.name === "quorate" ? modes : (["outside", "outside-unfenced"] as const)) {
        if (!isInThisRun(mode)) continue;
        const isUnsafe = isExpectedToFail(mode);
        test(`${mode}: ${isUnsafe ? "updates are lost" : "nothing is lost"}`, async (t) => {
          const report = await runCampaign(target, {
            mode,
            seed,
            sections: isUnsafe ? 0 : iterations(30, 300),
            untilLost: isUnsafe ? "something" : undefined,
            // A generous limit that only a hang exceeds.
            limitMs: 120_000,
            faultPauseMs: isUnsafe ? 700 : 1000,
            faults: isUnsafe ? ["stop-holder"] : allFaults,
            workers: 3,
            loops: 4,
            names: 4,
          });
          t.diagnostic(JSON.stringify(report));
          if (isUnsafe) assert(report.violations > 0, "nothing was lost: this campaign is blind");
          else assert.equal(report.violations, 0);
          assert(report.outcomes.done > 0, "nothing was done");
        });
      }
    });
  }
});
