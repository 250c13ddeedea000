// The Helm chart on a real API server. The tests continue one release, which is applied as `helm template` with pruning.
// With TEST_CHART_FLOW=helm, it is applied with `helm upgrade` instead.
import assert from "node:assert/strict";
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { parse, parseAllDocuments } from "yaml";
import { isLongRun } from "../../support/iterations.ts";
import { chartDir, Kubernetes, namespace, type Resource } from "../../support/kubernetes.ts";
import { hasNamespaces } from "../../support/network-namespaces.ts";
import { repositoryRoot } from "../../support/paths.ts";
import type { TestProcess } from "../../support/process.ts";
import { longOnly } from "../../support/requirements.ts";
import { waitFor } from "../../support/wait.ts";

const skip = !(await hasNamespaces()) && "requires root and network namespaces";
const isHelmFlow = process.env["TEST_CHART_FLOW"] === "helm";
const image = "--set=image.repository=quorate";
const required = `${image},tls.existingSecret=own`;

/** Prints each key whose put was acknowledged. */
const application = `
  const { connect, clientOptionsFromEnv, QuorateError } = await import(${JSON.stringify(new URL("../../../sdk/index.ts", import.meta.url))});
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

/** Applies the chart with these values, besides those that all tests share. */
async function apply(...values: string[]): Promise<void> {
  const flags = [required, "--set=dns.enabled=true,xds.enabled=true,networkPolicy.enabled=true"];
  flags.push(...["backup.existingClaim=backups", ...values].map((value) => `--set=${value}`));
  if (isHelmFlow) await helm("upgrade", "--install", "quorate", chartDir, ...flags);
  else await kubernetes.sync(...flags);
}

const render = async (...args: string[]): Promise<Resource[]> =>
  parseAllDocuments(await helm("template", ...args)).map((document) => document.toJS());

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
    for (const ordinal of names.keys())
      if (!(await kubernetes.probe(ordinal, "startup", "liveness", "readiness"))) return false;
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

/** Stops pods at once, as Kubernetes does. The surplus members must leave the cluster first. */
async function scaleDown(replicas: number, running: readonly number[]): Promise<void> {
  await apply(`replicas=${replicas}`);
  const stop = async (ordinal: number): Promise<TestProcess> => {
    const pod = pods.get(ordinal)!;
    await pod.kill("SIGTERM");
    // Kubernetes replaces a remaining pod without waiting for the surplus ones.
    if (ordinal < replicas) await kubernetes.startPod(ordinal);
    return pod;
  };
  const lines = (await Promise.all(running.map(stop))).flatMap(({ output }) => output.split("\n"));
  const log = lines.filter((line) => /scale-down|cli\/serve/.test(line)).join("\n");
  assert(!/failed to finish|shutdown timed out/.test(log), log);
}

async function resolveDb(): Promise<string> {
  const script = `const resolver = new dns.promises.Resolver({ timeout: 2000, tries: 2 });
    resolver.setServers(["[::1]:8600"]);
    resolver.resolve4("db.service.quorate").then(String, String).then(console.log);`;
  const child = kubernetes.launch([process.execPath, "-e", script]);
  await child.closed;
  return child.stdout.trim();
}

describe("the Helm chart", { skip }, () => {
  before(() => kubernetes.start());
  after(async () => {
    await kubernetes.close();
    rmSync(dir, { recursive: true, force: true });
  });

  test("passes the linter, and rejects values that cannot take effect", async () => {
    await helm("lint", "--strict", chartDir, required);
    const { version } = JSON.parse(readFileSync(join(repositoryRoot, "package.json"), "utf8"));
    const chart = parse(readFileSync(join(chartDir, "Chart.yaml"), "utf8"));
    assert.deepEqual([chart.version, chart.appVersion], [version, version]);
    await expectFailure(["template", chartDir], /image.repository is not set/);
    await expectFailure(["template", chartDir, image], /each rendering would have new ones/);
    for (const [values, message] of [
      ["replicaCount=3", /replicaCount/],
      ["replicas=2", /replicas/],
      ["backup.location=/data", /location/],
      ["backup.location=s3://b,backup.existingClaim=c", /both backup.location and/],
      ["backup.credentialsSecret=s3", /backup.credentialsSecret has no effect/],
      ["backup.interval=2h,backup.location=none", /backup.location is none/],
      ["tls.extraHosts={*.example.com}", /extraHosts/],
      ["extraArgs={--force-new-cluster}", /a cluster of its own/],
      ["extraEnv[0].name=ETCD_FORCE_NEW_CLUSTER", /a cluster of its own/],
      ["enabled=false", /condition: quorate.enabled/],
      ["discovery.extraArgs={--domain=a}", /set dns.enabled/],
      ["networkPolicy.clientFrom[0].ipBlock.cidr=10.0.0.0/8", /set networkPolicy.enabled/],
      ["extraArgs={--data-dir=/tmp}", /the chart sets/],
      ["restore.from=/backups", /set backup.existingClaim/],
    ] as const)
      await expectFailure(["template", chartDir, required, `--set=${values}`], message);
  });

  test("renders the alert rules and the dashboard unchanged", async () => {
    const values = "--set=monitoring.podMonitor=true,monitoring.rules=true,monitoring.dashboard=true";
    const resources = await render("a", chartDir, required, values);
    const find = (kind: string): Resource => resources.find((resource) => resource.kind === kind);
    const fileOf = (name: string): string => readFileSync(join(chartDir, "monitoring", name), "utf8");
    assert.deepEqual(find("PrometheusRule").spec, parse(fileOf("alerts.yml")));
    assert.equal(
      resources.find(({ metadata }) => metadata.name === "a-quorate-dashboard").data["quorate.json"],
      fileOf("dashboard.json"),
    );
    assert.deepEqual(find("PodMonitor").spec.selector, find("StatefulSet").spec.selector);
  });

  test("discovery pods can find and reach each other, and are scraped apart from the members", async () => {
    const values = "--set=dns.enabled=true,networkPolicy.enabled=true,monitoring.podMonitor=true";
    const resources = await render("quorate", chartDir, required, values);
    const specOf = (kind: string, name = "quorate-discovery"): Resource =>
      resources.find((resource) => resource.kind === kind && resource.metadata.name === name).spec;
    const { selector, template } = specOf("Deployment");
    const [{ args, readinessProbe }] = template.spec.containers;
    assert.equal(readinessProbe.httpGet.path, "/routable");
    const headless = specOf("Service", /--server-urls=http:..([\w-]+)/.exec(args.join())![1]);
    assert.deepEqual([headless.clusterIP, headless.selector], ["None", selector.matchLabels]);
    assert.deepEqual(specOf("NetworkPolicy").ingress[1], {
      ports: [{ port: "http" }],
      from: [{ podSelector: selector }],
    });
    assert.deepEqual(specOf("PodMonitor").selector, selector);
    assert.match(specOf("PodMonitor").podMetricsEndpoints[0].relabelings[0].replacement, /^registry\//);
  });

  test("can be a dependency several times, each with its own names and pods", async () => {
    const parent = join(dir, "parent");
    cpSync(chartDir, join(parent, "charts/quorate"), { recursive: true });
    const aliases = ["shop", "shopLocks", "unused"];
    const dependencies = aliases.map((alias) => ({
      name: "quorate",
      version: "*-0",
      alias,
      condition: `${alias}.enabled`,
    }));
    writeFileSync(
      join(parent, "Chart.yaml"),
      JSON.stringify({ apiVersion: "v2", name: "p", version: "1.0.0", dependencies }),
    );
    const common = { image: { repository: "quorate" }, tls: { existingSecret: "own" }, dns: { enabled: true } };
    const extras = {
      extraEnv: [{ name: "AWS_CA_BUNDLE", value: "/s3/ca.pem" }],
      extraVolumes: [{ name: "s3", configMap: { name: "s3" } }],
      extraVolumeMounts: [{ name: "s3", mountPath: "/s3" }],
      topologySpreadConstraints: [{ topologyKey: "rack", maxSkew: 1, whenUnsatisfiable: "DoNotSchedule" }],
      service: { type: "LoadBalancer", port: 443, loadBalancerSourceRanges: ["10.0.0.0/8"] },
    };
    const values = { shop: { ...common, ...extras }, shopLocks: common, unused: { enabled: false } };
    writeFileSync(join(parent, "values.yaml"), JSON.stringify(values));
    const resources = await render("shop-locks", parent);
    assert.equal(new Set(resources.map(({ kind, metadata }) => `${kind}/${metadata.name}`)).size, resources.length);
    const sets = resources.filter(({ kind }) => kind === "StatefulSet");
    assert.deepEqual(
      sets.map(({ metadata }) => metadata.name),
      ["shop-locks-shop", "shop-locks-shop-locks"],
    );
    assert.notDeepEqual(sets[0].spec.selector, sets[1].spec.selector);
    const { spec } = (await kubernetes.call("POST", "apps/statefulsets?dryRun=All", sets[0])).spec.template;
    assert.deepEqual(spec.topologySpreadConstraints, [
      { ...extras.topologySpreadConstraints[0], labelSelector: sets[0].spec.selector },
    ]);
    const [
      {
        env,
        volumeMounts,
        resources: { limits },
      },
    ] = spec.containers;
    assert.deepEqual(
      [env.at(-1), volumeMounts.at(-1), limits],
      [extras.extraEnv[0], extras.extraVolumeMounts[0], { memory: "1Gi" }],
    );
    const service = resources.find(({ kind, metadata }) => kind === "Service" && metadata.name === "shop-locks-shop");
    assert.equal((await kubernetes.call("POST", "core/services?dryRun=All", service)).spec.type, "LoadBalancer");
  });

  test("with cluster access, creates the CAs once and notices that they are lost", async () => {
    const upgrade = ["upgrade", "--install", "first", chartDir, `${image},fullnameOverride=first`];
    await helm(...upgrade);
    const { data } = await kubernetes.call("GET", "core/secrets/first-ca");
    await helm(...upgrade, "--set=console.enabled=true");
    await helm("uninstall", "first");
    assert.deepEqual((await kubernetes.call("GET", "core/secrets/first-ca")).data, data);
    await kubernetes.call("DELETE", "core/secrets/first-ca");
    const spec = { accessModes: ["ReadWriteOnce"], resources: { requests: { storage: "1Gi" } } };
    await kubernetes.call("POST", "core/persistentvolumeclaims", { metadata: { name: "data-first-2" }, spec });
    await expectFailure(upgrade, /failed to find the Secret first-ca/);
    await expectFailure([...upgrade, "--set=tls.existingSecret=own,replicas=1"], /may belong to a larger cluster/);
    await kubernetes.call("POST", "core/secrets", { metadata: { name: "own" }, data });
  });

  test("an upgrade that adds DNS to xDS keeps both of its ports, also with Helm 3's kind of patch", async () => {
    const install = ["upgrade", "--install", "--server-side=false", "ports", chartDir, required];
    const upgrade = (values: string) => [...install, `--set=fullnameOverride=ports,xds.enabled=true,${values}`];
    const namesOf = (ports: Resource[]) => ports.map(({ name, protocol }) => `${name}/${protocol}`).sort();
    const expectPorts = async (): Promise<void> => {
      const expected = ["dns-tcp/TCP", "dns/UDP", "xds/TCP"];
      assert.deepEqual(namesOf((await kubernetes.call("GET", "core/services/ports-discovery")).spec.ports), expected);
      const { containers } = (await kubernetes.call("GET", "apps/deployments/ports-discovery")).spec.template.spec;
      assert.deepEqual(namesOf(containers[0].ports), [...expected, "http/TCP"].sort());
      assert.equal(containers.length, 2);
    };
    for (const before of ["dns.enabled=false", "dns.enabled=true,xds.enabled=false", "dns.enabled=false"]) {
      await helm(...upgrade(before));
      await helm(...upgrade("dns.enabled=true"));
      await expectPorts();
    }
    await helm("uninstall", "ports");

    // A Service that is exposed outside the cluster has no unused ports.
    const exposed = "discovery.service.type=NodePort,dns.enabled";
    await helm(...upgrade(`${exposed}=false`));
    const { stderr } = await kubernetes.helm(...upgrade(`${exposed}=true`));
    const patch = /patch service ports-discovery --type=merge -p '(.*)'/.exec(stderr)?.[1] ?? assert.fail(stderr);
    await kubernetes.call("PATCH", "core/services/ports-discovery", JSON.parse(patch));
    await helm(...upgrade(`${exposed}=true`));
    await expectPorts();
    await helm("uninstall", "ports");
  });

  test("with cluster access, rejects a rolling update that would lose the quorum", async () => {
    const upgrade = ["upgrade", "--install", "roll", chartDir, `${required},fullnameOverride=roll`];
    await helm(...upgrade);
    const { spec } = (await kubernetes.call("GET", "apps/statefulsets/roll")).spec.template;
    spec.volumes.push({ name: "data", emptyDir: {} });
    const names = ["roll-0", "roll-1", "roll-2"];
    for (const name of names) await kubernetes.call("POST", "core/pods", { metadata: { name }, spec });
    const setReady = async (...ordinals: number[]): Promise<void> => {
      for (const [ordinal, name] of names.entries()) {
        const conditions = [{ type: "Ready", status: ordinals.includes(ordinal) ? "True" : "False" }];
        await kubernetes.call("PATCH", `core/pods/${name}/status`, { status: { conditions } });
      }
    };
    await setReady(1, 2);
    await expectFailure(upgrade, /restarting roll-2 would lose the quorum \(not ready: roll-0\)/);
    const strategy = async () => (await kubernetes.call("GET", "apps/statefulsets/roll")).spec.updateStrategy;
    const rolling = await strategy();
    await helm(...upgrade, "--set=updateStrategy=OnDelete");
    assert.deepEqual(await strategy(), { type: "OnDelete" });
    // A healthy cluster, one whose last update broke the first pod that it replaced, and one without a quorum.
    for (const ordinals of [[0, 1, 2], [0, 1], []]) {
      await setReady(...ordinals);
      await helm(...upgrade);
    }
    assert.deepEqual(await strategy(), rolling);
  });

  let ids: string[] = [];

  test("bootstraps with mutual TLS, RBAC, backups and discovery", async () => {
    await apply();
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

    const discovery = await kubernetes.startDiscovery();
    await asRoot("service", "add-persistent", "db", "--address=10.0.0.5:5432");
    await waitFor("discovery has started", () => kubernetes.probe("discovery", "startup"), 120_000, 500).catch(() =>
      assert.fail(discovery.map(({ output }) => output).join("\n\n")),
    );
    await waitFor("DNS has the instance", async () => (await resolveDb()) === "10.0.0.5");
    for (const { output } of [...pods.values(), ...discovery]) assert.doesNotMatch(output, /qr[kst]1\.|PRIVATE KEY/);
  });

  test("a pod that returns first with an empty volume does not bootstrap, and rejoins", async () => {
    await loseVolume(0);
    await Promise.all([1, 2].map((ordinal) => pods.get(ordinal)?.kill()));
    await (await kubernetes.startPod(0)).waitForOutput("bootstrapping a new one requires quorate-1, quorate-2");
    // Without any member, the discovery pod stays in its Service and responds.
    await waitFor("its list is stale", async () => !(await kubernetes.probe("discovery", "startup")), 60_000, 500);
    assert(await kubernetes.probe("discovery", "readiness", "liveness"));
    assert.equal(await resolveDb(), "10.0.0.5");
    for (const ordinal of [1, 2]) await kubernetes.startPod(ordinal);
    const [former, ...others] = ids;
    ids = await untilVoters(3);
    assert.notEqual(ids[0], former);
    assert.deepEqual(ids.slice(1), others);
    await expectAllWrites();
  });

  test("scales from 3 to 5 without restarts, and down to 1 while a surplus member is down", async () => {
    const before = await kubernetes.podSpec();
    await apply("replicas=5");
    for (const ordinal of [3, 4]) await kubernetes.startPod(ordinal);
    await untilVoters(5);
    await expectAllWrites();
    await asRoot("move-leader", ids[1]!);
    await pods.get(3)!.kill();
    // Kubernetes also stops pod 0 if the template has changed too.
    await scaleDown(1, [0, 1, 2, 4]);
    assert.deepEqual(await untilVoters(1), [ids[0]]);
    assert.deepEqual(JSON.parse(await asRoot("member", "resize")), { size: 1, voters: 1 });
    assert.deepEqual(await kubernetes.podSpec(), before);
    await expectAllWrites();
    for (const ordinal of [1, 2, 3, 4]) await loseVolume(ordinal);
    await apply();
    for (const ordinal of [1, 2]) await kubernetes.startPod(ordinal);
    ids = await untilVoters(3);
  });

  test("recreating the StatefulSet with larger volumes removes no member", async () => {
    await assert.rejects(apply("storage.size=16Gi"), /forbidden/i);
    await kubernetes.call("DELETE", "apps/statefulsets/quorate");
    await apply("storage.size=16Gi");
    assert.deepEqual(await untilVoters(3), ids);
    await kubernetes.call("DELETE", "apps/statefulsets/quorate");
    await apply();
  });

  test("a file forces a cluster from the one volume that has survived", longOnly, async () => {
    await asRoot("move-leader", ids[2]!);
    for (const ordinal of [0, 1]) await loseVolume(ordinal);
    for (const ordinal of [0, 1]) await (await kubernetes.startPod(ordinal)).waitForOutput("waiting to join");
    writeFileSync(join(kubernetes.claimDir("data-quorate-2"), "data/member/force-new-cluster"), "");
    await pods.get(2)!.kill("SIGTERM");
    await kubernetes.startPod(2);
    assert.equal((await untilVoters(3))[2], ids[2]);
    assert.match(await asRoot("get", "shop/0"), /shop\/0/);
  });

  const backups = kubernetes.claimDir("backups");
  const oldVolume = join(dir, "old-volume");
  const restore = "restore.from=/backups/last.db";

  test("restores nothing beside a volume with data, and creates no empty cluster when all are lost", async () => {
    await asRoot("snapshot", "save", join(dir, "last.db"));
    for (const ordinal of [0, 1]) await loseVolume(ordinal);
    await apply(restore);
    await kubernetes.startPod(1);
    await (await kubernetes.startPod(0)).waitForOutput("a majority of its voting members must be running");
    assert.doesNotMatch(pods.get(0)!.output, /restoring the initial snapshot/);
    // The restore begins as soon as the last data is gone. It fails, because its file is not there yet.
    await pods.get(2)!.kill();
    renameSync(kubernetes.claimDir("data-quorate-2"), oldVolume);
    await kubernetes.startPod(2);
    await pods.get(0)!.waitForOutput("failed to restore --initial-snapshot: failed to read the snapshot");

    for (const ordinal of [0, 1, 2]) await loseVolume(ordinal);
    renameSync(backups, `${backups}.away`);
    mkdirSync(backups);
    await apply();
    for (const ordinal of [0, 1, 2]) await kubernetes.startPod(ordinal);
    for (const pod of [0, 1, 2]) await pods.get(pod)!.waitForOutput("this StatefulSet has had a cluster");
    // As after the loss of the namespace.
    cpSync(`${backups}.away`, backups, { recursive: true });
    await kubernetes.call("DELETE", "core/configmaps/quorate-bootstrapped");
    await pods.get(0)!.waitForOutput("an earlier cluster has saved");
  });

  test("restores a backup, and keeps it when restore.from is removed", async () => {
    cpSync(join(dir, "last.db"), join(backups, "last.db"));
    await apply(restore);
    for (const ordinal of [0, 1, 2]) await loseVolume(ordinal);
    for (const ordinal of [0, 1, 2]) await kubernetes.startPod(ordinal);
    await pods.get(0)!.waitForOutput("waiting for the sessions of the old cluster to expire");
    await Promise.all([0, 1, 2].map((ordinal) => pods.get(ordinal)!.kill()));
    await (await kubernetes.startPod(1)).waitForOutput("waiting to join");
    // A volume of the old cluster does not start, even while the restored member is down.
    rmSync(kubernetes.claimDir("data-quorate-2"), { recursive: true });
    renameSync(oldVolume, kubernetes.claimDir("data-quorate-2"));
    await (await kubernetes.startPod(2)).waitForOutput("has replaced. Delete its claim");
    await loseVolume(2);
    await kubernetes.startPod(2);
    await apply();
    await (await kubernetes.startPod(0)).waitForOutput("waiting for the sessions of the old cluster to expire");
    // That takes 67 seconds.
    if (!isLongRun) return;
    await untilVoters(3);
    assert.match(await asRoot("get", "shop/0"), /shop\/0/);
    const { length } = shop.stdout;
    await shop.waitForOutput(() => shop.stdout.length > length);
    await waitFor("discovery is current", () => kubernetes.probe("discovery", "startup"), 120_000, 500);
  });
});
