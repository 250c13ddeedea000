// Tests that the client, peer and metrics ports reject invalid certificates, and that rotation does not disturb valid
// clients.

import assert from "node:assert/strict";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { type ClientHttp2Session, connect as connectHttp2 } from "node:http2";
import { connect as connectTcp, type Socket } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { type ConnectionOptions, connect as connectTls } from "node:tls";
import { encodeHello } from "../../../server/peers/hello.ts";
import { unversioned } from "../../../server/peers/peer-versions.ts";
import { freePorts } from "../../support/free-ports.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { type CertificateFiles, TestPki } from "./support/certificates.ts";
import { http2On } from "./support/clients.ts";

const here = ["127.0.0.1", "localhost"];

/** Sends `request` after connecting and returns the response. */
function exchange(socket: Socket, event: "connect" | "secureConnect", request: string): Promise<string> {
  return new Promise((resolve) => {
    let answer = "";
    socket.on(event, () => socket.write(request));
    socket.on("data", (chunk) => {
      answer += chunk.toString("latin1");
      // A peer response is one line, and the connection may stay open.
      if (request.startsWith("{") && answer.endsWith("\n")) socket.destroy();
    });
    socket.on("error", () => undefined);
    socket.on("close", () => resolve(answer));
  });
}

const page = "GET /health HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n";
const hello = encodeHello({
  purpose: "members",
  clusterId: 0n,
  from: 0n,
  to: 0n,
  directoryId: 0n,
  historyId: 0n,
  peerUrls: [],
  versions: unversioned,
});

test("every port rejects clients without a valid certificate", async (t) => {
  using pki = new TestPki();
  const [authority, stranger] = [pki.authority("authority"), pki.authority("authority")];
  const issue = (options: Parameters<typeof authority.issue>[0] = {}) =>
    authority.issue({ commonName: "good", hosts: here, ...options });
  const server = issue();
  const revoked = issue();
  const crlFile = authority.revoke([revoked.serial]);
  const [peerPort] = await freePorts(1);
  const peerUrl = `https://127.0.0.1:${peerPort}`;
  const sideFlags = (prefix: string): readonly string[] => [
    ...[`--${prefix}cert-file`, server.certFile, `--${prefix}key-file`, server.keyFile],
    ...[`--${prefix}trusted-ca-file`, authority.certFile, `--${prefix}client-cert-auth`],
    ...[`--${prefix === "" ? "client-" : prefix}crl-file`, crlFile],
  ];
  await using member = await startLocalMember(tempDir(t), undefined, [
    ...["--listen-client-urls=https://127.0.0.1:0", "--listen-metrics-urls=https://127.0.0.1:0"],
    ...[`--listen-peer-urls=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`],
    ...[...sideFlags(""), ...sideFlags("peer-")],
    ...["--client-cert-allowed-hostname=localhost", "--peer-cert-allowed-cn=good"],
  ]);

  const hourMs = 3600_000;
  const elsewhere = { commonName: "bad", hosts: ["10.1.2.3"] };
  const selfMade = pki.authority("good");
  const identities: readonly (readonly [string, CertificateFiles | undefined])[] = [
    ["no certificate", undefined],
    ["another authority of the same name", stranger.issue({ commonName: "good", hosts: here })],
    ["that authority itself", stranger],
    ["one of its own making", selfMade],
    ["expired", issue({ validUntilMs: Date.now() - 60_000 })],
    ["not valid yet", issue({ validFromMs: Date.now() + hourMs })],
    ["revoked", revoked],
    ["of another name", issue(elsewhere)],
    ["for servers alone", issue({ usage: "server" })],
    ["expired and of another name", issue({ ...elsewhere, validUntilMs: Date.now() - 60_000 })],
  ];
  const ways: readonly (readonly [string, ConnectionOptions])[] = [
    ["TLS 1.2", { maxVersion: "TLSv1.2" }],
    ["TLS 1.3", { minVersion: "TLSv1.3" }],
    ["TLS 1.2 for HTTP/1.1", { maxVersion: "TLSv1.2", ALPNProtocols: ["http/1.1"] }],
    ["TLS 1.3 for HTTP/1.1", { minVersion: "TLSv1.3", ALPNProtocols: ["http/1.1"] }],
  ];
  const good = issue({ usage: "client" });
  const weak = "DEFAULT@SECLEVEL=0";
  const handshakes: readonly (readonly [string, ConnectionOptions])[] = [
    ["TLS 1.0", { minVersion: "TLSv1", maxVersion: "TLSv1", ciphers: weak }],
    ["TLS 1.1", { minVersion: "TLSv1.1", maxVersion: "TLSv1.1", ciphers: weak }],
    ["a block cipher", { maxVersion: "TLSv1.2", ciphers: "ECDHE-ECDSA-AES128-SHA" }],
    ["no forward secrecy", { maxVersion: "TLSv1.2", ciphers: "AES128-GCM-SHA256" }],
    ["an anonymous cipher suite", { maxVersion: "TLSv1.2", ciphers: `AECDH-AES128-SHA:${weak}` }],
  ];

  for (const [name, url, request, welcome] of [
    ["clients", member.clientUrls[0]!, page, /^HTTP\/1\.1 200/],
    ["metrics", member.metricsUrls[0]!, page, /^HTTP\/1\.1 200/],
    ["members", peerUrl, hello, /^\{"kind":"members"/],
  ] as const) {
    const port = Number(new URL(url).port);
    const ask = (identity: CertificateFiles | undefined, options: ConnectionOptions): Promise<string> => {
      const own = identity === undefined ? {} : { cert: identity.certPem, key: identity.keyPem };
      const target = { host: "127.0.0.1", port, ca: authority.certPem, ...own, ...options };
      return exchange(connectTls(target), "secureConnect", request);
    };
    for (const [way, options] of ways) assert.match(await ask(good, options), welcome, `${name}: good, ${way}`);

    let refused = 0;
    const expectRefusal = (answer: string, what: string): void => {
      // Match the status line only: a rejection quotes the certificate's random serial number.
      assert.doesNotMatch(answer, /HTTP\/1\.[01] 200|"members"/, `${name}: ${what}`);
      refused++;
    };
    for (const [what, identity] of identities) {
      for (const [way, options] of ways) expectRefusal(await ask(identity, options), `${what}, ${way}`);
    }
    for (const [what, options] of handshakes) expectRefusal(await ask(good, options), what);
    for (const bytes of [page, hello, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"]) {
      expectRefusal(
        await exchange(connectTcp(port, "127.0.0.1"), "connect", bytes),
        `without TLS: ${bytes.slice(0, 5)}`,
      );
    }
    t.diagnostic(`${name}: ${refused} refused, 0 accepted`);
    assert(refused >= 40);
  }
});

test("rotating certificates and CAs under load does not affect valid clients", async (t) => {
  using pki = new TestPki();
  const [servers, before, after] = [pki.authority("servers"), pki.authority("before"), pki.authority("after")];
  const server = servers.issue({ hosts: here });
  const trusted = join(pki.folder, "trusted.pem");
  copyFileSync(before.certFile, trusted);
  await using member = await startLocalMember(tempDir(t), undefined, [
    ...["--listen-client-urls=https://127.0.0.1:0", "--cert-file", server.certFile, "--key-file", server.keyFile],
    ...["--client-cert-auth", "--trusted-ca-file", trusted],
  ]);
  const port = Number(new URL(member.clientUrls[0]!).port);
  const open = (identity: CertificateFiles): ClientHttp2Session => {
    const { certPem: cert, keyPem: key } = identity;
    const tls = { host: "127.0.0.1", port, ca: servers.certPem, cert, key, ALPNProtocols: ["h2"] };
    const session = connectHttp2("https://localhost", { createConnection: () => connectTls(tls) });
    return session.on("error", () => undefined);
  };
  const isServed = (session: ClientHttp2Session): Promise<boolean> =>
    new Promise((resolve) => {
      const end = (isGood: boolean): void => {
        session.off("close", onClose);
        resolve(isGood);
      };
      const onClose = (): void => end(false);
      session.on("close", onClose);
      http2On(session, "/health").then(
        ({ status }) => end(status === 200),
        () => end(false),
      );
    });
  const getsIn = async (identity: CertificateFiles): Promise<boolean> => {
    const session = open(identity);
    try {
      return await isServed(session);
    } finally {
      session.destroy();
    }
  };

  const old = before.issue({ commonName: "old" });
  const recent = after.issue({ commonName: "recent" });
  // Count failures of both persistent and reconnecting clients.
  const counts = { served: 0, failed: 0 };
  let [areOldGood, isOver] = [true, false];
  const count = (isGood: boolean): void => {
    if (isGood) counts.served++;
    else counts.failed++;
  };
  const staying = Array.from({ length: 8 }, () => open(old));
  const load = [
    ...staying.map(async (session) => {
      while (!isOver) count(await isServed(session));
    }),
    (async () => {
      while (areOldGood) count(await getsIn(old));
    })(),
  ];
  assert.equal(await getsIn(recent), false);
  const replaced = servers.issue({ hosts: here, into: server }).serial.toString("hex");
  await waitFor("the new certificate is shown", async () => {
    const session = open(old);
    await isServed(session);
    const { socket } = session as unknown as { socket?: { getPeerX509Certificate?: () => { serialNumber: string } } };
    const serial = socket?.getPeerX509Certificate?.().serialNumber.toLowerCase();
    session.destroy();
    return serial === replaced;
  });
  writeFileSync(trusted, before.certPem + after.certPem);
  await waitFor("the new authority is trusted", () => getsIn(recent));
  areOldGood = false;
  await load.at(-1);
  copyFileSync(after.certFile, trusted);
  await waitFor("the old one is not", async () => !(await getsIn(old)));
  assert(await getsIn(recent));
  isOver = true;
  await Promise.all(load);
  for (const session of staying) session.destroy();
  t.diagnostic(`${counts.served} requests served, ${counts.failed} failed`);
  assert.equal(counts.failed, 0);
  assert(readFileSync(trusted, "utf8") === after.certPem);
});
