// Metrics with etcd's names have the types, labels and buckets of a running etcd.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { descriptions, proxyDescriptions } from "../../../server/lib/metrics/metric-descriptions.ts";
import { hasEtcdSeries } from "../../support/requirements.ts";
import { etcdTarget } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { scrape } from "./samples.ts";

const skip = !hasEtcdSeries("3.7") && "requires etcd 3.7";

test("metrics with etcd's names match etcd 3.7", { skip }, async (t) => {
  const etcd = etcdTarget();
  const members = await etcd.startCluster(2, { args: ["--metrics=extensive"] });
  t.after(() => Promise.all(members.map((member) => member.dispose())));
  const { endpoint } = members[0]!;
  // etcd exports a labelled metric only after its first event.
  await using client = await connect(endpoint);
  await client.kv.put("a", "1");
  await client.kv.get("a");
  await fetch(`${endpoint}/v3/maintenance/alarm`, { method: "POST", body: '{"action":"ACTIVATE","alarm":"NOSPACE"}' });
  const url = `${endpoint}/metrics`;
  const has = async (metric: string) => (await scrape(url)).some(({ name }) => name === metric);
  await waitFor("etcd has probed its peer", () => has("etcd_network_peer_round_trip_time_seconds_count"), 60_000, 200);
  await members[1]!.kill();
  await waitFor("etcd has noticed the failure", () => has("etcd_network_peer_sent_failures_total"), 60_000, 200);

  const page = await (await fetch(url)).text();
  const samples = await scrape(url);
  const differences: string[] = [];
  for (const [name, { kind, labels = [], buckets = [] }] of Object.entries({ ...descriptions, ...proxyDescriptions })) {
    if (name.startsWith("quorate_")) continue;
    const series = samples.filter((sample) => sample.name === (kind === "histogram" ? `${name}_bucket` : name));
    const { le: _, ...theirLabels } = series[0]?.labels ?? {};
    const bounds = new Set(series.map((sample) => Number(sample.labels["le"])).filter(Number.isFinite));
    const theirs = [
      new RegExp(`^# TYPE ${name} (\\w+)`, "m").exec(page)?.[1],
      Object.keys(theirLabels).sort(),
      [...bounds],
    ];
    const ours = [kind, labels.toSorted(), buckets];
    if (JSON.stringify(theirs) !== JSON.stringify(ours)) differences.push(`${name} ${JSON.stringify(theirs)}`);
  }
  // A total that only grows is a counter here. Queries work the same on both.
  assert.deepEqual(differences, ['etcd_disk_wal_write_bytes_total ["gauge",[],[]]']);
});
