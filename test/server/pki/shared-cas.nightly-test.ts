// Members that are given the same CAs (--shared-ca-dir).

import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { copyFileSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { backupNameOf } from "../../../server/backup/location.ts";
import { PkiDir } from "../../../server/pki/pki-dir.ts";
import { caDirOf, caFileOf, caKeyFileOf, type caNames } from "../../../server/pki/pki-paths.ts";
import { extendAuthority } from "../../../server/pki/x509.ts";
import { startMember } from "../../../server/server.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { formatProblems } from "../../../tools/cli/serve/setting.ts";
import { mustRun } from "../../support/process.ts";
import { requires } from "../../support/requirements.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { asRoot, issueFlags, ManagedCluster, mustRunCli, type Node, presented, untilVoter } from "./managed-cluster.ts";

async function createCas(cluster: ManagedCluster, name = "shared"): Promise<string> {
  await mustRunCli("cert", "create-ca", join(cluster.dir, name));
  return join(cluster.dir, name);
}

/** Three members with the same flags, as in the chart. */
async function bootstrap(cluster: ManagedCluster, shared: string): Promise<[Node, Node, Node]> {
  const defined = [await cluster.define(), await cluster.define(), await cluster.define()];
  const flags = [
    ...[`--shared-ca-dir=${shared}`, "--rejoin-file=none", "--heartbeat-interval=50", "--election-timeout=500"],
    "--max-session-ttl=0",
    `--initial-cluster=${defined.map(({ peerUrl }) => `${new URL(peerUrl).host}=${peerUrl}`)}`,
    `--join=${defined.map(({ peerUrl }) => peerUrl)}`,
  ];
  const nodes = defined.map((node) => Object.assign(node, { flags: [...node.flags, ...flags] }));
  return (await Promise.all(nodes.map((node) => cluster.start(node)))) as [Node, Node, Node];
}

test("members enable RBAC once, survive a rotation, and then admit a wiped member", async () => {
  await using cluster = new ManagedCluster();
  const [shared, next] = [await createCas(cluster), await createCas(cluster, "next")];
  const nodes = await bootstrap(cluster, shared);
  const [a, b] = nodes;
  const stranger = [`--endpoints=${b.clientUrl}`, ...(await issueFlags(a, "stranger", join(cluster.dir, "stranger")))];
  assert.match((await runInProcess([...stranger, "put", "a", "1"])).stderr, /permission denied|not found/);
  await asRoot(a, "put", "a", "1");
  await asRoot(a, "auth", "disable");

  const own = await runInProcess([`--pki-dir=${a.pki.path}`, "cert", "rotate-ca", "trust", next]);
  assert.match(own.stderr, /copies them from .*shared at each start/);
  for (const step of ["trust", "sign", "finish"]) {
    const { status, stderr } = await runInProcess([`--pki-dir=${shared}`, "cert", "rotate-ca", step, next]);
    assert.deepEqual([status, stderr], [0, ""]);
    for (const node of nodes) {
      await cluster.stop(node);
      await cluster.start(node);
    }
  }
  assert.deepEqual(a.pki.readCaFiles(), new PkiDir(next).readCaFiles());
  assert.equal(a.member!.replica.machine.auth.isEnabled, false);

  await cluster.stop(a);
  for (const dir of [a.dataDir, a.pki.path]) rmSync(dir, { recursive: true });
  await untilVoter(await cluster.start(a));
  assert.equal(await asRoot(a, "get", "a"), "a\n1\n");
  assert.doesNotMatch(cluster.log.join(), /qrs1\./);
});

test("a cluster from `init` admits no member without a token, even one with its CAs", async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const node = await cluster.define(`--shared-ca-dir=${founder.pki.path}`, `--join=${founder.peerUrl}`);
  await assert.rejects(cluster.start(node), /the leader must run with --shared-ca-dir too/);
});

test("a member admits no other while it trusts two CAs", async () => {
  await using cluster = new ManagedCluster();
  const shared = await createCas(cluster);
  await mustRunCli(`--pki-dir=${shared}`, "cert", "rotate-ca", "trust", await createCas(cluster, "next"));
  const first = await cluster.start(await cluster.define(`--shared-ca-dir=${shared}`));
  const node = await cluster.define(`--shared-ca-dir=${shared}`, `--join=${first.peerUrl}`);
  await assert.rejects(cluster.start(node), /the CAs are being replaced/);
});

test("a single member that has lost its data does not create an empty cluster", async () => {
  await using cluster = new ManagedCluster();
  const node = await cluster.start(await cluster.define(`--shared-ca-dir=${await createCas(cluster)}`));
  await cluster.stop(node);
  rmSync(node.dataDir, { recursive: true });
  await assert.rejects(cluster.start(node), /has no data, .* to create an empty cluster, delete/);
});

/** Writes a file that is named like a scheduled backup, and returns its path. */
function writeBackup(dir: string, identity: bigint, createdAtMs: number, revision = 1): string {
  const path = join(dir, backupNameOf({ clusterId: 1n, identity, createdAtMs, revision }));
  mkdirSync(dir, { recursive: true });
  writeFileSync(path, "");
  return path;
}

/** Starts a member with `--initial-snapshot`, which is expected to fail. */
async function restore(cluster: ManagedCluster, node: Node, snapshot: string): Promise<void> {
  const flags = [...node.flags, `--initial-snapshot=${snapshot}`, "--initial-cluster-state=existing"];
  const resolved = await resolveConfig(flags, {});
  assert(resolved.kind === "config");
  const onFailed = (error: unknown) => assert.fail(String(error));
  await (await startMember(resolved.config.member, { logger: cluster.logger, onFailed })).close();
}

test("backups of an earlier cluster prevent an empty one, and those of a later cluster a restore", async () => {
  await using cluster = new ManagedCluster();
  const backups = join(cluster.dir, "backups");
  const first = writeBackup(backups, 1n, 1000);
  const node = await cluster.define(`--shared-ca-dir=${await createCas(cluster)}`, `--backup-location=${backups}`);
  await assert.rejects(cluster.start(node), /an earlier cluster has saved/);

  writeBackup(backups, 2n, 2000);
  const flags = [...node.flags, `--initial-snapshot=${first}`];
  assert.equal((await resolveConfig(flags, {})).kind, "problems", "it requires --initial-cluster-state=existing");
  await assert.rejects(restore(cluster, node, first), /a later cluster has saved/);
});

test("a manual snapshot is restored only if nothing has superseded it", async () => {
  await using cluster = new ManagedCluster();
  const shared = `--shared-ca-dir=${await createCas(cluster)}`;
  const [snapshot, backups] = [join(cluster.dir, "last.db"), join(cluster.dir, "backups")];
  await asRoot(await cluster.start(await cluster.define(shared)), "snapshot", "save", snapshot);
  const node = await cluster.define(shared, `--backup-location=${backups}`, `--wal-dir=${cluster.dir}/wal`);
  writeBackup(backups, 1n, 1000, 1_000_000);
  await assert.rejects(restore(cluster, node, snapshot), /it is older than every backup/);
  rmSync(backups, { recursive: true });
  await assert.rejects(restore(cluster, node, snapshot), /the snapshot was taken from is still running/);
});

test("a forgotten file does not force a cluster beside a running member", async () => {
  await using cluster = new ManagedCluster();
  const [a] = await bootstrap(cluster, await createCas(cluster));
  const file = join(a.dataDir, "member/force-new-cluster");
  writeFileSync(file, "");
  await cluster.stop(a);
  await cluster.start(a);
  assert.equal(a.member!.replica.machine.members.list().length, 3);
  assert(!existsSync(file));
});

test("a volume of a replaced cluster does not start beside the new one, even if a file has forced it", async () => {
  await using cluster = new ManagedCluster();
  const shared = await createCas(cluster);
  const nodes = await bootstrap(cluster, shared);
  const [a, b] = nodes;
  await asRoot(b, "put", "a", "1");
  await Promise.all(nodes.map((node) => cluster.stop(node)));
  for (const dir of [a.dataDir, a.pki.path]) rmSync(dir, { recursive: true });
  const alone = a.flags.filter((flag) => !/^--(initial-cluster|join)=/.test(flag));
  await cluster.start(Object.assign(a, { flags: alone }));
  const file = join(b.dataDir, "member/force-new-cluster");
  writeFileSync(file, "");
  await assert.rejects(cluster.start(b), /belongs to another cluster/);
  await cluster.stop(a);
  assert.equal(await asRoot(await cluster.start(b), "get", "a"), "a\n1\n");
  assert(!existsSync(file));
});

test("a restored member looks for another cluster before it replaces the record on Kubernetes", async () => {
  await using cluster = new ManagedCluster();
  const shared = `--shared-ca-dir=${await createCas(cluster)}`;
  const [old, node] = [await cluster.start(await cluster.define(shared)), await cluster.define(shared)];
  const snapshot = join(cluster.dir, "last.db");
  await asRoot(old, "snapshot", "save", snapshot);
  const member = [`--data-dir=${node.dataDir}`, "--name=new", `--initial-advertise-peer-urls=${node.peerUrl}`];
  await mustRunCli("snapshot", "restore", snapshot, ...member, "--skip-old-cluster-check");
  const flags = [...node.flags, "--name=new", `--initial-cluster=new=${node.peerUrl},old=${old.peerUrl}`];
  const resolved = await resolveConfig(flags, {});
  assert(resolved.kind === "config");
  // There is no API server, so an attempt to replace the record would fail with another error.
  const config = { ...resolved.config.member, statefulSet: "set" };
  const starting = startMember(config, { logger: cluster.logger, onFailed: assert.ifError });
  await assert.rejects(starting, /belongs to another cluster/);
});

test("a member keeps CAs of its own, and rejects unsafe shared ones", async () => {
  await using cluster = new ManagedCluster();
  const shared = await createCas(cluster);
  const node = await cluster.define(`--shared-ca-dir=${shared}`);
  await node.pki.createAuthorities(Date.now());
  const own = node.pki.readCaFiles();
  await assert.rejects(cluster.start(node), /it has other CAs than/);
  assert.deepEqual(node.pki.readCaFiles(), own);

  rmSync(node.pki.path, { recursive: true });
  for (const fileOf of [caFileOf, caKeyFileOf]) copyFileSync(fileOf(shared, "peer"), fileOf(shared, "client"));
  await assert.rejects(cluster.start(node), /must differ/);
  rmSync(caKeyFileOf(shared, "peer"));
  await assert.rejects(cluster.start(node), /does not contain the CA keys/);
});

test(
  "CAs from another tool keep their key identifiers, and certificates name the hosts in --tls-san",
  requires("openssl"),
  async () => {
    await using cluster = new ManagedCluster();
    const shared = join(cluster.dir, "shared");
    mkdirSync(caDirOf(shared), { recursive: true });
    const create = (ca: (typeof caNames)[number], curve: string) =>
      mustRun("openssl", [
        ...["req", "-x509", "-newkey", "ec", "-pkeyopt", `ec_paramgen_curve:${curve}`, "-nodes", "-days", "3650"],
        ...["-subj", `/CN=${ca}`, "-addext", "subjectKeyIdentifier=01:02:03", "-addext", "authorityKeyIdentifier=none"],
        ...["-keyout", caKeyFileOf(shared, ca), "-out", caFileOf(shared, ca)],
      ]);
    await Promise.all([create("peer", "P-256"), create("client", "P-384")]);
    const node = await cluster.define(`--shared-ca-dir=${shared}`, "--tls-san=Store.example,2001:db8:0::1");
    await assert.rejects(cluster.start(node), /client-ca-key.pem is not the ECDSA P-256 key of a CA/);

    await create("client", "P-256");
    const leaf = await presented(await cluster.start(node), "client");
    assert(leaf.checkHost("store.example") && leaf.checkIP("2001:db8::1"));
    assert(leaf.checkIssued(new X509Certificate(readFileSync(caFileOf(shared, "client")))));
    assert(leaf.checkIssued(await extendAuthority(node.pki.authority("client"), Date.now())));
  },
);

test("flags that cannot take effect are rejected", async () => {
  for (const [flags, message, isInit] of [
    [["--shared-ca-dir=/cas"], /`serve`, which enables RBAC itself/, true],
    [["--shared-ca-dir=/cas", "--pki-dir=/cas"], /a path outside --pki-dir/],
    [["--shared-ca-dir=/cas", "--join=https://a:2380", "--token=x"], /the shared CAs admit the member/],
    [["--shared-ca-dir=/cas", "--cert-file=a.pem"], /the cluster manages its certificates/],
    [["--shared-ca-dir=/cas", "--tls-san=a:2379"], /without a port/],
    [["--tls-san=a"], /no managed certificates in/],
  ] as const) {
    const resolved = await resolveConfig(flags, {}, isInit);
    assert(resolved.kind === "problems");
    assert.match(formatProblems(resolved.problems), message);
  }
});
