// Tests the --auto-tls certificate, certificate name extraction and CRL parsing.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { createPrivateKey, X509Certificate } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { createRandom } from "../../../lib/seeded-random.ts";
import { certificateNames, normalizeSerial, pemBlocks } from "../../../server/transport/tls/certificate.ts";
import { Revocations } from "../../../server/transport/tls/revocations.ts";
import { createSelfSigned, loadOrCreateSelfSigned } from "../../../server/transport/tls/self-signed.ts";
import { requires } from "../../support/requirements.ts";
import { TestPki } from "./support/certificates.ts";
import { derInteger, derObjectId, derTime } from "./support/der.ts";

const nowMs = Date.parse("2024-06-11T12:00:00Z");

test("a self-signed certificate has the requested hosts and validity", async (t) => {
  const hosts = ["localhost", "node-1.example.com", "127.0.0.1", "::1", "2001:db8::ff00:42:8329", "::ffff:10.0.0.1"];
  const { keyPem, certificatePem } = await createSelfSigned({ hosts, validYears: 1, nowMs });
  const certificate = new X509Certificate(certificatePem);
  assert(certificate.verify(certificate.publicKey));
  assert(certificate.checkPrivateKey(createPrivateKey(keyPem)));
  assert.equal(certificate.ca, false);
  assert.equal(Date.parse(certificate.validFrom), nowMs - 24 * 3600_000);
  assert.equal(Date.parse(certificate.validTo), nowMs + 365 * 24 * 3600_000);
  assert.equal(certificate.subject, "O=quorate");
  for (const host of ["localhost", "node-1.example.com"]) assert.equal(certificate.checkHost(host), host);
  for (const address of ["127.0.0.1", "::1", "2001:db8::ff00:42:8329"])
    assert.equal(certificate.checkIP(address), address);
  assert.equal(certificate.checkHost("elsewhere.example.com"), undefined);
  const names = certificateNames(certificate);
  assert.equal(normalizeSerial(certificate.serialNumber), certificate.serialNumber.toLowerCase().replace(/^0+/, ""));
  assert.deepEqual(names.dnsNames, ["localhost", "node-1.example.com"]);
  assert.deepEqual(names.ipAddresses, ["127.0.0.1", "::1", "2001:db8::ff00:42:8329", "10.0.0.1"]);
  await t.test("OpenSSL reads it", requires("openssl"), () => {
    const openssl = spawnSync("openssl", ["x509", "-noout", "-text"], { input: certificatePem, encoding: "utf8" });
    assert.equal(openssl.status, 0, openssl.stderr);
    assert.match(openssl.stdout, /ecdsa-with-SHA256/);
    assert.match(openssl.stdout, /TLS Web Server Authentication, TLS Web Client Authentication/);
    assert.match(openssl.stdout, /DNS:node-1\.example\.com/);
    assert.match(openssl.stdout, /X509v3 Key Usage: critical\s+Digital Signature\n/);
  });
});

test("a stored self-signed certificate is reused until it expires", async () => {
  const folder = join(mkdtempSync(join(tmpdir(), "quorate-self-signed-")), "fixtures", "client");
  try {
    const options = { hosts: ["localhost"], validYears: 1, nowMs: Date.now() };
    const { keyFile, certFile } = await loadOrCreateSelfSigned(folder, options);
    const before = readFileSync(certFile, "utf8");
    assert.deepEqual(await loadOrCreateSelfSigned(folder, options), { keyFile, certFile });
    assert.equal(readFileSync(certFile, "utf8"), before);
    assert.equal(statSync(keyFile).mode & 0o777, 0o600);
    await assert.rejects(
      () => loadOrCreateSelfSigned(folder, { ...options, nowMs: Date.now() + 2 * 366 * 24 * 3600_000 }),
      /has expired/,
    );
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
});

test("der: integers stay positive, and object IDs and times are encoded as X.509 requires", () => {
  assert.equal(derInteger(Buffer.from([0x00, 0x80])).toString("hex"), "02020080");
  assert.equal(derInteger(Buffer.from([0x00, 0x00, 0x7f])).toString("hex"), "02017f");
  assert.equal(derInteger(Buffer.from([0])).toString("hex"), "020100");
  assert.equal(derObjectId("1.2.840.10045.4.3.2").toString("hex"), "06082a8648ce3d040302");
  assert.equal(derTime(Date.parse("2049-12-31T23:59:59Z")).toString("latin1").slice(2), "491231235959Z");
  assert.equal(derTime(Date.parse("2050-01-01T00:00:00Z")).toString("latin1").slice(2), "20500101000000Z");
});

test("CRLs are parsed from PEM and DER, and apply only to their issuer", async () => {
  using pki = new TestPki();
  const one = pki.authority("authority one");
  const two = pki.authority("authority two");
  const leaf = one.issue({ commonName: 'müller, "o"', hosts: ["a, DNS:b"] });
  const certificate = new X509Certificate(leaf.certPem);
  assert.equal(certificateNames(certificate).commonName, 'müller, "o"');
  assert.deepEqual(certificateNames(certificate).dnsNames, ["a, DNS:b"]);
  const listed = async (file: string): Promise<boolean> =>
    (await Revocations.load(readFileSync(file), undefined)).check([certificate]) !== undefined;
  for (const format of ["pem", "der"] as const) {
    assert.equal(await listed(one.revoke([leaf.serial], format)), true);
    assert.equal(await listed(one.revoke([two.serial], format)), false);
    assert.equal(await listed(one.revoke([], format)), false);
    assert.equal(await listed(two.revoke([leaf.serial], format)), false);
  }
  const many = Array.from({ length: 20_000 }, (_, i) => Buffer.from(`serial${i}`));
  assert.equal(await listed(one.revoke([...many, leaf.serial])), true);
  assert.deepEqual(["00FF01", "-01", "-81"].map(normalizeSerial), ["ff01", "ff", "ff7f"]);
});

test("malformed certificates and CRLs fail with an ordinary error", async (t) => {
  const seed = Number(process.env["QUORATE_SEED"] ?? 77);
  t.diagnostic(`QUORATE_SEED=${seed}`);
  const random = createRandom(seed);
  using pki = new TestPki();
  const authority = pki.authority("authority");
  const leaf = authority.issue({ commonName: "a", hosts: ["b", "127.0.0.1"] });
  const { raw } = new X509Certificate(leaf.certPem);
  for (let round = 0; round < 2_000; round++) {
    const bytes = Buffer.from(raw);
    for (let i = random.below(4); i >= 0; i--) bytes[random.below(bytes.length)] = random.below(256);
    const cut = bytes.subarray(0, random.below(8) === 0 ? random.below(bytes.length) : bytes.length);
    try {
      certificateNames(new X509Certificate(cut));
    } catch (error) {
      assert(error instanceof Error && !(error instanceof TypeError), String(error));
    }
  }
  const crl = readFileSync(authority.revoke([leaf.serial], "der"));
  for (const file of [crl.subarray(0, crl.length - 1), raw, Buffer.alloc(0)]) {
    await assert.rejects(Revocations.load(file, undefined), /failed to parse the CRL file/);
  }
  writeFileSync(join(pki.folder, "empty.crl"), "");
  assert.deepEqual(pemBlocks(readFileSync(join(pki.folder, "empty.crl")), "X509 CRL"), []);
});
