// `quorate init` on a member that has run in plaintext.
import assert from "node:assert/strict";
import { cpSync, existsSync, rmSync } from "node:fs";
import { basename } from "node:path";
import { test } from "node:test";
import { caDirOf, caFileOf } from "../../../server/pki/pki-paths.ts";
import { readEndpoints } from "../../../tools/cli/credentials/local-credentials.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { asRoot, ManagedCluster, mustRunCli, type Node, untilVoter } from "./managed-cluster.ts";

const http = (url: string): string => url.replace("https:", "http:");

/** Returns the same member without `init` and TLS. */
const plain = (node: Node, ...more: string[]): Node => ({
  ...node,
  isInit: false,
  flags: [...node.flags.map(http), `--advertise-client-urls=${http(node.clientUrl)}`, ...more],
});

test("init secures a plaintext single member, keeps its data and lets others join", async () => {
  await using cluster = new ManagedCluster();
  const founder = await cluster.define("init");
  const endpoint = `--endpoints=${http(founder.clientUrl)}`;
  // It advertises the default peer URL, http://localhost:2380.
  founder.member = (await cluster.start(plain(founder))).member;
  await mustRunCli(endpoint, "put", "a", "1");
  // The copy is what a crash leaves: the member list is not in the store yet.
  const crashed = await cluster.define("init");
  cpSync(founder.dataDir, crashed.dataDir, { recursive: true, filter: (path) => !/lock/.test(basename(path)) });
  await cluster.stop(founder);
  assert.equal(await asRoot(await cluster.start(crashed), "get", "a"), "a\n1\n");
  await cluster.stop(crashed);
  rmSync(caFileOf(crashed.pki.path, "client"));
  await assert.rejects(cluster.start(crashed), { name: "StartError", message: /client-ca\.pem is missing\. Copy it/ });
  // Now that clients may trust its CAs, they are not replaced.
  rmSync(crashed.pki.path, { recursive: true });
  await assert.rejects(cluster.start(crashed), { name: "StartError", message: /does not contain the CA keys/ });
  assert(!existsSync(caDirOf(crashed.pki.path)));

  const { replica, joinToken } = (await cluster.start(founder)).member!;
  assert.deepEqual(replica.machine.members.list()[0]?.peerUrls, [founder.peerUrl]);
  assert.doesNotMatch(cluster.log.join("\n"), /ignoring --initial-advertise-peer-urls/);
  const second = await cluster.join(founder, joinToken!);
  assert.equal(await asRoot(second, `--endpoints=${second.clientUrl}`, "get", "a"), "a\n1\n");
  assert.notEqual((await runInProcess([endpoint, "--dial-timeout=200ms", "get", "a"])).status, 0);

  // The CLI finds a member with a recreated PKI directory before that member serves.
  await cluster.stop(second);
  await cluster.stop(founder);
  rmSync(`${founder.pki.path}/endpoints`);
  const starting = cluster.start(founder);
  try {
    await waitFor("the endpoint is recorded", () => readEndpoints(founder.pki.path).includes(founder.clientUrl));
  } finally {
    await Promise.all([starting, cluster.start(second)]);
  }
});

test("a joining member follows a corrected peer URL, and init rejects a plaintext member that has peers", async () => {
  await using cluster = new ManagedCluster();
  const [first, second] = [await cluster.define("init"), await cluster.define()];
  first.member = (await cluster.start(plain(first, "--initial-advertise-peer-urls=http://127.0.0.1:1"))).member;
  const flags = [`--join=${http(first.peerUrl)}`, `--initial-advertise-peer-urls=${http(second.peerUrl)}`];
  const joining = cluster.start(plain(second, ...flags));
  await waitFor("the learner is added", () => cluster.log.some((line) => line.includes("joined the cluster")));
  const update = ["member", "update", first.member!.memberId.toString(16), `--peer-urls=${http(first.peerUrl)}`];
  await mustRunCli(`--endpoints=${http(first.clientUrl)}`, ...update);
  void joining.then(({ member }) => (second.member = member));
  await waitFor("the learner has started", () => second.member !== undefined, 30_000);
  await untilVoter(second);

  await cluster.stop(second);
  await cluster.stop(first);
  await assert.rejects(cluster.start(first), { name: "StartError", message: /plaintext cluster of 2 members/ });
  assert(!existsSync(caDirOf(first.pki.path)));
});
