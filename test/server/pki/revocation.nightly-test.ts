// The revocation of client certificates.
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { connect as connectHttp2, constants } from "node:http2";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { connect as connectTls, type TLSSocket } from "node:tls";
import { CertificatesDefinition } from "../../../proto/gen/quoratepb/certificate.ts";
import { renewableUnit } from "../../../proto/renewable-certificate.ts";
import { Mutex } from "../../../recipes/index.ts";
import { method } from "../../../sdk/call/methods.ts";
import { clientOptionsFromEnv, connect } from "../../../sdk/index.ts";
import { systemUser } from "../../../server/core/state/auth/auth-command.ts";
import { listCertificates, recordCertificate, renewCertificate } from "../../../server/pki/client-certificates.ts";
import { leafFileOf } from "../../../server/pki/pki-paths.ts";
import { credentialOf, revocationPrefix, revokedFromMs } from "../../../server/pki/revocation.ts";
import { RevocationStore } from "../../../server/pki/revocation-store.ts";
import { createAuthority, signLeaf } from "../../../server/pki/x509.ts";
import { dayMs, generateKeys, keyPem } from "../../../server/transport/tls/x509-library.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { asRoot, ManagedCluster, mustRunCli, type Node } from "./managed-cluster.ts";

interface Tls {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

const renewMethod = method(CertificatesDefinition, CertificatesDefinition.methods.certificateRenew, "write");
const longTimeouts = { connectTimeout: "1m", requestTimeout: "1m" } as const;
const tlsOf = (path: string): Tls => JSON.parse(readFileSync(path, "utf8")).tls;
const serialOf = ({ cert }: Tls): string => new X509Certificate(cert).serialNumber;
const failureOf = async (node: Node, ...args: string[]): Promise<string> =>
  (await runInProcess([`--pki-dir=${node.pki.path}`, ...args])).stderr;

/** Runs `app create` or `app reissue`, and returns the credentials. */
async function issue(node: Node, verb: "create" | "reissue", name: string): Promise<Tls> {
  return JSON.parse(await asRoot(node, "app", verb, name, "--output=-")).tls;
}

/** Returns an unrecorded, renewable certificate whose serial number has no issue time, like those of earlier builds. */
async function issueUntimed(node: Node, user: string): Promise<Tls> {
  const { privateKey, publicKey } = generateKeys();
  const profile = { unit: renewableUnit(90 * dayMs), commonName: user, hosts: [], ttlMs: 90 * dayMs, firstIssuedMs: 0 };
  const cert = await signLeaf(node.pki.authority("client"), publicKey, profile, Date.now());
  return { ca: node.pki.trusted("client").join(""), cert, key: keyPem(privateKey) };
}

async function renew(node: Node, tls: Tls, certificate = tls.cert): Promise<Tls> {
  await using client = await connect({ endpoints: node.clientUrl, tls, ...longTimeouts });
  return {
    ...tls,
    cert: (await client.raw.call(renewMethod, { certificate, fileId: "", sourceExpiresMs: 0n })).certificate,
  };
}

async function open(node: Node, tls: Tls): Promise<TLSSocket> {
  const port = Number(new URL(node.clientUrl).port);
  const socket = connectTls({ host: "127.0.0.1", port, ...tls, ALPNProtocols: ["http/1.1"] });
  await once(socket, "secureConnect");
  return socket;
}

/** Returns, for each certificate, whether the member serves a new connection with it. */
async function accepted(node: Node, ...all: Tls[]): Promise<boolean[]> {
  await node.member!.replica.readBarrier();
  return Promise.all(
    all.map(async (tls) => {
      const socket = await open(node, tls);
      socket.write("GET /version HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close\r\n\r\n");
      const response = await text(socket);
      assert.match(response, /^HTTP\/1.1 (200|403.*client certificate \w+ is revoked)/s);
      return response.startsWith("HTTP/1.1 200");
    }),
  );
}

test("a leaked file is replaced and revoked under traffic, with no failed call", async () => {
  await using cluster = new ManagedCluster();
  const { founder, token } = await cluster.init();
  // The second member receives this revocation in a snapshot.
  const earlier = await issue(founder, "create", "shop");
  await asRoot(founder, "app", "revoke", "shop");
  const nodes = [founder, await cluster.join(founder, token)];
  const path = join(cluster.dir, "shop.json");
  await asRoot(founder, "app", "create", "shop", "--keys=data", `--output=${path}`);
  const leaked = tlsOf(path);
  const stolen = await Promise.all(nodes.map((node) => open(node, leaked)));
  const areClosed = Promise.all(stolen.map((socket) => once(socket.resume(), "close")));
  await using thief = await connect({ endpoints: nodes[1]!.clientUrl, tls: leaked, ...longTimeouts });

  await using client = await connect(clientOptionsFromEnv(longTimeouts, { QUORATECTL_CONTEXT: path }));
  await using lock = await new Mutex(client, "data/lock").acquire();
  const watch = client.watch({ prefix: "data/k" }, { startRevision: 1n });
  const seen: string[] = [];
  const watching = (async () => {
    for await (const { events } of watch) seen.push(...events.map(({ key }) => key));
  })();
  const written: string[] = [];
  let isDone = false;
  const write = async (writer: number): Promise<void> => {
    for (let count = 0; !isDone; count++) {
      await client.kv.put(`data/k${writer}/${count}`, "");
      written.push(`data/k${writer}/${count}`);
    }
  };
  await asRoot(nodes[1]!, "app", "reissue", "shop", `--output=${path}`);
  await asRoot(nodes[1]!, "app", "revoke", "shop", `--keep=${path}`, "--after=1h");
  // The application's connection still has the leaked certificate.
  const writing = Promise.all([0, 1, 2].map(write));
  const moreWrites = (): Promise<unknown> => {
    const target = written.length + 20;
    return Promise.race([writing, waitFor("more keys are written", () => written.length >= target)]);
  };
  try {
    await moreWrites();
    await thief.kv.get("data/k");
    await cluster.advance(3600_000);
    await areClosed;
    await waitFor("the application has reconnected", () => evictionsOf(cluster, leaked) > stolen.length + 1);
    await moreWrites();
  } finally {
    isDone = true;
  }
  await writing;
  await waitFor("the watch has every write", () => seen.length >= written.length);
  assert.deepEqual(seen.toSorted(), written.toSorted());
  await watch.close();
  await watching;
  assert.equal(lock.signal.aborted, false);
  assert.equal(await new Mutex(client, "data/lock").tryAcquire(), undefined);
  await assert.rejects(thief.kv.get("data/k", { timeout: "300ms" }));
  for (const node of nodes) assert.deepEqual(await accepted(node, earlier, leaked, tlsOf(path)), [false, false, true]);
});

const evictionsOf = ({ log }: ManagedCluster, tls: Tls): number =>
  log.filter((line) => line.includes(`${serialOf(tls)} is revoked`)).length;

test("a revocation covers renewals and unrecorded certificates, and outlasts the user and the cluster", async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const [first, second] = [await issue(founder, "create", "shop"), await issue(founder, "reissue", "shop")];
  const [untimed, other] = [await issueUntimed(founder, "shop"), await issue(founder, "create", "other")];
  await cluster.advance(31 * dayMs);
  await asRoot(founder, "cert", "revoke", serialOf(first), "--after=1h");
  const renewedInOverlap = await renew(founder, first);
  // A later revocation does not postpone it.
  const repeated = await asRoot(founder, "cert", "revoke", serialOf(first), "--after=100h", "--write-out=simple");
  assert.match(repeated, /takes effect by .*\nIt does not postpone an earlier revocation/);
  await cluster.advance(3600_000);
  assert.deepEqual(await accepted(founder, first, renewedInOverlap, second, untimed), [false, false, true, true]);
  await assert.rejects(renew(founder, second, first.cert), { message: /it is revoked/ });
  const revokedFile = join(cluster.dir, "revoked.json");
  writeFileSync(revokedFile, JSON.stringify({ version: 1, endpoints: [founder.clientUrl], tls: first }));
  await waitFor("the CLI names the revocation", async () => {
    const { stderr } = await runInProcess([`--context=${revokedFile}`, "--dial-timeout=500ms", "get", "a"]);
    return stderr.includes(`Error: the client certificate ${serialOf(first)} is revoked\n`);
  });

  const kept = join(cluster.dir, "kept.pem");
  writeFileSync(kept, first.cert);
  assert.match(await failureOf(founder, "app", "revoke", "shop", `--keep=${kept}`), /to keep is already revoked/);
  assert.match(await failureOf(founder, "app", "revoke", "other", `--keep=${kept}`), /for another user/);
  assert.match(await failureOf(founder, "cert", "revoke", "--all-of=shoop"), /does not exist/);
  assert.match(await failureOf(founder, "cert", "revoke", serialOf(untimed)), /revoke by file or by user/);
  assert.match(await failureOf(founder, "cert", "revoke", leafFileOf(founder.pki.path, "server")), /replace the CAs/);
  writeFileSync(kept, second.cert);
  await asRoot(founder, "app", "revoke", "shop", `--keep=${kept}`, "--after=1h");
  await cluster.advance(1000);
  const [renewedUntimed, renewedSecond] = [await renew(founder, untimed), await renew(founder, second)];
  await asRoot(founder, "app", "revoke", "shop", `--keep=${kept}`, "--after=100h");
  await cluster.advance(3600_000);
  assert.deepEqual(await accepted(founder, untimed, renewedUntimed, renewedSecond), [false, false, true]);

  // The CLI's clock is a month behind the member's, and its new certificate works nevertheless.
  await asRoot(founder, "user", "delete", "shop");
  const third = await issue(founder, "create", "shop");
  await cluster.stop(founder);
  await cluster.start(founder);
  assert.deepEqual(await accepted(founder, second, renewedSecond, third, other), [false, false, true, true]);
  const records: { serialNumber: string; isRevoked: boolean }[] = JSON.parse(await asRoot(founder, "cert", "list"));
  assert.deepEqual(
    records.flatMap(({ serialNumber, isRevoked }) => (isRevoked ? [] : serialNumber)).sort(),
    [serialOf(third), serialOf(other)].sort(),
  );

  // Earlier builds deleted a user without revoking anything.
  await founder.member!.replica.proposeInternal({ kind: "user-delete", name: "other" }, systemUser);
  assert.deepEqual(await accepted(founder, other, await issue(founder, "create", "other")), [false, true]);

  // Their certificates have no issue time, and `user add` does not revive those either.
  const legacy = await issueUntimed(founder, "legacy");
  const record = { user: "legacy", serialNumber: serialOf(legacy), issuedMs: 0, expiresMs: 2 ** 47, isRenewable: true };
  await recordCertificate(founder.member!.replica, record, systemUser);
  await asRoot(founder, "user", "add", "legacy", "--no-password");
  assert.deepEqual(await accepted(founder, legacy), [false]);

  const { recoveryKey } = JSON.parse(await asRoot(founder, "cert", "create-recovery-key"));
  const [snapshot, restored] = [join(cluster.dir, "snapshot.db"), await cluster.define("init")];
  await asRoot(founder, "snapshot", "save", snapshot);
  await cluster.stop(founder);
  const flags = [`--data-dir=${restored.dataDir}`, `--recovery-key=${recoveryKey}`, "--max-session-ttl=0"];
  await mustRunCli("snapshot", "restore", snapshot, ...flags);
  await cluster.start(restored);
  assert.deepEqual(await accepted(restored, renewedInOverlap, renewedSecond, third), [false, false, true]);
});

test("an evicted connection starts no request, and a member replaces its revoked root.pem", async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const file = leafFileOf(founder.pki.path, "root");
  const pem = readFileSync(file, "utf8");
  const leaked = { ca: founder.pki.trusted("client").join(""), cert: pem, key: pem };
  const session = connectHttp2(founder.clientUrl, leaked);
  const headers = { ":method": "POST", ":path": "/etcdserverpb.Auth/AuthDisable", "content-type": "application/grpc" };
  const unfinished = session.request(headers).on("error", () => undefined);
  const isRefused = new Promise((resolve) => unfinished.once("close", () => resolve(unfinished.rstCode)));
  await once(session, "connect");
  await new Promise((resolve) => session.ping(resolve));
  const isClosed = once(session, "close");

  await asRoot(founder, "cert", "revoke", file);
  assert.equal(await isRefused, constants.NGHTTP2_REFUSED_STREAM);
  await isClosed;
  assert.deepEqual(await accepted(founder, leaked), [false]);
  for (const args of [["--all-of=root"], [file]]) {
    const { settings } = founder.member!.replica.machine;
    const isValid = () => revokedFromMs(settings, credentialOf(founder.pki.leaf("root")!)) === Infinity;
    await waitFor("root.pem is replaced", isValid, 20_000);
    await asRoot(founder, "cert", "revoke", ...args);
  }
  assert.match(cluster.log.join("\n"), /revoked client certificates.*"audit":"certificate.revoke","commonName":"root"/);
});

test("the stored revocations are limited, and dropping one revives no certificate", async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const { replica } = founder.member!;
  const { settings } = replica.machine;
  const nowMs = Date.now();
  const store = (atMs = nowMs) => new RevocationStore(replica, systemUser, atMs, { maxKeys: 1, maxUsers: 2 });
  const isRevoked = (user: string, firstIssuedMs: number): boolean =>
    revokedFromMs(settings, { user, keyId: undefined, firstIssuedMs }) !== Infinity;
  for (const [index, user] of ["a", "b", "c"].entries()) await store(nowMs + index).beforeUserDelete(user);
  assert.equal(isRevoked("a", nowMs), false);
  await store(nowMs + 10).beforeUserAdd("a");
  assert.deepEqual([isRevoked("a", nowMs), isRevoked("a", nowMs + 10), isRevoked("root", 0)], [true, false, false]);

  await store().revokeKey("first", { effectiveMs: 0, expiresMs: nowMs });
  const second = { effectiveMs: 0, expiresMs: nowMs + 30 * dayMs };
  await assert.rejects(store().revokeKey("second", second), /revoke by user instead/);
  await store(nowMs + 8 * dayMs).revokeKey("second", second);
  assert.deepEqual(
    settings.list(revocationPrefix).map(([name]) => name.slice(revocationPrefix.length)),
    ["horizon", "key/second", "user/a", "user/c"],
  );

  // A request that was admitted before auth was enabled has no principal, and must not displace records.
  const record = { user: "a", serialNumber: "01", issuedMs: 0, expiresMs: 1, isRenewable: false };
  await recordCertificate(replica, record, systemUser);
  await assert.rejects(recordCertificate(replica, { ...record, serialNumber: "02", issuedMs: nowMs }, undefined));
  assert.deepEqual(listCertificates(settings), [record]);
});

test("a renewal is the same credential as the certificate that it renews", async () => {
  const nowMs = Date.now();
  const authority = await createAuthority("CA", nowMs);
  const profile = { unit: renewableUnit(90 * dayMs), commonName: "shop", hosts: [], ttlMs: 90 * dayMs };
  const issued = new X509Certificate(await signLeaf(authority, generateKeys().publicKey, profile, nowMs));
  const renewed = await renewCertificate(authority, issued, { user: "shop", ttlMs: profile.ttlMs }, nowMs + 45 * dayMs);
  assert(renewed instanceof X509Certificate);
  assert.deepEqual(credentialOf(renewed), { ...credentialOf(issued), firstIssuedMs: nowMs });
});
