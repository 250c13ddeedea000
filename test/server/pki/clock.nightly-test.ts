// Certificates that were issued while the clock was ahead are reissued once it has been corrected.

import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { silentLogger } from "../../../lib/log/logger.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { expiryMsOf } from "../../../proto/renewable-certificate.ts";
import { certificatesOf } from "../../../server/member/certificates.ts";
import { enrolledName } from "../../../server/pki/join-token.ts";
import { PkiDir, writePrivateFile } from "../../../server/pki/pki-dir.ts";
import { caNames, leafFileOf, leafNames } from "../../../server/pki/pki-paths.ts";
import { signLeaf } from "../../../server/pki/x509.ts";
import { TlsContext } from "../../../server/transport/tls/tls-context.ts";
import { dayMs, generateKeys, keyPem } from "../../../server/transport/tls/x509-library.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { asRoot, issueFlags, ManagedCluster, mustRunCli } from "./managed-cluster.ts";

const aheadMs = 400 * dayMs;
const isValid = (certificate: X509Certificate): boolean =>
  Date.parse(certificate.validFrom) <= Date.now() && expiryMsOf(certificate) > Date.now();
const read = (file: string): X509Certificate => new X509Certificate(readFileSync(file));

for (const when of ["while it runs", "at its next start"]) {
  test(`a member that was initialized with a clock that was ahead recovers ${when}`, async () => {
    await using cluster = new ManagedCluster();
    await cluster.advance(aheadMs);
    const { founder, token } = await cluster.init();
    const leaves = () => (["peer", "server", "root"] as const).map((leaf) => founder.pki.leaf(leaf)!);
    const all = () => [...leaves(), ...caNames.flatMap((ca) => founder.pki.trusted(ca))];
    assert(!all().some(isValid));
    if (when === "at its next start") await cluster.stop(founder);
    await cluster.advance(-aheadMs);
    if (founder.member === undefined) await cluster.start(founder);
    assert(all().every(isValid));
    await asRoot(founder, "--dial-timeout=30s", "put", "a", "1");
    const flags = await issueFlags(founder, "root", join(cluster.dir, "app"));
    await mustRunCli(`--endpoints=${founder.clientUrl}`, ...flags, "get", "a");
    if (when === "at its next start") await cluster.join(founder, token);
  });
}

test("a clock that is behind shortens neither a valid certificate nor a CA", async (t) => {
  const dir = new PkiDir(tempDir(t));
  const renewAt = (offsetMs: number) =>
    dir.renew({ peer: ["a"], server: ["a"] }, Date.now() + offsetMs, () => undefined, "sidecar");
  await dir.createAuthorities(Date.now() - 2 * aheadMs);
  const caExpiryMs = expiryMsOf(dir.authority("peer").certificate);
  await renewAt(0);
  await renewAt(-aheadMs);
  assert(leafNames.every((leaf) => isValid(dir.leaf(leaf)!)));
  const { certificate: trusted } = dir.authority("client");
  await renewAt(-Date.now() + 2 * dayMs);
  assert.equal(expiryMsOf(dir.authority("peer").certificate), caExpiryMs);
  await renewAt(0);
  const server = dir.leaf("server")!;
  assert(isValid(server) && server.checkIssued(trusted) && server.verify(trusted.publicKey));
});

test("a member replaces the certificate for joining, also if its issuer's clock was ahead", async (t) => {
  const dir = new PkiDir(tempDir(t));
  await dir.createAuthorities(Date.now());
  const { privateKey, publicKey } = generateKeys();
  const commonName = enrolledName("0123456789ab", 1);
  const profile = { unit: "peer", commonName, hosts: ["a"], isClientOnly: true, ttlMs: dayMs };
  const enrolled = await signLeaf(dir.authority("peer"), publicKey, profile, Date.now() + 70 * dayMs);
  await writePrivateFile(leafFileOf(dir.path, "peer"), enrolled + keyPem(privateKey));
  await dir.renew({ peer: ["a"], server: ["a"] }, Date.now(), () => undefined);
  assert.doesNotMatch(dir.leaf("peer")!.subject, /join-token/);
  await dir.renew({ peer: ["a"], server: ["a"] }, Date.now(), ({ file }) => assert.fail(`issued ${file} again`));
});

test("`cert issue` and `cert rotate-ca` do not pass on a CA that is not yet valid", async (t) => {
  const [own, next] = [new PkiDir(tempDir(t)), new PkiDir(tempDir(t))];
  for (const dir of [own, next]) await dir.createAuthorities(Date.now() + aheadMs);
  const { cacert } = JSON.parse(
    await mustRunCli(`--pki-dir=${own.path}`, "cert", "issue", "a", `--output=${tempDir(t)}`),
  );
  assert(isValid(read(cacert)));
  await mustRunCli(`--pki-dir=${own.path}`, "cert", "rotate-ca", "trust", next.path);
  assert.deepEqual(
    caNames.flatMap((ca) => own.trusted(ca).map(isValid)),
    [true, true, true, true],
  );
});

test("a self-signed certificate is reissued at the next start, and while it is in use", async (t) => {
  let offsetMs = 2 * aheadMs;
  const clock = { ...systemClock, wallMs: () => Date.now() + offsetMs };
  const dir = tempDir(t);
  const load = async () =>
    (await certificatesOf({ validYears: 1 }, dir, "client", ["https://a:1", "https://[::1]:1"], clock))!;
  const first = read((await load()).certFile);
  offsetMs = aheadMs;
  const files = await load();
  assert(Date.parse(read(files.certFile).validFrom) <= clock.wallMs());
  const tls = await TlsContext.open(files, clock, silentLogger);
  t.after(() => tls.close());
  offsetMs = 0;
  await waitFor("the listener has a valid certificate", () =>
    isValid(new X509Certificate(tls.secureOptions.cert as Buffer)),
  );
  tls.close();
  const last = read(files.certFile);
  assert.equal(last.subjectAltName, first.subjectAltName);

  // The clock of a machine may start in the past at every boot.
  offsetMs = -2 * aheadMs;
  await load();
  offsetMs = 0;
  assert(isValid(read((await load()).certFile)));
});
