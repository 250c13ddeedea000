// Compares RBAC authorization with a reference model that checks every key.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { mutateEach } from "../../../robustness/mutation/mutate.ts";
import { iterations } from "../../../support/iterations.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";
import {
  AuthChecker,
  deleteLeaseOwner,
  exhaustLeases,
  putDuringIncrementalDelete,
  recreateLeaseOwner,
} from "./auth-checker.ts";

const trees = iterations(10_000, 300_000);
/** Requests per run. Users and keys accumulate during a run, so each new one starts from an empty state. */
const requestsPerRun = 1000;

test("authorization of random requests matches the per-key model", (t) => {
  const seed = seedFromEnvironment();
  t.diagnostic(`QUORATE_SEED=${seed}, ${trees} request trees`);
  const random = createRandom(seed).fork("rights");
  for (let done = 0; done < trees; done += requestsPerRun) {
    const checker = new AuthChecker(random.fork(`${done}`));
    for (let step = 0; step < requestsPerRun; step++) checker.step();
  }
});

test("lease authorization does not depend on the progress of an incremental delete", putDuringIncrementalDelete);

test("deleting a user removes its leases without keys, and keeps its locks", deleteLeaseOwner);

test("a new user does not inherit the idle leases of a deleted user with the same name", recreateLeaseOwner);

test("a user's lease limit does not depend on other users, and root has none", exhaustLeases);

const names = [
  "state/auth-one-branch",
  "state/auth-previous-free",
  "state/auth-lease-free",
  "state/auth-rights-kept",
  "state/auth-not-reloaded",
  "state/auth-apply-unchecked",
  "state/auth-lease-keys-vanish",
  "state/auth-revoked-keys-count",
  "state/auth-ranges-apart",
  "state/foreign-lease-revoked",
  "state/lease-owner-locked-out",
  "state/deleted-user-loses-lock",
  "state/abandoned-lease-keys-vanish",
];

for (const [name, build] of mutateEach(names)) {
  test(`mutant ${name} is killed`, async (t) => {
    const built: typeof import("./auth-checker.ts") = await import(
      new URL("test/server/core/state/auth-checker.ts", build).href
    );
    let steps = 0;
    assert.throws(() => {
      built.putDuringIncrementalDelete();
      built.deleteLeaseOwner();
      for (let seed = 1; seed <= 20; seed++) {
        const checker = new built.AuthChecker(createRandom(seed));
        for (let step = 0; step < requestsPerRun; step++, steps++) checker.step();
      }
    });
    t.diagnostic(`after ${steps} requests`);
  });
}
