// Breaks real clusters, checks what `quorate doctor` reports, follows its advice, and checks that they recover.
// QUORATE_LONG runs every scenario, and also runs those that apply on etcd if it is on PATH.
import { describe, test } from "node:test";
import { isLongRun } from "../../support/iterations.ts";
import { requires } from "../../support/requirements.ts";
import { DataVolume } from "../chaos/cluster/data-volume.ts";
import { testManagedCluster } from "./managed-cluster.ts";
import { memberScenarios, repairScenarios } from "./member-scenarios.ts";
import { describeScenarios } from "./scenario.ts";
import {
  diskScenario,
  failingBackupScenario,
  liveDataScenario,
  quotaBytes,
  quotaScenarios,
  staleBackupScenario,
} from "./storage-scenarios.ts";
import { tlsScenarios } from "./tls-scenarios.ts";

const smallQuota = `--quota-backend-bytes=${quotaBytes}`;
const noMaintenance = ["--auto-compaction-retention=0", "--auto-defrag=false", "--auto-disarm=false"];

// The clusters run concurrently, because scenarios mostly wait for timeouts.
describe("quorate doctor", { concurrency: 3 }, () => {
  describeScenarios("default settings", {}, [...memberScenarios, staleBackupScenario]);
  describeScenarios("corruption", {}, repairScenarios);
  describeScenarios("no automatic maintenance", { flags: () => [smallQuota, ...noMaintenance] }, [
    ...tlsScenarios,
    ...quotaScenarios,
  ]);
  describeScenarios("a small quota", { size: 1, flags: () => [smallQuota] }, [liveDataScenario, failingBackupScenario]);
  describeScenarios("a small disk", { size: 1, diskBytes: 128 * 2 ** 20 }, [diskScenario], DataVolume.requiresMount());
  if (isLongRun) test("a cluster from `quorate init` is healthy, and loses a volume and a machine", testManagedCluster);
  if (isLongRun) {
    const scenarios = [...memberScenarios, ...tlsScenarios, ...quotaScenarios].filter(({ isForEtcd }) => isForEtcd);
    describeScenarios("etcd", { isEtcd: true, flags: () => [smallQuota] }, scenarios, requires("etcd"));
  }
});
