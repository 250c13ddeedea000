// Tests peer TLS with CA-signed and self-signed certificates, and the rejection of unauthorized peers.
import assert from "node:assert/strict";
import { copyFileSync, readFileSync } from "node:fs";
import { connect as connectTcp, type Socket } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { connect as connectTls } from "node:tls";
import { connect, QuorateError } from "../../../sdk/index.ts";
import { freePorts } from "../../support/free-ports.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { readyText } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { type CertificateFiles, TestPki } from "./support/certificates.ts";
import { logLines, planMember, startCluster, startMember } from "./support/member.ts";

const names = ["m1", "m2", "m3"] as const;
const hosts = ["127.0.0.1"];

/** Reads a key from each member with a serializable read. */
async function valuesOf(members: readonly ServerUnderTest[], key: string): Promise<readonly (string | undefined)[]> {
  return Promise.all(
    members.map(async ({ endpoint }) => {
      await using client = await connect({ endpoints: endpoint });
      return (await client.kv.get(key, { serializable: true }))?.value;
    }),
  );
}

/** Retries a put until it succeeds, because an election may interrupt it. */
async function put(member: ServerUnderTest, key: string, value: string): Promise<void> {
  await waitFor("the put is taken", async () => {
    try {
      await using client = await connect({ endpoints: member.endpoint });
      await client.kv.put(key, value);
      return true;
    } catch (error) {
      if (error instanceof QuorateError) return false;
      throw error;
    }
  });
}

async function assertReplicates(members: readonly ServerUnderTest[], key: string): Promise<void> {
  for (const [index, member] of members.entries()) {
    await put(member, key, `by ${index}`);
    await waitFor("all members have it", async () =>
      (await valuesOf(members, key)).every((value) => value === `by ${index}`),
    );
  }
}

const fileFlags = ({ certFile, keyFile }: CertificateFiles, ca: string): readonly string[] => [
  ...["--peer-cert-file", certFile, "--peer-key-file", keyFile, "--peer-trusted-ca-file", ca],
  "--peer-client-cert-auth",
];

const rejections = (member: ServerUnderTest): readonly string[] =>
  logLines(member, "rejected connection on peer endpoint").map(({ reason }) => String(reason));

/** Returns the logged reasons for failed peer connections. */
const failures = (member: ServerUnderTest): readonly string[] =>
  logLines(member, "peer is unreachable").map(({ reason }) => String(reason));

async function closed(socket: Socket): Promise<void> {
  // Read the rejection, so that the close event arrives.
  socket.on("error", () => undefined).resume();
  await new Promise((resolve) => socket.once("close", resolve));
}

/** Returns the serial number of the certificate served on a peer port. */
function shownAt(port: number): Promise<string> {
  return new Promise((resolve, reject) => {
    const socket = connectTls({ host: "127.0.0.1", port, rejectUnauthorized: false }, () => {
      resolve(socket.getPeerX509Certificate()!.serialNumber.toLowerCase());
      socket.destroy();
    });
    socket.once("error", reject);
  });
}

test("peer TLS: members replicate before and after certificate rotation", async (t) => {
  using pki = new TestPki();
  const authority = pki.authority("authority");
  const identities = names.map((name) => authority.issue({ commonName: name, hosts }));
  const allowed = ["--peer-cert-allowed-cn", names.join(",")];
  const members = await startCluster(t, {
    size: names.length,
    peerScheme: "https",
    args: (index) => [...fileFlags(identities[index]!, authority.certFile), ...allowed],
  });
  await assertReplicates(members, "k");

  const stranger = pki.authority("stranger").issue({ commonName: "m1", hosts });
  const fourth = authority.issue({ commonName: "m4", hosts });
  for (const [reason, identity] of [
    [/^client certificate is missing$/, {}],
    [/^client certificate not trusted: UNABLE_TO_/, { cert: stranger.certPem, key: stranger.keyPem }],
    [/common name "m4" is not allowed$/, { cert: fourth.certPem, key: fourth.keyPem }],
  ] as const) {
    const port = Number(new URL(members[0]!.peerUrl).port);
    await closed(connectTls({ host: "127.0.0.1", port, ca: authority.certPem, ...identity }));
    await waitFor(String(reason), () => rejections(members[0]!).some((said) => reason.test(said)));
  }

  const replaced = identities.map((into, index) =>
    authority.issue({ commonName: names[index]!, hosts, into }).serial.toString("hex"),
  );
  for (const [index, { peerUrl }] of members.entries()) {
    const port = Number(new URL(peerUrl).port);
    await waitFor("the new certificate is shown", async () => (await shownAt(port)) === replaced[index]);
  }
  await assertReplicates(members, "after");
  // A restart re-establishes the connections in both directions.
  await members[2]!.restart();
  await assertReplicates(members, "again");
});

test("peer TLS: a member with a certificate from another CA is rejected, and the others keep serving", async (t) => {
  using pki = new TestPki();
  const own = pki.authority("authority");
  const identities = names.map((name) => own.issue({ commonName: name, hosts }));
  const trusted = names.map((name) => join(pki.folder, `${name}-trusts.pem`));
  for (const file of trusted) copyFileSync(own.certFile, file);
  const members = await startCluster(t, {
    size: names.length,
    peerScheme: "https",
    args: (index) => fileFlags(identities[index]!, trusted[index]!),
  });
  await assertReplicates(members, "k");
  const third = members[2]!;
  await third.stop();
  const stranger = pki.authority("stranger");
  stranger.issue({ commonName: names[2], hosts, into: identities[2]! });
  copyFileSync(stranger.certFile, trusted[2]!);
  const saidBefore = third.log.length;
  // This start never completes; the test stops the member.
  third.start().catch(() => undefined);
  for (const member of members) {
    await waitFor("each says whom it does not trust", () => failures(member).some((said) => /certificate/.test(said)));
    await waitFor("and who does not trust it", () =>
      rejections(member).includes("connection closed during the TLS handshake"),
    );
  }
  await assertReplicates(members.slice(0, 2), "still");
  assert.equal(third.log.slice(saidBefore).includes(readyText), false);
});

test("peer TLS: --peer-auto-tls generates certificates, and a member of another cluster is rejected", async (t) => {
  const members = await startCluster(t, { size: 3, peerScheme: "https", args: () => ["--peer-auto-tls"] });
  await assertReplicates(members, "k");
  const made = members.map(({ dataDir }) =>
    readFileSync(join(dataDir, "member", "peer-certificate", "cert.pem"), "utf8"),
  );
  assert.equal(new Set(made).size, names.length, "each has its own");
  await members[1]!.restart();
  await assertReplicates(members, "again");

  // The impostor has a stopped member's name and addresses, but belongs to another cluster.
  await members[2]!.stop();
  const intruder = await planMember({
    name: names[2],
    peerUrl: members[2]!.peerUrl,
    initialCluster: members.map(({ peerUrl }, index) => `${names[index]}=${peerUrl}`).join(","),
    args: ["--peer-auto-tls", "--initial-cluster-token", "another-cluster"],
  });
  t.after(() => intruder.dispose());
  intruder.start().catch(() => undefined);
  await waitFor("it hears that it is of another cluster", () =>
    failures(intruder).includes("refused: cluster-mismatch"),
  );
  for (const member of members.slice(0, 2)) {
    await waitFor("it is told the same", () => failures(member).includes("refused: cluster-mismatch"));
  }
  await assertReplicates(members.slice(0, 2), "without it");
  assert.equal(intruder.log.includes(readyText), false);
  await intruder.dispose();
  await members[2]!.start();
  await assertReplicates(members, "with the right one");
});

test("peer TLS: a plaintext peer cannot connect to a TLS port", async () => {
  const [port] = await freePorts(1);
  await using member = await startMember({ peerUrl: `https://127.0.0.1:${port}`, args: ["--peer-auto-tls"] });
  const socket = connectTcp(port!, "127.0.0.1", () => socket.write('{"purpose":"members"}\n'));
  await closed(socket);
  await waitFor("the log says why", () =>
    rejections(member).includes("received plaintext or an unsupported TLS version"),
  );
  await put(member, "k", "v");
});
