// Checks that the coverage tables omit nothing from an inventory of etcd's behaviors, flags, metrics and errors.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { descriptions, proxyDescriptions } from "../../../server/services/metric-descriptions.ts";
import { PrometheusMetrics } from "../../../server/services/metrics.ts";
import { etcdFlags } from "../../e2e/cli/etcd-flags.ts";
import { externalPath } from "../../support/external-data.ts";
import { errorsOfTheSurface } from "./rows.ts";
import { surface } from "./surface.ts";
import { commandRows } from "./surface-commands.ts";
import { otherErrors } from "./surface-errors.ts";
import { missingMetrics } from "./surface-metrics.ts";
import { observedRows } from "./surface-observed.ts";
import { commandLineRows, limitRows } from "./surface-programs.ts";

const inventory = readFileSync(externalPath("spec/etcd-surface.md"), "utf8");
const captures = (text: string, pattern: RegExp): string[] => [...text.matchAll(pattern)].map(([, first]) => first!);

test("every behavior in the inventory has a row", () => {
  const rows = [...observedRows, ...commandLineRows, ...limitRows, ...commandRows];
  const ids = [...surface.keys(), ...rows.map(({ id }) => id)];
  // S2 to S8 list the services. surface.test.ts checks that each of their RPCs is called.
  const wanted = captures(inventory, /^\| ([A-Z]+\d+) \|/gm).filter((id) => !/^S[2-8]$/.test(id));
  assert.deepEqual(
    wanted.filter((id) => !ids.includes(id)),
    [],
  );
});

test("the list of etcd's flags matches the inventory", () => {
  assert.deepEqual(etcdFlags.toSorted(), captures(inventory, /^\| `--([a-z0-9-]+)` \|/gm).toSorted());
});

test("every metric in the inventory is exported or listed as missing", async (t) => {
  const metrics = new PrometheusMetrics({ described: { ...descriptions, ...proxyDescriptions } });
  t.after(() => metrics.close());
  const exported = new Set(captures(await metrics.scrape(), /^# TYPE (\S+) /gm));
  const section = inventory.slice(inventory.indexOf("## 8. "), inventory.indexOf("## 9. "));
  const wanted = captures(section, /^\|([^|]*)\|/gm).flatMap((column) => captures(column, /`([a-z0-9_]+)`/g));
  assert.deepEqual(
    wanted.filter((name) => !exported.has(name) && !missingMetrics.has(name)),
    [],
  );
});

test("every error in the inventory is triggered by a case or listed with its test", () => {
  const known = new Set([...errorsOfTheSurface, ...Object.keys(otherErrors).map((text) => `etcdserver: ${text}`)]);
  const wanted = [...inventory.matchAll(/^\| `ErrGRPC\w+` \| (\w+) \(\d+\) \| \d+ \| `([^`]+)` \|/gm)];
  assert.deepEqual(
    wanted.filter(([, code, text]) => !known.has(`${code}: ${text}`) && !known.has(text!)).map(([, , text]) => text),
    [],
  );
});
