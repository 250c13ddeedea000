// The marker file that lets a member clear its own NOSPACE alarm after a restart.
import assert from "node:assert/strict";
import { test } from "node:test";
import { systemDisk } from "../../../../lib/files/system-disk.ts";
import { silentLogger } from "../../../../lib/log/logger.ts";
import { SpaceAlarm } from "../../../../server/core/replica/space-alarm.ts";
import { tempDir } from "../../../support/temp-dir.ts";

test("the alarm for a full disk is proposed only after its marker is durable", async (t) => {
  const steps: string[] = [];
  const syncDir = async (dir: string): Promise<void> => {
    await systemDisk.syncDir(dir);
    steps.push("fsync");
  };
  const alarm = new SpaceAlarm({
    memberId: 1n,
    alarms: { has: () => false },
    disk: { ...systemDisk, syncDir },
    dir: tempDir(t),
    logger: silentLogger,
    proposeAlarm: async () => steps.push("propose"),
  });
  await alarm.raise();
  assert.deepEqual(steps, ["fsync", "propose"]);
});

test("the marker stays until the alarm is gone, because a proposal can be rejected", async (t) => {
  let [isRaised, isRejected] = [false, false];
  const options = {
    memberId: 1n,
    alarms: { has: () => isRaised },
    disk: systemDisk,
    dir: tempDir(t),
    logger: silentLogger,
    proposeAlarm: async (_: unknown, raises: boolean) => (isRaised = isRejected ? isRaised : raises),
  };
  await new SpaceAlarm(options).raise();
  isRejected = true;
  await new SpaceAlarm(options).clear();
  isRejected = false;
  await new SpaceAlarm(options).clear();
  assert.deepEqual([isRaised, new SpaceAlarm(options).mayBeRaised], [false, false]);
});
