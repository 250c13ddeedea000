// Checks that each etcd behavior is covered by a conformance case or another test, or has a documented exception.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { loadCommands } from "../../../server/cli/client/command-description.ts";
import { commandTable } from "../../../server/cli/client/commands-table.ts";
import { globalFlags } from "../../../server/cli/client/global-flags.ts";
import { flagsByName } from "../../../server/cli/serve/flags-table.ts";
import { PrometheusMetrics } from "../../../server/services/metrics.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { shownElsewhere } from "./rows.ts";
import { surface } from "./surface.ts";
import { commandFlags, commandRows, globalFlagNames, missingCommands } from "./surface-commands.ts";
import { otherErrors } from "./surface-errors.ts";
import { shownFlags } from "./surface-flags.ts";
import { etcdMethods } from "./surface-methods.ts";
import { missingMetrics } from "./surface-metrics.ts";
import { observedRows } from "./surface-observed.ts";
import { commandLineRows, limitRows } from "./surface-programs.ts";
import { inFile, type Shown } from "./surface-row.ts";
import { caseName, groups } from "./table.ts";

const rows = [...observedRows, ...commandLineRows, ...limitRows, ...commandRows];
const caseNames = new Set(groups.flatMap((group) => group.cases.map((item) => caseName(group, item))));

/** Returns the references to cases or tests that do not exist. */
function faultsOf(what: string, shown: Shown): readonly string[] {
  if (shown.kind === "cases")
    return shown.names.filter((name) => !caseNames.has(name)).map((name) => `${what}: no such case: ${name}`);
  if (shown.kind !== "test") return [];
  // Match a title prefix in the first argument of a call.
  const source = readFileSync(join(repositoryRoot, "test", shown.file), "utf8");
  const isThere = ['"', "`"].some(
    (quote) => source.includes(`(${quote}${shown.test}`) || source.includes(`\n  ${quote}${shown.test}`),
  );
  return isThere ? [] : [`${what}: no such test in ${shown.file}: ${shown.test}`];
}

test("every row refers to existing cases or tests, or gives a reason", () => {
  const ids = [...surface.keys(), ...rows.map(({ id }) => id)];
  assert.equal(new Set(ids).size, ids.length, "duplicate row ID");
  const older = Object.entries(shownElsewhere).map(([id, { file, test }]) => {
    const name = file.replace(/^test\//, "").replace(/\.test\.ts$/, "");
    return [id, inFile(name)(test)] as const;
  });
  const shown = [
    ...older,
    ...rows.flatMap(({ id, shown }) => shown.map((one) => [id, one] as const)),
    ...shownFlags.flatMap(([names, ...shown]) => shown.map((one) => [names.replace(/\s+/g, " "), one] as const)),
    ...Object.entries(otherErrors),
  ];
  assert.deepEqual(
    shown.flatMap(([what, one]) => faultsOf(what, one)),
    [],
  );
});

test("every RPC is called by a case", () => {
  const elsewhere = ["Maintenance/Hash", "Maintenance/Snapshot"]; // M4 and M7 of rows.ts
  const steps = groups.flatMap(({ cases }) => cases).flatMap(({ setup = [], steps }) => [...setup, ...steps]);
  const called = new Set(steps.flatMap((step) => (step.kind !== "http" && "method" in step ? [step.method] : [])));
  assert.deepEqual(
    etcdMethods.map(({ name }) => name).filter((name) => !called.has(name)),
    elsewhere,
  );
});

test("every effective flag is covered by a test", () => {
  const used = [...flagsByName.values()].filter(({ effect }) => effect.kind === "used").map(({ name }) => name);
  const shown = shownFlags.flatMap(([names]) => names.split(/\s+/));
  assert.deepEqual(shown.toSorted(), used.filter((name) => name !== "help").toSorted());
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
