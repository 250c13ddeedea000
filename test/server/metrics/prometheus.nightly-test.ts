// A real Prometheus scrapes three member processes, and evaluates the shipped alert rules and dashboard queries.
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { Agent, get } from "node:https";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import { launch } from "../../support/process.ts";
import { quorateTarget } from "../../support/server-under-test.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { mustRunCli } from "../pki/managed-cluster.ts";
import { type Authority, TestPki } from "../transport/support/certificates.ts";
import { dashboard, findProgram, rules } from "./deployed.ts";
import { clientOptions } from "./fixture.ts";

interface Alert {
  readonly labels: { readonly [name: string]: string };
  readonly annotations: { readonly summary: string };
}

const availabilityAlerts = ["QuorateMetricsAbsent", "QuorateMemberDown", "QuorateNoQuorum", "QuoratePeerUnreachable"];

/** Replaces Grafana's variables. */
const expand = (query: string): string =>
  query.replaceAll("$job", "quorate").replaceAll("$instance", ".*").replaceAll("$__rate_interval", "5m");
const selectorsOf = (query: string): string[] => query.match(/\w+\{[^}]*\}/g) ?? [];

/** Keeps a connection to the TLS metrics port of the member that wrote `log`, with a certificate that expires in a day. */
async function connectWithExpiringCertificate(log: string, authority: Authority): Promise<Disposable> {
  const validity = { validFromMs: Date.now() - 100 * 86_400_000, validUntilMs: Date.now() + 86_400_000 };
  const { certPem: cert, keyPem: key } = authority.issue({ commonName: "app", ...validity });
  const url = /"metrics-urls":\["(https:[^"]+:[1-9]\d*)"/.exec(log)![1];
  const agent = new Agent({ cert, key, rejectUnauthorized: false, keepAlive: true });
  // Each request renews the connection, or replaces one that the member has closed.
  const request = () => get(`${url}/health`, { agent }, (response) => response.resume());
  await once(request(), "response");
  const timer = setInterval(() => request().on("error", () => undefined), 1000);
  return {
    [Symbol.dispose]() {
      clearInterval(timer);
      agent.destroy();
    },
  };
}

test("Prometheus finds every series of the rules and the dashboard, and alerts when members die", async (t) => {
  const dir = tempDir(t);
  const program = await findProgram("prometheus");
  using pki = new TestPki();
  const authority = pki.authority("CA");
  const { certFile, keyFile } = authority.issue({ commonName: "member" });
  const args = [
    // The TLS listener only gives the members certificates whose expiry they export.
    ...["--listen-metrics-urls=https://127.0.0.1:0", `--trusted-ca-file=${authority.certFile}`],
    ...[`--cert-file=${certFile}`, `--key-file=${keyFile}`, `--backup-location=${join(dir, "backups")}`],
  ];
  const members = await quorateTarget().startCluster(3, { args });
  await using _members = {
    [Symbol.asyncDispose]: async () => void (await Promise.all(members.map((member) => member.dispose()))),
  };
  const instances = members.map(({ endpoint }) => new URL(endpoint).host);

  // The waiting periods are dropped here. alerts.nightly-test.ts covers them.
  const immediate = rules.map(({ for: _, ...rule }) => rule);
  writeFileSync(join(dir, "rules.yml"), JSON.stringify({ groups: [{ name: "quorate", rules: immediate }] }));
  const config = {
    global: { scrape_interval: "1s", evaluation_interval: "1s" },
    rule_files: ["rules.yml"],
    scrape_configs: [{ job_name: "quorate", static_configs: [{ targets: instances }] }],
  };
  writeFileSync(join(dir, "prometheus.yml"), JSON.stringify(config));
  const address = `127.0.0.1:${(await freePorts(1))[0]}`;
  await using prometheus = launch(program, [
    `--config.file=${join(dir, "prometheus.yml")}`,
    `--storage.tsdb.path=${join(dir, "tsdb")}`,
    `--web.listen-address=${address}`,
  ]);
  await prometheus.waitForOutput("Server is ready to receive web requests");
  const api = async <Data>(path: string, query: { [name: string]: string } = {}): Promise<Data> => {
    const response = await fetch(`http://${address}/api/v1/${path}?${new URLSearchParams(query)}`);
    const body = (await response.json()) as { data: Data; error?: string };
    assert(response.ok, `${JSON.stringify(query)}: ${body.error}`);
    return body.data;
  };
  const hasValue = async (query: string): Promise<boolean> => {
    const { result } = await api<{ result: { value: [number, string] }[] }>("query", { query });
    return result.some(({ value }) => Number.isFinite(Number(value[1])));
  };
  const firing = async (): Promise<string[]> =>
    (await api<{ alerts: Alert[] }>("alerts")).alerts
      .filter(({ labels }) => availabilityAlerts.includes(labels["alertname"]!))
      .map(({ annotations }) => annotations.summary)
      .sort();
  const expectAlerts = async (expected: string[]): Promise<void> => {
    const matches = async () => String(await firing()) === String(expected.sort());
    await waitFor("the alerts match", matches, 90_000, 250).catch(async () =>
      assert.deepEqual(await firing(), expected),
    );
  };

  await using client = await connect({ endpoints: members[2]!.endpoint, ...clientOptions });
  const endpoints = `--endpoints=${members[2]!.endpoint}`;
  await mustRunCli("quota", "set", "a/", "--max-bytes=1MiB", "--max-keys=9", endpoints);
  const ids = new Map((await client.cluster.list()).members.map(({ id, name }) => [name, id]));
  // An alarm has a series only once it has been raised.
  for (const alarm of ["NOSPACE", "CORRUPT"]) {
    const send = (action: string) =>
      fetch(`${members[2]!.endpoint}/v3/maintenance/alarm`, {
        method: "POST",
        body: JSON.stringify({ action, alarm, memberID: `${ids.get("m1")}` }),
      });
    await send("ACTIVATE");
    await fetch(`${members[2]!.endpoint}/metrics`).then((response) => response.text());
    await send("DEACTIVATE");
  }

  using _expiring = await connectWithExpiringCertificate(members[2]!.log, authority);

  await t.test("every selector and every panel has data", async () => {
    const panels = dashboard.panels.flatMap(({ targets = [] }) => targets.map(({ expr }) => expand(expr)));
    const variables = dashboard.templating.list.flatMap(
      ({ query }) => /^label_values\((.*), \w+\)$/.exec(query)?.[1] ?? [],
    );
    // This cluster has its own PKI, so it renews no certificate. pki/applications.nightly-test.ts covers that rule's series.
    const applicable = rules.filter(({ alert }) => alert !== "QuorateOriginalCertificateExpiring");
    const selectors = [...applicable.map(({ expr }) => expr), ...panels].flatMap(selectorsOf);
    let empty = [...new Set([...selectors, ...variables.map(expand), ...panels])];
    const isComplete = async (): Promise<boolean> => {
      // Rates need traffic, including an error.
      await client.kv.put("a/key", "value");
      await assert.rejects(client.lease.revoke(1n));
      const found = await Promise.all(empty.map(hasValue));
      empty = empty.filter((_, index) => !found[index]);
      return empty.length === 0;
    };
    await waitFor("a member is scraped", () => hasValue("up == 1"), 90_000, 250);
    await waitFor("all queries have data", isComplete, 60_000, 1000).catch((error: unknown) => {
      assert.deepEqual(empty, [], `${error}: ${empty.join("\n")}`);
    });
  });

  await t.test("a healthy cluster raises no availability alert", () => expectAlerts([]));

  const unreachable = (from: number, name: string) =>
    `${instances[from]} cannot connect to member ${ids.get(name)!.toString(16)}.`;
  const down = (index: number) => `${instances[index]} of quorate cannot be scraped.`;
  await t.test("a dead member is reported by Prometheus and by both survivors", async () => {
    await members[0]!.kill();
    await expectAlerts([down(0), unreachable(1, "m1"), unreachable(2, "m1")]);
    const failing = `rate(etcd_network_peer_sent_failures_total{To="${ids.get("m1")!.toString(16)}"}[5m]) > 0`;
    await waitFor("both count send failures", () => hasValue(`count(${failing}) == 2`), 60_000, 250);
  });

  await t.test("a second dead member is reported as a lost quorum", async () => {
    await members[1]!.kill();
    const noQuorum = "No member of quorate has a leader. Writes and linearizable reads fail.";
    await expectAlerts([down(0), down(1), unreachable(2, "m1"), unreachable(2, "m2"), noQuorum]);
  });

  const { groups } = await api<{ groups: { rules: { lastError?: string }[] }[] }>("rules");
  assert.deepEqual(
    groups.flatMap((group) => group.rules.flatMap(({ lastError }) => lastError || [])),
    [],
  );
});
