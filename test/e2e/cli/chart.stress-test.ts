// The Helm chart, installed through a real API server. The tests continue one release.
import assert from "node:assert/strict";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { parse, parseAllDocuments } from "yaml";
import { isLongRun } from "../../support/iterations.ts";
import { chartDir, Kubernetes, namespace, type Resource } from "../../support/kubernetes.ts";
import { hasNamespaces } from "../../support/network-namespaces.ts";
import { repositoryRoot } from "../../support/paths.ts";
import type { TestProcess } from "../../support/process.ts";
import { waitFor } from "../../support/wait.ts";

const skip = !(await hasNamespaces()) && "requires root and network namespaces";
const image = "--set=image.repository=quorate";

/** Prints each key whose put was acknowledged. */
const application = `
  const { connect, clientOptionsFromEnv, QuorateError } = await import(${JSON.stringify(new URL("../../../sdk/index.js", import.meta.url))});
  const client = await connect(clientOptionsFromEnv());
  for (let count = 0; ; count++) {
    await client.kv.put("shop/" + count, "").then(
      () => console.log("shop/" + count),
      (error) => { if (!(error instanceof QuorateError)) throw error; },
    );
    await new Promise((resolve) => setTimeout(resolve, 50));
  }`;

const dir = mkdtempSync(join(tmpdir(), "quorate-test-"));
const kubernetes = new Kubernetes(dir);
const { pods } = kubernetes;
let shop: TestProcess;

async function helm(...args: string[]): Promise<string> {
  const { status, stdout, stderr } = await kubernetes.helm(...args);
  assert.equal(status, 0, stderr);
  // The API server warns about unknown fields, and about violations of the restricted Pod Security Standard.
  assert.doesNotMatch(stderr, /warning/i);
  return stdout;
}
const upgrade = (...values: string[]): string[] => ["upgrade", "quorate", chartDir, "--reuse-values", ...values];

async function expectFailure(args: string[], message: RegExp): Promise<void> {
  const { status, stderr } = await kubernetes.helm(...args);
  assert.notEqual(status, 0);
  assert.match(stderr, message);
}

async function asRoot(...args: string[]): Promise<string> {
  const command = await kubernetes.exec(0, "quorate", "--dial-timeout=20s", "--command-timeout=30s", ...args);
  assert.equal(command.child.exitCode, 0, command.output);
  return command.stdout;
}

/** Waits until exactly the first `count` pods are ready voters, and returns their IDs. */
async function untilVoters(count: number): Promise<string[]> {
  const names = Array.from({ length: count }, (_, ordinal) => `quorate-${ordinal}`);
  let rows: string[][] = [];
  const isSettled = async (): Promise<boolean> => {
    for (const ordinal of names.keys()) assert(pods.get(ordinal)?.isRunning, `pod ${ordinal} has exited`);
    for (const ordinal of names.keys()) {
      for (const kind of ["startup", "liveness", "readiness"] as const)
        if (!(await kubernetes.probe(ordinal, kind))) return false;
    }
    const lines = (await asRoot("member", "list")).trim().split("\n");
    rows = lines.map((line) => line.split(", ")).sort((a, b) => (a[2]! < b[2]! ? -1 : 1));
    return rows.map((row) => `${row[2]} ${row[5]}`).join() === names.map((name) => `${name} false`).join();
  };
  await waitFor(`${count} pods are voters`, isSettled, 120_000, 500).catch((error: Error) => {
    throw new Error([error.message, ...[...pods.values()].map(({ output }) => output)].join("\n\n"));
  });
  return rows.map(([id]) => id!);
}

/** Waits for a further write of the application, and checks that the cluster has every acknowledged one. */
async function expectAllWrites(): Promise<void> {
  const { length } = shop.stdout;
  await shop.waitForOutput(() => shop.stdout.length > length + 20);
  const acknowledged = shop.stdout.split("\n").slice(0, -1);
  const keys = new Set((await asRoot("get", "shop/", "--prefix", "--keys-only")).split("\n"));
  assert.deepEqual(
    acknowledged.filter((key) => !keys.has(key)),
    [],
  );
}

async function loseVolume(ordinal: number): Promise<void> {
  await pods.get(ordinal)?.kill();
  await kubernetes.deleteClaim(`data-quorate-${ordinal}`);
}

const replicas = async (): Promise<number> => (await kubernetes.call("GET", "apps/statefulsets/quorate")).spec.replicas;

describe("the Helm chart", { skip }, () => {
  before(() => kubernetes.start());
  after(async () => {
    await kubernetes.close();
    rmSync(dir, { recursive: true, force: true });
  });

  test("passes the linter, and rejects values that cannot take effect", async () => {
    await helm("lint", "--strict", chartDir, image);
    assert.match(await helm("template", chartDir, image, "--set=xds.enabled=true"), /--registry-xds-addr=/);
    const { version } = JSON.parse(readFileSync(join(repositoryRoot, "package.json"), "utf8"));
    const chart = parse(readFileSync(join(chartDir, "Chart.yaml"), "utf8"));
    assert.deepEqual([chart.version, chart.appVersion], [version, version]);
    await expectFailure(["template", chartDir], /image.repository is not set/);
    for (const [values, message] of [
      ["replicaCount=3", /replicaCount/],
      ["replicas=2", /replicas/],
      ["backup.location=/data", /location/],
      ["backup.location=s3://b,backup.existingClaim=c", /both backup.location and/],
      ["backup.credentialsSecret=s3", /backup.credentialsSecret has no effect/],
      ["backup.interval=2h", /no location/],
      ["tls.extraHosts={*.example.com}", /extraHosts/],
      ["extraArgs={--force-new-cluster}", /a cluster of its own/],
      ["extraArgs={--data-dir=/tmp}", /the chart sets/],
      ["restore.from=/backups", /set backup.existingClaim/],
    ] as const)
      await expectFailure(["template", chartDir, image, `--set=${values}`], message);
  });

  test("renders the alert rules and the dashboard unchanged", async () => {
    const values = "--set=monitoring.podMonitor=true,monitoring.rules=true,monitoring.dashboard=true";
    const resources = parseAllDocuments(await helm("template", "a", chartDir, image, values)).map((each) =>
      each.toJS(),
    );
    const find = (kind: string): Resource => resources.find((resource) => resource.kind === kind);
    const fileOf = (name: string): string => readFileSync(join(chartDir, "monitoring", name), "utf8");
    assert.deepEqual(find("PrometheusRule").spec, parse(fileOf("alerts.yml")));
    assert.equal(
      resources.find(({ metadata }) => metadata.name === "a-quorate-dashboard").data["quorate.json"],
      fileOf("dashboard.json"),
    );
    assert.deepEqual(find("PodMonitor").spec.selector, find("StatefulSet").spec.selector);
  });

  let ids: string[] = [];

  test("bootstraps with mutual TLS, RBAC and backups", async () => {
    await helm("install", "quorate", chartDir, image, "--set=backup.existingClaim=backups");
    for (const ordinal of [0, 1, 2]) await kubernetes.startPod(ordinal);
    ids = await untilVoters(3);
    const context = await asRoot("app", "create", "shop", "--keys", "shop", "--output", "-");
    const env = { QUORATECTL_CONTEXT: join(dir, "shop.json") };
    writeFileSync(env.QUORATECTL_CONTEXT, context, { mode: 0o600 });
    shop = kubernetes.launch([process.execPath, "--input-type=module", "-e", application], env);
    await expectAllWrites();

    // The name of the Service is in the certificates, and a client needs one of its own.
    const service = `https://quorate.${namespace}.svc:2379`;
    writeFileSync(join(dir, "service.json"), JSON.stringify({ ...JSON.parse(context), endpoints: [service] }));
    const flags = [`--context=${dir}/service.json`, "--dial-timeout=20s", "--command-timeout=30s"];
    await kubernetes.launch(["quorate", ...flags, "get", "other"]).waitForOutput("permission denied");
    assert.notEqual((await kubernetes.launch(["curl", "-sk", "--noproxy", "*", `${service}/version`]).closed)[0], 0);
    const hasBackup = (): boolean => readdirSync(kubernetes.claimDir("backups")).some((name) => name.endsWith(".db"));
    await waitFor("a backup exists", hasBackup, 120_000, 200);
    for (const pod of pods.values()) assert.doesNotMatch(pod.output, /qr[kst]1\.|PRIVATE KEY/);
  });

  test("a pod that returns first with an empty volume does not bootstrap, and rejoins", async () => {
    await loseVolume(0);
    await Promise.all([1, 2].map((ordinal) => pods.get(ordinal)?.kill()));
    await (await kubernetes.startPod(0)).waitForOutput("bootstrapping a new one requires quorate-1, quorate-2");
    for (const ordinal of [1, 2]) await kubernetes.startPod(ordinal);
    const [former, ...others] = ids;
    ids = await untilVoters(3);
    assert.notEqual(ids[0], former);
    assert.deepEqual(ids.slice(1), others);
    await expectAllWrites();
  });

  test("scales from 3 to 5 to 3, with the same pods and CAs", async () => {
    const unchanged = async () => [
      await kubernetes.podSpec(),
      (await kubernetes.call("GET", "core/secrets/quorate-ca")).data,
    ];
    const before = await unchanged();
    await helm(...upgrade("--set=replicas=5"));
    assert.equal(await replicas(), 5);
    for (const ordinal of [3, 4]) await kubernetes.startPod(ordinal);
    await untilVoters(5);
    await expectAllWrites();
    const { data } = await kubernetes.call("GET", "core/configmaps/quorate-members");
    assert.equal(data.QUORATE_INITIAL_CLUSTER.split(",").length, 5);

    await expectFailure(upgrade("--set=replicas=3,dns.enabled=true"), /change only replicas/);
    const [notes, job] = await Promise.all([
      helm(...upgrade("--set=replicas=3")),
      kubernetes.runJob("quorate-scale-down"),
    ]);
    assert(job.isComplete, job.output);
    assert.match(notes, /delete pvc data-quorate-3 data-quorate-4$/m);
    assert.equal(await replicas(), 3);
    for (const ordinal of [3, 4]) await loseVolume(ordinal);
    assert.deepEqual(await untilVoters(3), ids);
    assert.deepEqual(JSON.parse(await asRoot("member", "resize")), { size: 3, voters: 3 });
    assert.deepEqual(await unchanged(), before);
    await expectAllWrites();
  });

  test("a rollback removes a member that has joined since, even if it is down", async () => {
    await helm(...upgrade("--set=replicas=5"));
    await kubernetes.startPod(3);
    await untilVoters(4);
    await loseVolume(3);
    const [, job] = await Promise.all([helm("rollback", "quorate", "1"), kubernetes.runJob("quorate-scale-down")]);
    assert(job.isComplete, job.output);
    assert.deepEqual(await untilVoters(3), ids);
  });

  test("does not replace the CAs, or restore beside the old members", async () => {
    const secret = await kubernetes.call("GET", "core/secrets/quorate-ca");
    await assert.rejects(
      kubernetes.call("PATCH", "core/secrets/quorate-ca", { data: { "peer-ca.pem": "" } }),
      /immutable/,
    );
    await kubernetes.call("DELETE", "core/secrets/quorate-ca");
    await expectFailure(upgrade(), /failed to find the Secret quorate-ca/);
    await kubernetes.call("POST", "core/secrets", { metadata: { name: "own" }, data: secret.data });
    await expectFailure(upgrade("--set=tls.existingSecret=own,restore.from=/backups"), /has running members/);
  });

  test("does not scale down while the cluster is unreachable", { skip: !isLongRun && "runs with --long" }, async () => {
    await helm(...upgrade("--set=tls.existingSecret=own"));
    using _ = kubernetes.withoutHosts();
    await Promise.all([expectFailure(upgrade("--set=replicas=1"), /failed/), kubernetes.runJob("quorate-scale-down")]);
    assert.equal(await replicas(), 3);
  });

  test("restores a backup into the first volume", async () => {
    await asRoot("snapshot", "save", join(kubernetes.claimDir("backups"), "last.db"));
    await helm("uninstall", "quorate");
    for (const ordinal of [0, 1]) await loseVolume(ordinal);
    const install = ["install", "quorate", chartDir, image];
    await expectFailure([...install, "--set=tls.existingSecret=own,replicas=1"], /may belong to a larger cluster/);
    await expectFailure(install, /failed to find the Secret/);
    const values = "--set=tls.existingSecret=own,backup.existingClaim=backups,restore.from=/backups/last.db";
    await expectFailure([...install, values], /data-quorate-2 would start the old cluster/);
    await loseVolume(2);

    await helm(...install, values);
    assert.equal(await replicas(), 0);
    await expectFailure(upgrade("--set=restore.from="), /the restore has not succeeded/);
    const job = await kubernetes.runJob("quorate-restore");
    assert(job.isComplete, job.output);
    await helm(...upgrade("--set=restore.from="));
    const rollback = expectFailure(["rollback", "quorate", "1"], /failed/);
    assert.match((await kubernetes.runJob("quorate-scale-down")).output, /this revision replaces the cluster/);
    await rollback;
    assert.equal(await replicas(), 3);
    const claim = await kubernetes.call("GET", "core/persistentvolumeclaims/data-quorate-0");
    assert.equal(claim.metadata.deletionTimestamp, undefined);
    await (await kubernetes.startPod(1)).waitForOutput("waiting to join the cluster");
    await (await kubernetes.startPod(0)).waitForOutput("waiting for the sessions of the old cluster to expire");
    // That takes 67 seconds.
    if (!isLongRun) return;
    await kubernetes.startPod(2);
    await untilVoters(3);
    assert.match(await asRoot("get", "shop/0"), /shop\/0/);
    const { length } = shop.stdout;
    await shop.waitForOutput(() => shop.stdout.length > length);
  });
});
