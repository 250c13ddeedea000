// The data directories and snapshots that earlier builds wrote are readable with this server and this SDK.
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { existsSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { supportedFeatureVersions } from "../../../server/core/state/feature-version.ts";
import { currentFormat } from "../../../server/lifecycle/datadir/identity.ts";
import { PkiDir } from "../../../server/pki/pki-dir.ts";
import { leafFileOf } from "../../../server/pki/pki-paths.ts";
import { freeUrls, identityFlags } from "../../support/members.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { runQuorate } from "../../tools/cli/run-program.ts";
import {
  app,
  type ClusterState,
  clientOptions,
  type FixtureMember,
  fixturePath,
  fixturesDir,
  late,
  type Manifest,
  readState,
  settingsOf,
  startFixtureMember,
  unflushedValue,
  unpackFixture,
} from "./fixture.ts";
import { checkRecipes } from "./fixture-recipes.ts";

/** By default, the member would compact the history of a fixture that is older than a day. */
const args = ["--auto-compaction-retention=0"];

async function unpack(name: string, dir: string): Promise<[Manifest, FixtureMember]> {
  const manifest = unpackFixture(join(fixturesDir, name), dir);
  const { hasManagedCertificates } = manifest;
  return [manifest, { ...(await freeUrls(hasManagedCertificates ? "https" : "http")), dir, hasManagedCertificates }];
}

async function checkData(member: FixtureMember, manifest: Manifest, state: ClusterState): Promise<void> {
  await using client = await connect(clientOptions(member));
  assert.deepEqual(await readState(client), state);
  await using limited = await connect(clientOptions(member, app));
  const revision = BigInt(manifest.firstRevision);
  assert.equal((await limited.kv.get("app/key", { revision }))?.value, "first");
  await assert.rejects(limited.kv.get("app/key", { revision: revision - 1n }), { code: "COMPACTED" });
  await assert.rejects(limited.kv.get("other/key"), { code: "PERMISSION_DENIED" });
  await checkRecipes(clientOptions(member), manifest.recipes);
}

/**
 * Returns a check that the member still has the CAs that signed its present certificates. It compares signatures,
 * because the certificates of a fixture expire, and the member then renews them.
 */
function rememberCertificates({ dir }: FixtureMember): () => void {
  const pki = new PkiDir(join(dir, "pki"));
  const [peer, client] = (["peer", "root"] as const).map(
    (leaf) => new X509Certificate(readFileSync(leafFileOf(pki.path, leaf))),
  );
  return () => {
    assert(peer!.verify(pki.authority("peer").certificate.publicKey), "the peer CA was replaced");
    assert(client!.verify(pki.authority("client").certificate.publicKey), "the client CA was replaced");
  };
}

test("there is a fixture for this build's storage schema and feature version", () => {
  const path = fixturePath(currentFormat, supportedFeatureVersions.max);
  assert(existsSync(path), `${path} is missing; see the README.md beside it`);
});

for (const name of readdirSync(fixturesDir).filter((each) => each.endsWith(".tar.gz"))) {
  test(`the data directory of ${name} opens with all its data`, async (t) => {
    const [manifest, member] = await unpack(name, tempDir(t));
    const checkCas = manifest.hasManagedCertificates ? rememberCertificates(member) : undefined;
    await using _server = await startFixtureMember(member, { args });
    checkCas?.();
    await using client = await connect(clientOptions(member, late));
    assert.equal((await client.kv.get("app/last"))?.value, unflushedValue);
    const { header, members } = await client.cluster.list();
    assert.deepEqual(
      [String(header.clusterId), ...members.map(({ id, name }) => `${id} ${name}`)],
      [manifest.clusterId, `${manifest.memberId} m1`],
    );
    await checkData(member, manifest, manifest.dataDir);
    const identity = () => JSON.parse(readFileSync(join(member.dir, "data", "member", "identity.json"), "utf8"));
    await waitFor("the feature version has risen", () => identity().featureVersion === supportedFeatureVersions.max);
    assert.equal(identity().format, currentFormat);
  });

  test(`the snapshot of ${name} is restored with all its data`, async (t) => {
    const [manifest, member] = await unpack(name, tempDir(t));
    const { dir } = member;
    const checkCas = manifest.hasRecoveryKey ? rememberCertificates(member) : undefined;
    for (const lost of ["data", "pki"]) rmSync(join(dir, lost), { recursive: true, force: true });
    const recovery = [`--recovery-key-file=${join(dir, "recovery-key.txt")}`, `--pki-dir=${join(dir, "pki")}`];
    // Without `--exact`, the revision would depend on the date, and the member would wait for the old sessions.
    const restore = ["snapshot", "restore", join(dir, "snapshot.db"), "--exact", ...identityFlags(settingsOf(member))];
    const { status, stderr } = await runQuorate([...restore, ...(manifest.hasRecoveryKey ? recovery : [])]);
    assert.equal(status, 0, stderr);
    await using _server = await startFixtureMember(member, { args });
    checkCas?.();
    await checkData(member, manifest, manifest.snapshot);
  });
}
