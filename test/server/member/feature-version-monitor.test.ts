// Raising the cluster feature version, and recording it in a data directory that fails.
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../../lib/log/logger.ts";
import { supportedFeatureVersions } from "../../../server/core/state/feature-version.ts";
import { systemEnv } from "../../../server/lifecycle/system-env.ts";
import { FeatureVersionMonitor } from "../../../server/member/feature-version-monitor.ts";
import { startMemberOn } from "../../../server/server.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { memberFlags, planMembers } from "../../support/members.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";

const { min } = supportedFeatureVersions;

test("with four of five initial members running, each serves at the minimum version and creates a token", async (t) => {
  const running = (await planMembers(tempDir(t), 5)).slice(0, 4);
  const members = await Promise.all(
    running.map(async (spec) => {
      const resolved = await resolveConfig(memberFlags(spec), {});
      assert(resolved.kind === "config");
      const options = { logger: silentLogger, onFailed: assert.ifError };
      const member = await startMemberOn({ ...systemEnv, hasOwnProcess: false }, resolved.config.member, options);
      return { member, firstVersion: member.replica.machine.featureVersion };
    }),
  );
  try {
    for (const { clientUrl } of running) {
      const { status, stderr } = await runInProcess(["token", "create", `--endpoints=${clientUrl}`]);
      assert.equal(status, 0, stderr);
    }
    for (const { firstVersion } of members) assert.equal(firstVersion, min);
  } finally {
    await Promise.all(members.map(({ member }) => member.close()));
  }
});

/** A follower that has applied the minimum version. Recording throws each of `errors` once, and then succeeds. */
function createMonitor(...errors: Error[]) {
  const clock = new VirtualClock();
  const recorded: number[] = [];
  const monitor = new FeatureVersionMonitor({
    replica: { machine: { featureVersion: min }, roleState: { role: "follower" } } as never,
    maxVersion: min,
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
    assert.deepEqual(recorded, [min]);
    await monitor.close();
  });
}

test("shutdown succeeds although the data directory was removed", async () => {
  await assert.doesNotReject(createMonitor(diskError("ENOENT")).monitor.close());
});

test("an error that does not come from the file system is not retried", async () => {
  await assert.rejects(createMonitor(new TypeError("bug")).monitor.start(), TypeError);
});
