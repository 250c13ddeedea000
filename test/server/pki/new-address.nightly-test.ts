// Members with managed certificates restart at other peer URLs.
import assert from "node:assert/strict";
import { existsSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { systemDisk } from "../../../lib/files/system-disk.ts";
import { credentialSetting } from "../../../server/core/replica/membership/records.ts";
import { localRejoinFile, readRejoinFile } from "../../../server/lifecycle/bootstrap/rejoin-file.ts";
import { sendNewMemberRequest } from "../../../server/peers/join-exchange.ts";
import { caFileOf, leafFileOf } from "../../../server/pki/pki-paths.ts";
import { freePorts } from "../../support/free-ports.ts";
import { waitFor } from "../../support/wait.ts";
import { asRoot, ManagedCluster, type Node, untilVoter } from "./managed-cluster.ts";

const newUrl = async (): Promise<string> => `https://127.0.0.1:${(await freePorts(1))[0]}`;

/** Changes the flags of a stopped member. */
function setUrls(node: Node, listen: string, advertise = listen): void {
  const kept = node.flags.filter((flag) => !flag.includes("-peer-urls="));
  const flags = [...kept, `--listen-peer-urls=${listen}`, `--initial-advertise-peer-urls=${advertise}`];
  Object.assign(node, { flags, peerUrl: advertise });
}

const untilCredential = ({ member }: Node): Promise<void> =>
  waitFor("the credential is registered", () => {
    return member!.replica.machine.settings.get(credentialSetting(member!.memberId)) !== undefined;
  });

/** The third member has a WAL directory. */
async function startThree(cluster: ManagedCluster) {
  const { founder, token } = await cluster.init();
  const second = await cluster.join(founder, token);
  const walDir = join(cluster.dir, "wal");
  const third = await cluster.start(
    await cluster.define(`--join=${founder.peerUrl}`, `--token=${token}`, `--wal-dir=${walDir}`),
  );
  await untilVoter(third);
  const nodes = [founder, second, third] as const;
  await Promise.all(nodes.map(untilCredential));
  await asRoot(founder, "put", "key", "kept");
  return { nodes, walDir };
}

const oldDataIn = (dir: string): string[] =>
  readdirSync(dir).filter((name) => ["previous", "quorate-previous-wal", "setting-aside"].includes(name));

test("each member rejoins at a new address under a new ID, with or without its data", async () => {
  await using cluster = new ManagedCluster();
  const { nodes, walDir } = await startThree(cluster);
  for (const [node, isWiped] of [...nodes.map((one) => [one, false] as const), [nodes[1], true] as const]) {
    const oldId = node.member!.memberId;
    await cluster.stop(node);
    if (isWiped) rmSync(node.dataDir, { recursive: true });
    setUrls(node, await newUrl());
    await untilVoter(await cluster.start(node));
    const { members } = node.member!.replica.machine;
    assert(members.wasRemoved(oldId));
    assert.deepEqual(
      members
        .list()
        .flatMap(({ peerUrls }) => peerUrls)
        .sort(),
      nodes.map(({ peerUrl }) => peerUrl).sort(),
    );
    assert.equal(await asRoot(node, "get", "key", "--print-value-only"), "kept\n");
    await waitFor(
      "the old data is deleted",
      () => [join(node.dataDir, "member"), walDir].flatMap(oldDataIn).length === 0,
    );
    for (const one of nodes) {
      const urls = () => one.member!.replica.machine.members.list().flatMap(({ peerUrls }) => peerUrls);
      await waitFor("all know the new address", () => urls().includes(node.peerUrl));
    }
    await untilCredential(node);
  }
});

test("a member that has run with the new URL in its flags rejoins once, when the old one stops working", async () => {
  await using cluster = new ManagedCluster();
  const [, , third] = (await startThree(cluster)).nodes;
  const nextUrl = await newUrl();
  await cluster.stop(third);
  setUrls(third, third.peerUrl, nextUrl);
  await cluster.start(third);
  const file = localRejoinFile(systemDisk, join(third.dataDir, "member"));
  await waitFor("both URLs are recorded", () => readRejoinFile(file)?.own !== undefined);
  await cluster.stop(third);
  setUrls(third, nextUrl);
  await untilVoter(await cluster.start(third, AbortSignal.timeout(60_000)));
  assert.deepEqual(third.member!.replica.machine.members.get(third.member!.memberId)?.peerUrls, [nextUrl]);
  assert.equal(cluster.log.filter((line) => line.includes("rejoining under a new ID")).length, 1);
});

test("a member keeps its data and its ID while it cannot be replaced", async (t) => {
  await using cluster = new ManagedCluster();
  const { nodes } = await startThree(cluster);
  const [, second, third] = nodes;
  const [{ memberId }, { peerUrl }] = [third.member!, third];
  const expectWait = async (reason: RegExp): Promise<void> => {
    cluster.log.length = 0;
    const stop = new AbortController();
    const starting = assert.rejects(cluster.start(third, stop.signal), { name: "AbortError" });
    const isLogged = (line: string) => line.includes("waiting to rejoin") && reason.test(line);
    const isDecided = (line: string) => isLogged(line) || line.includes("rejoining under a new ID");
    await waitFor(`${reason} is logged`, () => cluster.log.some(isDecided)).finally(() => stop.abort());
    await starting;
    assert(cluster.log.some(isLogged), cluster.log.find(isDecided));
    assert(existsSync(join(third.dataDir, "member", "identity.json")));
    assert.deepEqual(oldDataIn(join(third.dataDir, "member")), []);
  };
  await cluster.stop(third);
  setUrls(third, await newUrl(), await newUrl());
  await expectWait(/the leader failed to connect/);
  setUrls(third, await newUrl(), second.peerUrl);
  await expectWait(/its new peer URL belongs to member/);
  setUrls(third, await newUrl());
  const full = t.mock.method(systemDisk, "freeBytes", (path: string) => (path.startsWith(third.dataDir) ? 1 : 2 ** 40));
  await expectWait(/bytes of free space/);
  full.mock.restore();
  await cluster.stop(second);
  await expectWait(/the cluster has no leader/);

  // Its registered URL still works, so only the flag is out of date.
  setUrls(third, peerUrl, await newUrl());
  await Promise.all([cluster.start(second), cluster.start(third)]);
  assert.equal(third.member!.memberId, memberId);
});

test("the credential of one member does not request the repair of another", async () => {
  await using cluster = new ManagedCluster();
  const [founder, second, third] = (await startThree(cluster)).nodes;
  const { memberId, clusterId } = third.member!;
  await cluster.stop(third);
  const { credential } = readRejoinFile(localRejoinFile(systemDisk, join(second.dataDir, "member")))!;
  const own = readFileSync(leafFileOf(second.pki.path, "peer"));
  const tls = async () => ({ ca: readFileSync(caFileOf(second.pki.path, "peer")), cert: own, key: own });
  const sender = { memberId, clusterId, peerUrls: [third.peerUrl], credential, token: undefined };
  const request = { kind: "repair", ...sender, maxFeatureVersion: 100, freeBytes: 2 ** 40 } as const;
  const response = await sendNewMemberRequest(founder.peerUrl, request, {
    tls,
    clock: cluster.clock,
    timeoutMs: 30_000,
  });
  assert.match("reason" in response ? response.reason : response.kind, /rejoin credential was revoked/);
});
