// Snapshots contain the CAs, encrypted to the recovery key.
import assert from "node:assert/strict";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { recoverySetting } from "../../../server/core/state/cluster/settings-table.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import {
  asRoot,
  issueFlags,
  ManagedCluster,
  metricOf,
  mustRunCli,
  type Node,
  untilCertificateError,
  untilPresented,
} from "./managed-cluster.ts";

const hasCas = (node: Node): Promise<number> => metricOf(node.metricsUrl, 'quorate_snapshot_has_cas{pki="managed"}');
const createKey = async (node: Node, ...flags: string[]): Promise<string> =>
  JSON.parse(await asRoot(node, "cert", "create-recovery-key", ...flags)).recoveryKey;
const restore = (file: string, node: Node, ...flags: string[]) =>
  runInProcess(["snapshot", "restore", file, `--data-dir=${node.dataDir}`, "--max-session-ttl=0", ...flags]);

test("a snapshot and the recovery key restore a cluster that existing clients trust, twice", async () => {
  await using cluster = new ManagedCluster();
  let { founder: node } = await cluster.init();
  const key = await createKey(node);
  const { peer, client } = node.pki.readCaFiles();
  const app = await issueFlags(node, "root", join(cluster.dir, "app"));
  await asRoot(node, "put", "a", "1");
  const keyFile = join(cluster.dir, "key");
  writeFileSync(keyFile, `${JSON.stringify({ recoveryKey: key }, null, 2)}\n`);

  for (const flag of [`--recovery-key=${key}`, `--recovery-key-file=${keyFile}`]) {
    const file = `${node.dataDir}.db`;
    await asRoot(node, "snapshot", "save", file);
    const stored = readFileSync(file, "latin1") + cluster.log.join();
    for (const secret of [key.slice(-64), peer.key.split("\n")[1]!, client.key.split("\n")[1]!])
      assert(!stored.includes(secret));
    await cluster.stop(node);
    node = await cluster.define("init");
    const { status, stderr } = await restore(file, node, flag);
    assert.equal(status, 0, stderr);
    const elsewhere = await cluster.define("init", `--data-dir=${node.dataDir}`, `--pki-dir=${node.dataDir}.other`);
    await assert.rejects(cluster.start(elsewhere), /failed to find the CAs.*Set --pki-dir/);
    await cluster.start(node);
    assert.equal(await mustRunCli(`--endpoints=${node.clientUrl}`, ...app, "get", "a"), "a\n1\n");
    assert.equal(await hasCas(node), 1);
  }
  await cluster.join(node, node.member!.joinToken!);
});

test("a wrong key restores nothing, and other CAs are not overwritten", async () => {
  await using cluster = new ManagedCluster();
  const [{ founder }, { founder: other }] = [await cluster.init(), await cluster.init()];
  const [without, file] = [join(cluster.dir, "without.db"), join(cluster.dir, "with.db")];
  await asRoot(founder, "snapshot", "save", without);
  const [old, key] = [await createKey(founder), await createKey(founder, "--yes")];
  await assert.rejects(createKey(founder), new RegExp(`${key.slice(0, 13)}.*add --yes`, "s"));
  await asRoot(founder, "snapshot", "save", file);
  const [target, otherCas] = [await cluster.define("init"), other.pki.readCaFiles()];
  for (const [source, flags, expected] of [
    [without, [`--recovery-key=${key}`], /does not contain them/],
    [file, [`--recovery-key=${old}`], new RegExp(`needs the recovery key ${key.slice(0, 13)}, not`)],
    [file, [`--recovery-key=${key.slice(0, 14)}${old.slice(14)}`], /mistyped/],
    [file, [`--recovery-key=${key.slice(0, -1)}`], /malformed/],
    [file, [`--recovery-key=${key}`, `--pki-dir=${other.pki.path}`], /has other CAs/],
  ] as const) {
    const { status, stderr } = await restore(source, target, ...flags);
    assert.match(stderr, expected);
    assert(
      status !== 0 &&
        !stderr.includes(key.slice(14, 60)) &&
        !existsSync(target.dataDir) &&
        !existsSync(target.pki.path),
    );
  }
  assert.deepEqual(other.pki.readCaFiles(), otherCas);
  assert.match((await restore(file, target)).stderr, /restore with --recovery-key-file/);
  rmSync(target.dataDir, { recursive: true });
  const { stderr } = await restore(file, target, `--pki-dir=${founder.pki.path}`);
  assert.match(stderr, /The member keeps the CAs.* init .*--pki-dir/s);
  assert.doesNotMatch(stderr, /restore with --recovery-key-file/);
  await assert.rejects(cluster.start(target), /failed to find the CAs/);
});

test("doctor asks for a recovery key until there is one for the current CAs", async (t) => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const isAsked = async (): Promise<boolean> =>
    /backup\.noCas/.test((await runInProcess([`--pki-dir=${founder.pki.path}`, "doctor"])).stdout.toString());
  assert(await isAsked());
  const key = await createKey(founder);
  assert(!(await isAsked()));
  const file = join(cluster.dir, "before-rotation.db");
  await asRoot(founder, "snapshot", "save", file);
  const oldRoot = await issueFlags(founder, "root", join(cluster.dir, "old"));
  const shopFile = `--output=${join(cluster.dir, "shop.json")}`;
  await asRoot(founder, "app", "create", "shop", shopFile);
  const next = join(cluster.dir, "next");
  await mustRunCli("cert", "create-ca", next);
  for (const step of ["trust", "sign"]) await asRoot(founder, "cert", "rotate-ca", step, next);
  assert.equal(await hasCas(founder), 0);

  // A restore must not bring the replaced CAs back.
  await cluster.advance(0);
  await untilPresented([founder], (leaf, side) => leaf.verify(founder.pki.authority(side).certificate.publicKey));
  await asRoot(founder, "cert", "rotate-ca", "finish", next);
  await cluster.advance(0);
  const { settings } = founder.member!.replica.machine;
  await waitFor("snapshots no longer contain the old CAs", () => settings.get(recoverySetting) === undefined);

  await t.test("app reissue replaces a file from the old CA", async () => {
    assert.match(await asRoot(founder, "app", "reissue", "shop", shopFile, "-w", "simple"), /Earlier files stay valid/);
  });

  await t.test("an earlier snapshot is restored with the current CAs, at the member's own peer URL", async () => {
    const newRoot = await issueFlags(founder, "root", join(cluster.dir, "new"));
    await cluster.stop(founder);
    rmSync(founder.dataDir, { recursive: true });
    assert.match((await restore(file, founder, `--recovery-key=${key}`)).stderr, /restore without the recovery key/);
    const withOldCas = await cluster.define("init");
    await restore(file, withOldCas, `--recovery-key=${key}`);
    rmSync(withOldCas.dataDir, { recursive: true });
    assert.match((await restore(file, withOldCas)).stderr, /which are those of the snapshot.*trusts the old keys/);
    assert.match((await restore(file, founder)).stderr, /keeps the CAs in .*, which differ from those of the snapshot/);
    await cluster.start(founder);
    const endpoints = `--endpoints=${founder.clientUrl}`;
    const { members } = JSON.parse(await mustRunCli(endpoints, ...newRoot, "member", "list", "-w", "json"));
    assert.deepEqual(members[0].peerURLs, [founder.peerUrl]);
    await untilCertificateError(endpoints, ...oldRoot);
  });
});
