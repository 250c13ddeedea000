// Checks that our lists omit nothing from an inventory of etcd's flags and metrics.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { descriptions, proxyDescriptions } from "../../../server/lib/metrics/metric-descriptions.ts";
import { PrometheusMetrics } from "../../../server/lib/metrics/prometheus-metrics.ts";
import { externalPath, withExternalData } from "../../support/external-data.ts";
import { etcdFlags } from "../../tools/cli/serve/etcd-flags.ts";
import { missingMetrics } from "./surface-metrics.ts";

const inventory = (): string => readFileSync(externalPath("spec/etcd-surface.md"), "utf8");
const captures = (text: string, pattern: RegExp): string[] => [...text.matchAll(pattern)].map(([, first]) => first!);

test("the list of etcd's flags matches the inventory", withExternalData, () => {
  assert.deepEqual(etcdFlags.toSorted(), captures(inventory(), /^\| `--([a-z0-9-]+)` \|/gm).toSorted());
});

test("every metric in the inventory is exported or listed as missing", withExternalData, async (t) => {
  const metrics = new PrometheusMetrics({ described: { ...descriptions, ...proxyDescriptions } });
  t.after(() => metrics.close());
  const exported = new Set(captures(await metrics.scrape(), /^# TYPE (\S+) /gm));
  const section = inventory().slice(inventory().indexOf("## 8. "), inventory().indexOf("## 9. "));
  const wanted = captures(section, /^\|([^|]*)\|/gm).flatMap((column) => captures(column, /`([a-z0-9_]+)`/g));
  assert.deepEqual(
    wanted.filter((name) => !exported.has(name) && !missingMetrics.has(name)),
    [],
  );
});
