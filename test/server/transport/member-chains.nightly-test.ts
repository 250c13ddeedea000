// Certificates as real PKIs issue them: intermediate CAs, several common names, legacy string types. Also plaintext and
// TLS on one port.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { type ConnectionOptions, connect as connectTls, createServer } from "node:tls";
import { httpGetText } from "../../../lib/net/system-http-get.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { connect } from "../../../sdk/index.ts";
import { dial } from "../../../server/peers/dial.ts";
import { encodeHello, encodeRejection, type Hello } from "../../../server/peers/hello.ts";
import { peerClientTls } from "../../../server/peers/peer-tls.ts";
import { unversioned } from "../../../server/peers/peer-versions.ts";
import { readCertificate } from "../../../tools/diagnostics/read-certificate.ts";
import { freePorts } from "../../support/free-ports.ts";
import { waitFor } from "../../support/wait.ts";
import { callAuth } from "../services/auth/open-streams.ts";
import { type CertificateFiles, distinguishedName, TestPki } from "./support/certificates.ts";
import { http1, http2 } from "./support/clients.ts";
import { derTag } from "./support/der.ts";
import { startCluster, startMember } from "./support/member.ts";

const hosts = ["127.0.0.1"];

function createPki(t: TestContext): TestPki {
  const pki = new TestPki();
  t.after(() => pki[Symbol.dispose]());
  return pki;
}

/** The options of a client that sends `leaf` followed by `others`. */
const presenting = (leaf: CertificateFiles, ...others: readonly CertificateFiles[]) => ({
  cert: [leaf, ...others].map(({ certPem }) => certPem).join(""),
  key: leaf.keyPem,
});

const tlsFlags = (prefix: "" | "peer-", { certFile, keyFile }: CertificateFiles, caFile: string): readonly string[] => [
  ...[`--${prefix}cert-file`, certFile, `--${prefix}key-file`, keyFile],
  ...[`--${prefix}trusted-ca-file`, caFile, `--${prefix}client-cert-auth`],
];

function concatenate(pki: TestPki, name: string, files: readonly string[]): string {
  const path = join(pki.folder, name);
  writeFileSync(path, files.map((file) => readFileSync(file, "utf8")).join(""));
  return path;
}

/** The client port's verdict: `accepted`, or the reason for the rejection. */
async function askClientPort(url: string, client: ConnectionOptions): Promise<string> {
  const options = { ...client, rejectUnauthorized: false, ALPNProtocols: ["http/1.1"] };
  const { status, body } = await http1(`${url}/version`, {}, options);
  return status === 200 ? "accepted" : body;
}

const membersHello: Hello = {
  purpose: "members",
  clusterId: 0n,
  from: 0n,
  to: 0n,
  peerUrls: [],
  directoryId: 0n,
  historyId: 0n,
  versions: unversioned,
};

/** The peer port's verdict. An accepted caller is sent the member list. */
async function askPeerPort(url: string, client: ConnectionOptions): Promise<string> {
  const socket = connectTls({ host: hosts[0], port: Number(new URL(url).port), ...client, rejectUnauthorized: false });
  socket.write(encodeHello(membersHello));
  let response = "";
  for await (const chunk of socket) response += chunk;
  return response.includes('"members"') ? "accepted" : response;
}

test("a CRL revokes intermediate CAs and matches issuers by decoded name, on the client and peer ports", async (t) => {
  const pki = createPki(t);
  const root = pki.authority("root");
  const [good, revoked, revokedInFile] = [
    root.subordinate("good"),
    root.subordinate("revoked"),
    root.subordinate("file"),
  ];
  const [ofGood, ofRevoked, listed] = [good.issue({}), revoked.issue({}), good.issue({})];
  const expiredNamesake = root.subordinate("revoked", { validUntilMs: Date.now() - 60_000 });
  const expiredTwin = root.recertify(revoked, { validUntilMs: Date.now() - 60_000 });
  const crlFile = concatenate(pki, "all.crl", [
    root.revoke([revoked.serial, revokedInFile.serial]),
    good.revoke([listed.serial], "pem", distinguishedName([derTag.printableString, Buffer.from("Good")])),
  ]);
  const caFile = concatenate(pki, "ca.pem", [root.certFile, revokedInFile.certFile]);
  const own = root.issue({ hosts });
  const [member] = await startCluster(t, {
    size: 1,
    clientScheme: "https",
    peerScheme: "https",
    args: () => [
      ...[...tlsFlags("", own, caFile), "--client-crl-file", crlFile],
      ...[...tlsFlags("peer-", own, caFile), "--peer-crl-file", crlFile],
    ],
  });
  for (const [name, client, expected] of [
    ["a valid intermediate", presenting(ofGood, good), /^accepted$/],
    [
      "a valid intermediate after an expired one of its name",
      presenting(ofGood, root.subordinate("good", { validUntilMs: Date.now() - 60_000 }), good),
      /^accepted$/,
    ],
    [
      "a revoked intermediate after an expired certificate of its key",
      presenting(ofRevoked, expiredTwin, revoked),
      /is revoked/,
    ],
    ["a revoked intermediate", presenting(ofRevoked, revoked), /is revoked/],
    [
      "a revoked intermediate after an expired one of its name",
      presenting(ofRevoked, expiredNamesake, revoked),
      /is revoked/,
    ],
    ["a revoked intermediate that only the CA file holds", presenting(revokedInFile.issue({})), /is revoked/],
    ["a CRL that encodes the issuer differently", presenting(listed, good), /is revoked/],
  ] as const) {
    await t.test(name, async () => {
      assert.match(await askClientPort(member!.endpoint, client), expected);
      assert.match(await askPeerPort(member!.peerUrl, client), expected);
    });
  }

  await t.test("a member does not connect to a revoked peer", async (t) => {
    const dialTo = async (peer: ReturnType<typeof presenting>): Promise<string> => {
      const server = createServer(peer, (socket) =>
        socket.on("error", () => undefined).end(encodeRejection("accepted")),
      );
      t.after(() => void server.close());
      await new Promise<void>((resolve) => server.listen(0, hosts[0], resolve));
      const { port } = server.address() as { port: number };
      const tls = () => peerClientTls({ ...own, trustedCaFile: caFile, crlFile });
      return dial(`https://${hosts[0]}:${port}`, membersHello, { clock: systemClock, timeoutMs: 30_000, tls }).then(
        ({ socket }) => {
          socket.destroy();
          return "accepted";
        },
        ({ message }: Error) => message,
      );
    };
    assert.equal(await dialTo(presenting(good.issue({ hosts }), good)), "accepted");
    assert.match(await dialTo(presenting(revoked.issue({ hosts }), revoked)), /is revoked/);
    assert.match(await dialTo(presenting(revoked.issue({ hosts }), expiredNamesake, revoked)), /is revoked/);
    assert.match(await dialTo(presenting(revoked.issue({ hosts }), expiredTwin, revoked)), /is revoked/);
    assert.match(await dialTo(presenting(revokedInFile.issue({ hosts }))), /is revoked/);
  });
});

test("the user is the last common name, in any string type; partial wildcards match no host", async (t) => {
  const pki = createPki(t);
  const authority = pki.authority("authority");
  const [member] = await startCluster(t, {
    size: 1,
    clientScheme: "https",
    args: () => [
      ...tlsFlags("", authority.issue({ hosts }), authority.certFile),
      "--client-cert-allowed-hostname=api.example.com",
    ],
  });
  const connectAs = async (...commonNames: readonly (readonly [number, Buffer])[]) => {
    const own = authority.issue({ subject: distinguishedName(...commonNames), hosts: ["*.example.com"] });
    const client = await connect({ endpoints: member!.endpoint, tls: { ca: authority.certPem, ...presenting(own) } });
    t.after(() => client.close());
    return client;
  };
  const utf8 = (text: string) => [derTag.utf8String, Buffer.from(text)] as const;
  const root = await connectAs(utf8("root"));
  for (const name of ["root", "alice", "rené"]) {
    await callAuth(root, "userAdd", { name, password: "", options: { noPassword: true }, hashedPassword: "" });
  }
  await callAuth(root, "userGrantRole", { user: "root", role: "root" });
  await callAuth(root, "enable", {});

  const utf32 = Buffer.from([..."rené"].flatMap((letter) => [0, 0, 0, letter.codePointAt(0)!]));
  for (const [title, user, commonNames] of [
    ["CN=Users/CN=alice", "alice", [utf8("Users"), utf8("alice")]],
    ["CN=root/CN=alice", "alice", [utf8("root"), utf8("alice")]],
    ["T61String", "rené", [[derTag.t61String, Buffer.from("rené", "latin1")]]],
    ["UniversalString", "rené", [[derTag.universalString, utf32]]],
  ] as const) {
    await t.test(title, async () => {
      const client = await connectAs(...commonNames);
      // Only root and the user itself may read a user.
      await callAuth(client, "userGet", { name: user });
      await assert.rejects(callAuth(client, "userGet", { name: "root" }), { code: "PERMISSION_DENIED" });
    });
  }
  await t.test("a*.example.com", async () => {
    const partial = presenting(authority.issue({ hosts: ["a*.example.com"] }));
    assert.match(await askClientPort(member!.endpoint, partial), /none of the allowed host names/);
  });
});

test("a reloaded CRL closes the connection that a member has dialled to the revoked peer", async (t) => {
  const pki = createPki(t);
  const root = pki.authority("root");
  const own = [root.issue({ hosts }), root.issue({ hosts })] as const;
  const crlFile = concatenate(pki, "peers.crl", [root.revoke([])]);
  const [first] = await startCluster(t, {
    size: 2,
    clientScheme: "http",
    peerScheme: "https",
    args: (i) => [...tlsFlags("peer-", own[i]!, root.certFile), ...(i === 0 ? ["--peer-crl-file", crlFile] : [])],
  });
  concatenate(pki, "peers.crl", [root.revoke([own[1].serial])]);
  await waitFor("the member rejects the peer", () => /peer is unreachable.*is revoked/.test(first!.log));
});

test("a CA file that holds only an intermediate CA works for clients, peers, the SDK and diagnostics", async (t) => {
  const pki = createPki(t);
  const root = pki.authority("root");
  const [intermediate, sibling] = [root.subordinate("intermediate"), root.subordinate("sibling")];
  const own = intermediate.issue({ hosts });
  const caFile = concatenate(pki, "ca.pem", [intermediate.certFile]);
  const [member] = await startCluster(t, {
    size: 2,
    clientScheme: "https",
    peerScheme: "https",
    args: () => [...tlsFlags("", own, caFile), ...tlsFlags("peer-", own, caFile)],
  });
  const { endpoint } = member!;
  const tls = { ca: intermediate.certPem, ...presenting(intermediate.issue({})) };
  await using client = await connect({ endpoints: endpoint, tls });
  assert.equal(await client.kv.get("k", { serializable: true }), undefined);
  assert.match(await httpGetText(endpoint, "/version", tls), /etcdserver/);
  const report = await readCertificate(endpoint, { tls, signal: undefined, timeoutMs: 30_000, isPeer: false });
  assert.deepEqual([report?.isForHost, report?.distrust], [true, undefined]);

  // Trust does not extend to the root, in either direction.
  const ofSibling = presenting(sibling.issue({}), sibling, root);
  assert.match(await askClientPort(endpoint, ofSibling), /not trusted/);
  await assert.rejects(httpGetText(endpoint, "/version", { ...tls, ca: sibling.certPem }), /unable to (verify|get)/);

  concatenate(pki, "ca.pem", [intermediate.certFile, sibling.certFile]);
  await waitFor("the CA file is reloaded", async () => (await askClientPort(endpoint, ofSibling)) === "accepted");
});

test("http:// and https:// on one port serve gRPC, HTTP/2 and HTTP/1.1, and TLS still requires a certificate", async (t) => {
  const authority = createPki(t).authority("authority");
  const [port, peerPort] = await freePorts(2);
  const [plain, secure] = [`http://127.0.0.1:${port}`, `https://127.0.0.1:${port}`];
  await using _member = await startMember({
    clientUrls: `${secure},${plain}`,
    peerUrl: `http://127.0.0.1:${peerPort}`,
    args: tlsFlags("", authority.issue({ hosts }), authority.certFile),
  });
  const tls = { ca: authority.certPem, ...presenting(authority.issue({})) };
  for (const url of [plain, secure]) {
    await using client = await connect({ endpoints: url, ...(url === secure ? { tls } : {}) });
    await client.kv.put("k", url);
    for (const get of [http1, http2]) assert.equal((await get(`${url}/version`, {}, tls)).status, 200, url);
  }
  assert.match(await askClientPort(secure, {}), /certificate is missing/);
});
