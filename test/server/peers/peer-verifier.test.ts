// Checks the peer verification rules, and that they kill every mutant.
import assert from "node:assert/strict";
import { test } from "node:test";
import { mutateEach } from "../../robustness/mutation/mutate.ts";
import { peersMutants } from "../../robustness/mutation/peers.ts";
import { rules } from "./peer-verifier-rules.ts";

for (const { name, check } of rules) test(name, check);

test("each mutant of the peer verifier violates one of its rules", async () => {
  for (const [name, build] of mutateEach(peersMutants.map((bug) => bug.name))) {
    const url = new URL("test/server/peers/peer-verifier-rules.ts", build);
    const broken: typeof import("./peer-verifier-rules.ts") = await import(url.href);
    const results = await Promise.allSettled(broken.rules.map(({ check }) => check()));
    assert(
      results.some(({ status }) => status === "rejected"),
      `${name} breaks nothing`,
    );
  }
});
