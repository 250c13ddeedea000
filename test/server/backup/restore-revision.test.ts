import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../lib/seeded-random.ts";
import { bumpOf, maxRevisionsPerSecond } from "../../../server/backup/restore-revision.ts";

test("any sequence of restores exceeds all earlier revisions while writes stay below the bound", () => {
  for (let seed = 1; seed <= 50; seed++) {
    const random = createRandom(seed);
    let [nowMs, revision] = [Date.UTC(2026, 0, 1), 1];
    const snapshots = [revision];
    for (let step = 0; step < 200; step++) {
      const seconds = 1 + random.below(random.below(2) === 0 ? 10 : 10_000_000);
      nowMs += seconds * 1000;
      revision += seconds * (random.below(2) === 0 ? maxRevisionsPerSecond - 1 : 0);
      if (random.below(2) === 0) snapshots.push(revision);
      const snapshot = snapshots[random.below(snapshots.length)]!;
      const restored = snapshot + bumpOf(snapshot, "auto", nowMs);
      assert(restored > revision, `seed ${seed}, step ${step}`);
      revision = restored;
    }
  }
});

test("revisions fit the store for centuries, and a wrong clock is an error", () => {
  assert(1 + bumpOf(1, "auto", Date.UTC(2316, 0, 1)) < 2 ** 48);
  assert.throws(() => bumpOf(1, "auto", Date.UTC(2318, 0, 1)), /exceeds the maximum.*Correct this machine's clock/);
  assert.throws(() => bumpOf(1, "auto", 0), /is ahead of this machine's clock \(1970/);
  const restored = 1 + bumpOf(1, "auto", Date.UTC(2027, 0, 2));
  assert.throws(() => bumpOf(restored, "auto", Date.UTC(2027, 0, 1)), /is ahead of this machine's clock/);
});

test("an explicit bump is added as it is, within the maximum", () => {
  assert.equal(bumpOf(7, 1000, 0), 1000);
  assert.throws(() => bumpOf(7, 2 ** 48, 0), /Lower --bump-revision/);
});
