// Recording the cluster feature version in a data directory that fails.
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../../server/lib/logger.ts";
import { FeatureVersionMonitor } from "../../../server/member/feature-version-monitor.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";

/** A follower that has applied version 2. Recording throws each of `errors` once, and then succeeds. */
function createMonitor(...errors: Error[]) {
  const clock = new VirtualClock();
  const recorded: number[] = [];
  const monitor = new FeatureVersionMonitor({
    replica: { machine: { featureVersion: 2 }, roleState: { role: "follower" } } as never,
    maxVersion: 2,
    maxVersionOf: () => undefined,
    record: async (version) => {
      if (errors.length > 0) throw errors.shift();
      recorded.push(version);
    },
    clock,
    logger: silentLogger,
    onFailed: assert.ifError,
  });
  return { clock, monitor, recorded };
}

const diskError = (code: string): Error => Object.assign(new Error(`${code}: failed to write`), { code });

for (const code of ["ENOSPC", "EIO"]) {
  test(`recording the feature version is retried after ${code}`, async () => {
    const { clock, monitor, recorded } = createMonitor(diskError(code), diskError(code));
    await monitor.start();
    assert.deepEqual(recorded, []);
    await clock.advance(1000);
    assert.deepEqual(recorded, [2]);
    await monitor.close();
  });
}

test("shutdown succeeds although the data directory was removed", async () => {
  await assert.doesNotReject(createMonitor(diskError("ENOENT")).monitor.close());
});

test("an error that does not come from the file system is not retried", async () => {
  await assert.rejects(createMonitor(new TypeError("bug")).monitor.start(), TypeError);
});
