// What the holder of a stolen join token, or of the CA keys that it gave, can do after a revocation and during a rotation.

import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { ConnectionOptions } from "node:tls";
import { putSetting } from "../../../server/core/replica/membership/records.ts";
import { dial } from "../../../server/peers/dial.ts";
import type { HelloPurpose } from "../../../server/peers/hello.ts";
import { formatJoinToken, parseJoinToken } from "../../../server/pki/join-token.ts";
import { caHashOf } from "../../../server/pki/pki-dir.ts";
import { signLeaf } from "../../../server/pki/x509.ts";
import { dayMs, generateKeys, keyPem } from "../../../server/transport/tls/x509-library.ts";
import { acceptedVersions } from "../../support/peer-versions.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { asRoot, ManagedCluster, mustRunCli, type Node } from "./managed-cluster.ts";
import { enrollWith, requestKeys } from "./outsider.ts";

const createToken = async (node: Node): Promise<string> => JSON.parse(await asRoot(node, "token", "create")).token;
const idOf = (token: string): string => parseJoinToken(token)!.id;

/** Returns the reason why the peer port rejects a handshake, or the kind of its response. */
async function handshake(cluster: ManagedCluster, node: Node, tls: ConnectionOptions, purpose: HelloPurpose) {
  const { clusterId, memberId: to } = node.member!;
  const hello = {
    purpose,
    clusterId,
    from: 7n,
    to,
    directoryId: 0n,
    historyId: 0n,
    peerUrls: [],
    versions: acceptedVersions,
  };
  const options = { clock: cluster.clock, timeoutMs: 30_000, tls: async () => ({ ...tls, rejectUnauthorized: false }) };
  const { socket, response } = await dial(node.peerUrl, hello, options);
  socket.destroy();
  return response.kind === "refused" ? response.reason : response.kind;
}

test("a stolen join token", async (t) => {
  await using cluster = new ManagedCluster();
  const { founder, token } = await cluster.init();
  const second = await cluster.join(founder, token);
  const nodes = [founder, second];
  const restart = async (node: Node): Promise<void> => {
    await cluster.stop(node);
    await cluster.start(node);
  };

  await t.test("`token list` shows the progress of each use, including concurrent ones", async () => {
    const [{ tls }] = await Promise.all([
      enrollWith(second, token),
      enrollWith(founder, token),
      enrollWith(second, token),
    ]);
    assert.equal(await requestKeys(founder, tls), "accepted");
    const [{ useCount, uses }] = JSON.parse(await asRoot(second, "token", "list"));
    assert.equal(useCount, 4);
    const shown = uses.map((use: Record<string, string>) => `${use["address"]} ${use["memberId"]} ${use["hasCaKeys"]}`);
    const outcomes = [`${second.member!.memberId.toString(16)} true`, "null false", "null false", "null true"];
    assert.deepEqual(
      shown.sort(),
      outcomes.map((outcome) => `127.0.0.1 ${outcome}`),
    );
  });

  await t.test("its certificate never carries Raft messages, and cannot pose as a member", async () => {
    const { tls } = await enrollWith(founder, token);
    for (const purpose of ["stream", "snapshot"] as const) {
      assert.match(await handshake(cluster, founder, tls, purpose), /valid only for joining/);
    }
    const clientAuth = "1.3.6.1.5.5.7.3.2";
    assert.deepEqual(new X509Certificate(tls.cert).keyUsage, [clientAuth]);
  });

  await t.test("revocation covers its certificates, and reports the uses", async () => {
    const stolen = await createToken(founder);
    const { tls } = await enrollWith(founder, stolen);
    assert.equal(await handshake(cluster, founder, tls, "members"), "members");
    const { stdout, stderr } = await runInProcess([`--pki-dir=${second.pki.path}`, "token", "revoke", stolen]);
    for (const node of nodes) {
      assert.match(await requestKeys(node, tls), /unknown or revoked/);
      assert.match(await handshake(cluster, node, tls, "members"), /unknown or revoked/);
    }
    assert.equal(JSON.parse(stdout.toString()).useCount, 1);
    assert.match(stderr, /The token was used.*replace the CAs/);
  });

  await t.test("no step of a rotation reveals the new CA keys, and the token does not come back", async () => {
    const { tls: enrolled } = await enrollWith(founder, token);
    const { privateKey, publicKey } = generateKeys();
    const profile = { unit: "peer", hosts: ["127.0.0.1"], ttlMs: dayMs };
    const cert = await signLeaf(founder.pki.authority("peer"), publicKey, profile, Date.now());
    const forged = { cert, key: keyPem(privateKey) };
    const name = `join-token/${idOf(token)}`;
    const record = founder.member!.replica.machine.settings.get(name)!;
    const next = join(cluster.dir, "next");
    await mustRunCli("cert", "create-ca", next);
    const attack = async (node: Node, reason: RegExp): Promise<void> => {
      const caHash = caHashOf(node.pki.authority("peer").certificate);
      const edited = formatJoinToken({ ...parseJoinToken(token)!, caHash });
      const keys = await Promise.all([enrolled, forged].map((tls) => requestKeys(node, tls)));
      assert(!keys.includes("accepted"), keys.join());
      assert.match((await enrollWith(node, edited)).error, reason);
    };
    for (const step of ["trust", "sign", "finish"]) {
      for (const node of nodes) {
        await asRoot(node, "cert", "rotate-ca", step, next);
        await attack(node, /CAs are being replaced/);
        const { stderr } = await runInProcess([`--pki-dir=${node.pki.path}`, "token", "create"]);
        assert.match(stderr, /CAs are being replaced/);
      }
      if (step === "trust") assert.deepEqual(JSON.parse(await asRoot(founder, "token", "list")), []);
      await cluster.advance(0);
      // The old CA keys give access to the Raft log until the end.
      await putSetting(founder.member!.replica, { name, value: record });
    }
    for (const node of nodes) await restart(node);
    await attack(second, /belongs to a CA that was replaced/);
    await putSetting(founder.member!.replica, {
      name,
      value: JSON.stringify({ ...JSON.parse(record), seal: undefined, createdMs: Date.now() }),
    });
    await attack(founder, /not bound to the cluster's CA/);
    assert.match(JSON.parse(await asRoot(founder, "token", "list"))[0].problem, /not bound/);
    assert.equal(await requestKeys(second, (await enrollWith(second, await createToken(founder))).tls), "accepted");
  });
});

test("a revoked token does not come back with a copy of the data directory and --force-new-cluster", async () => {
  await using cluster = new ManagedCluster();
  const { founder, token } = await cluster.init();
  const { tls } = await enrollWith(founder, token);
  await cluster.stop(founder);
  const copy = join(cluster.dir, "copy");
  cpSync(founder.dataDir, copy, { recursive: true });
  await cluster.start(founder);
  await asRoot(founder, "token", "revoke", token);
  await cluster.stop(founder);
  rmSync(founder.dataDir, { recursive: true });
  cpSync(copy, founder.dataDir, { recursive: true });
  founder.member = (
    await cluster.start({ ...founder, flags: [...founder.flags, "--force-new-cluster", "--max-session-ttl=0"] })
  ).member;
  assert.match((await enrollWith(founder, token)).error, /created before --force-new-cluster/);
  assert.match(await requestKeys(founder, tls), /created before --force-new-cluster/);
  await asRoot(founder, "token", "create", `--token=${token}`);
  assert.equal((await enrollWith(founder, token)).error, "accepted");
});

test("a join whose token was revoked before it fetched the CA keys continues with a new token", async () => {
  await using cluster = new ManagedCluster();
  const { founder, token } = await cluster.init();
  const { replica } = founder.member!;
  const { proposeInternal } = replica;
  // Revokes the token between the two steps: the keys are sent only after their use has been recorded.
  replica.proposeInternal = async (command, ...rest) => {
    if (command.kind === "setting" && command.value?.includes("hasCaKeys"))
      await asRoot(founder, "token", "revoke", token);
    return proposeInternal.call(replica, command, ...rest);
  };
  const node = await cluster.define(`--join=${founder.peerUrl}`, `--token=${token}`);
  await assert.rejects(cluster.start(node), /failed to fetch the CA keys.*revoked/);
  replica.proposeInternal = proposeInternal;
  assert(!node.pki.canSign);
  const flags = node.flags.with(-1, `--token=${await createToken(founder)}`);
  node.member = (await cluster.start({ ...node, flags })).member;
  await waitFor("the member is promoted", () => !node.member!.replica.isLearner, 60_000);
});
