// A removed member deletes its keys, but only on the word of a verified member that has a copy.
import assert from "node:assert/strict";
import { once } from "node:events";
import { existsSync, readdirSync, readFileSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { credentialSetting } from "../../../server/core/replica/membership/records.ts";
import { caDirOf, caKeyFileOf, caNames } from "../../../server/pki/pki-paths.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { asRoot, ManagedCluster, mustRunCli, type Node, untilVoter } from "./managed-cluster.ts";

const secretsOf = ({ pki }: Node): string[] =>
  (readdirSync(pki.path, { recursive: true }) as string[]).filter(
    (name) => /\.pem/.test(name) && !/-ca\.pem$/.test(name),
  );

/** Returns what the command prints to stderr. */
async function remove(through: Node, memberId: bigint): Promise<string> {
  const args = [`--pki-dir=${through.pki.path}`, `--endpoints=${through.clientUrl}`, "member", "remove"];
  const { status, stderr } = await runInProcess([...args, memberId.toString(16)]);
  assert.equal(status, 0, stderr);
  return stderr;
}

test("member remove with managed certificates", async (t) => {
  await using cluster = new ManagedCluster();
  const lenient = "--strict-reconfig-check=false";
  const founder = await cluster.start(await cluster.define("init", lenient));
  const token = founder.member!.joinToken!;
  const add = async (): Promise<Node> => {
    const node = await cluster.start(await cluster.define(`--join=${founder.peerUrl}`, `--token=${token}`, lenient));
    await untilVoter(node);
    return node;
  };
  const untilKept = async (node: Node): Promise<void> => {
    const isReport = (line: string): boolean => line.includes("pki.delete") && line.includes(node.pki.path);
    await waitFor("the member has decided", () => cluster.log.some(isReport));
    await cluster.stop(node);
    assert(node.pki.canSign);
  };

  await t.test("a running member deletes its keys, does not fetch them again, and can join as a new one", async () => {
    const node = await add();
    writeFileSync(`${caKeyFileOf(node.pki.path, "peer")}.0123abcd.tmp`, "an interrupted write");
    const advice = await remove(founder, node.member!.memberId);
    await waitFor("the keys are deleted", () => secretsOf(node).length === 0);
    assert.match(advice, new RegExp(`Rotate the CAs.*\\n.*token revoke.*${token.split(".")[1]}`));
    await cluster.stop(node);
    await assert.rejects(cluster.start(node), /permanently removed/);
    assert.deepEqual(secretsOf(node), []);
    rmSync(node.dataDir, { recursive: true });
    await untilVoter(await cluster.start(node));
    const other = await add();

    // A member that was down deletes them at its next start, also after a crash during an earlier attempt.
    const { memberId } = node.member!;
    await cluster.stop(node);
    await remove(founder, memberId);
    const key = caKeyFileOf(node.pki.path, "client");
    renameSync(key, `${key}.removed`);
    await assert.rejects(cluster.start(node), /permanently removed/);
    assert.deepEqual(secretsOf(node), []);
    await remove(founder, other.member!.memberId);
    await cluster.stop(other);
  });

  await t.test("the last copy of the CA keys is kept, and deleted once there is another", async () => {
    const node = await add();
    const files = founder.pki.readCaFiles();
    const { memberId } = node.member!;
    rmSync(caKeyFileOf(founder.pki.path, "client"));
    await remove(founder, memberId);
    await untilKept(node);
    assert.deepEqual(node.pki.readCaFiles(), files);
    await founder.pki.writeCaFiles(files);
    await assert.rejects(cluster.start(node), /permanently removed/);
    assert.deepEqual(secretsOf(node), []);
  });

  await t.test("CA keys in a directory shared with a remaining member do not count as a second copy", async () => {
    const node = await add();
    rmSync(caDirOf(node.pki.path), { recursive: true });
    symlinkSync(caDirOf(founder.pki.path), caDirOf(node.pki.path));
    await remove(founder, node.member!.memberId);
    await untilKept(node);
    for (const ca of caNames) founder.pki.authority(ca);
  });

  await t.test("shared files are kept, even if a third member has its own copy", async () => {
    const [node, third] = [await add(), await add()];
    rmSync(caDirOf(node.pki.path), { recursive: true });
    symlinkSync(caDirOf(founder.pki.path), caDirOf(node.pki.path));
    await remove(founder, node.member!.memberId);
    await untilKept(node);
    await remove(founder, third.member!.memberId);
    await cluster.stop(third);
  });

  await t.test("a report of the removal without TLS deletes nothing", async () => {
    const node = await add();
    let reports = 0;
    const impostor = createServer((socket) => {
      socket.on("error", () => undefined).on("close", () => reports++);
      socket.resume().end('{"kind":"refused","reason":"removed"}\n');
    });
    await once(impostor.listen(0, "127.0.0.1"), "listening");
    t.after(() => impostor.close());
    const url = `http://127.0.0.1:${(impostor.address() as AddressInfo).port}`;
    await asRoot(founder, "member", "add", "impostor", "--learner", `--peer-urls=${url}`);
    await waitFor("the members have dialed it repeatedly", () => reports >= 6);
    for (const each of [node, founder]) {
      await cluster.stop(each);
      assert.equal(secretsOf(each).length, 5);
    }
  });
});

test("a wiped member rejoins during a rotation, and its old data directory does not delete its keys", async () => {
  await using cluster = new ManagedCluster();
  const { founder, token } = await cluster.init();
  const second = await cluster.join(founder, token);
  const file = join(cluster.dir, "rejoin.json");
  const node = await cluster.define(`--join=${founder.peerUrl}`, `--token=${token}`, `--rejoin-file=${file}`);
  const startAndStop = async (): Promise<void> => {
    await untilVoter(await cluster.start(node));
    const id = node.member!.memberId.toString(16);
    await waitFor("the rejoin file is current", () => existsSync(file) && readFileSync(file, "utf8").includes(id));
    const credential = credentialSetting(node.member!.memberId);
    const { settings } = founder.member!.replica.machine;
    await waitFor("the cluster has the credential", () => settings.get(credential) !== undefined);
    await cluster.stop(node);
  };
  await startAndStop();
  const next = join(cluster.dir, "next");
  await mustRunCli("cert", "create-ca", next);
  for (const each of [founder, second, node]) await asRoot(each, "cert", "rotate-ca", "trust", next);

  // The volume is missing at one start, and back at the next.
  const [old, current] = [join(cluster.dir, "old"), join(cluster.dir, "current")];
  renameSync(node.dataDir, old);
  await startAndStop();
  renameSync(node.dataDir, current);
  renameSync(old, node.dataDir);
  await assert.rejects(cluster.start(node), /permanently removed/);
  assert(node.pki.canSign);
  rmSync(node.dataDir, { recursive: true });
  renameSync(current, node.dataDir);
  await cluster.start(node);
});
