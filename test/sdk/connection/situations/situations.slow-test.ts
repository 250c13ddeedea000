// Whatever happens to the members, a client ends up at one that works, or says why there is none.
import assert from "node:assert/strict";
import { test } from "node:test";
import { CallFailure } from "../../../../sdk/connection/grpc-status.ts";
import { connect } from "../../../../sdk/index.ts";
import { iterations } from "../../../support/iterations.ts";
import { searchSeed } from "../../../support/seed.ts";
import { runSituation } from "./run.ts";
import { generateSituation } from "./situation.ts";

test("a client reaches a healthy member, prefers configured endpoints, and leaks no connection", async () => {
  const firstSeed = searchSeed();
  for (let seed = firstSeed; seed < firstSeed + iterations(100, 5000); seed++) {
    const situation = generateSituation(seed);
    const outcome = await runSituation({ connect, CallFailure }, situation);
    const description = `QUORATE_SEED=${seed}: ${JSON.stringify({ situation, outcome })}`;
    assert.equal(outcome.leakedConnections, 0, description);
    if (outcome.finalUrl === undefined) assert.match(outcome.finalError?.message ?? "", /./, description);
    // A proxy keeps choosing members that fail calls, and a client that has met another cluster first belongs to that.
    if (situation.topology === "proxy" || JSON.stringify(situation).includes("foreign")) continue;
    const { healthyEndpoints, healthyFallbacks, finalUrl } = outcome;
    if (healthyEndpoints.length + healthyFallbacks.length > 0) assert.notEqual(finalUrl, undefined, description);
    if (healthyEndpoints.length > 0) assert(!healthyFallbacks.includes(finalUrl!), description);
  }
});
