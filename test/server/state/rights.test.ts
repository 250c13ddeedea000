// Who may do what with keys, decided as a reference decides that goes through every key.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../server/lib/random.ts";
import { mutateEach } from "../../robustness/mutation/mutate.ts";
import { iterations } from "../../support/iterations.ts";
import { seedFromEnvironment } from "../../support/seed.ts";
import { putBesideDeletion, RightsTrial } from "./rights-trial.ts";

const trees = iterations(10_000, 300_000);
/** Accounts and keys of one trial grow together; after so many requests another one begins. */
const treesOfTrial = 1000;

test("random requests of random users are judged as key by key", (t) => {
  const seed = seedFromEnvironment();
  t.diagnostic(`QUORATE_SEED=${seed}, ${trees} request trees`);
  const random = createRandom(seed).fork("rights");
  for (let done = 0; done < trees; done += treesOfTrial) {
    const trial = new RightsTrial(random.fork(`${done}`));
    for (let step = 0; step < treesOfTrial; step++) trial.step();
  }
});

test("who may use a lease does not depend on how far a deletion has come", putBesideDeletion);

const names = [
  "state/auth-one-branch",
  "state/auth-previous-free",
  "state/auth-lease-free",
  "state/auth-rights-kept",
  "state/auth-not-reloaded",
  "state/auth-apply-unchecked",
  "state/auth-lease-keys-vanish",
  "state/auth-ranges-apart",
];

for (const [name, build] of mutateEach(names)) {
  test(`${name} is found`, async (t) => {
    const built: typeof import("./rights-trial.ts") = await import(
      new URL("test/server/state/rights-trial.js", build).href
    );
    let steps = 0;
    assert.throws(() => {
      built.putBesideDeletion();
      for (let seed = 1; seed <= 20; seed++) {
        const trial = new built.RightsTrial(createRandom(seed));
        for (let step = 0; step < treesOfTrial; step++, steps++) trial.step();
      }
    });
    t.diagnostic(`after ${steps} requests`);
  });
}
