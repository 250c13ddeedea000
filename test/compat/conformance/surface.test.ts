// Checks that none of etcd's RPCs, commands and metrics is missing without a reason.
import assert from "node:assert/strict";
import { test } from "node:test";
import { PrometheusMetrics } from "../../../server/lib/metrics/prometheus-metrics.ts";
import { loadCommands } from "../../../tools/cli/client/command-description.ts";
import { commandTable } from "../../../tools/cli/client/commands-table.ts";
import { globalFlags } from "../../../tools/cli/client/global-flags.ts";
import { commandFlags, globalFlagNames, missingCommands } from "./surface-commands.ts";
import { etcdMethods } from "./surface-methods.ts";
import { missingMetrics } from "./surface-metrics.ts";
import { groups } from "./table.ts";

test("every RPC is called by a case", () => {
  // These responses depend on the store's format. test/server/services/maintenance.slow-test.ts checks them.
  const elsewhere = ["Maintenance/Hash", "Maintenance/Snapshot"];
  const steps = groups.flatMap(({ cases }) => cases).flatMap(({ setup = [], steps }) => [...setup, ...steps]);
  const called = new Set(steps.flatMap((step) => (step.kind !== "http" && "method" in step ? [step.method] : [])));
  assert.deepEqual(
    etcdMethods.map(({ name }) => name).filter((name) => !called.has(name)),
    elsewhere,
  );
});

test("the commands and flags of etcdctl and etcdutl are supported", async () => {
  const ours = new Map<string, readonly string[]>(
    (await loadCommands(commandTable)).map(({ name, flags = [] }) => [name, flags.map((flag) => flag.name)]),
  );
  const missing = [...commandFlags].flatMap(([name, flags]) => {
    const known = ours.get(name);
    if (known === undefined) return [name];
    return flags.filter((flag) => !known.includes(flag)).map((flag) => `${name} --${flag}`);
  });
  assert.deepEqual(missing.toSorted(), Object.keys(missingCommands).toSorted());
  const global = globalFlags.map(({ name }) => name as string);
  assert.deepEqual(
    globalFlagNames.filter((name) => !global.includes(name)),
    [],
  );
});

test("no metric that is listed as missing is exported", async (t) => {
  const metrics = new PrometheusMetrics();
  t.after(() => metrics.close());
  const offered = new Set([...(await metrics.scrape()).matchAll(/^# TYPE (\S+) /gm)].map(([, name]) => name!));
  assert.deepEqual(
    [...missingMetrics.keys()].filter((name) => offered.has(name)),
    [],
    "metrics listed as missing are exported",
  );
});
