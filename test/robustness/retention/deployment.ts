// The processes under measurement, and the credentials of their clients.
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { type Client, connect } from "../../../sdk/index.ts";
import { callAuth } from "../../server/services/auth/open-streams.ts";
import { type CertificateFiles, TestPki } from "../../server/transport/support/certificates.ts";
import { freePorts } from "../../support/free-ports.ts";
import { freeUrls, memberFlags } from "../../support/members.ts";
import { quorateProgram } from "../../support/paths.ts";
import { launchNode, type TestProcess } from "../../support/process.ts";
import { SecureCluster } from "../../support/secure-cluster.ts";
import { readyText } from "../../support/server-under-test.ts";
import { cleanEnvironment } from "../../tools/cli/run-program.ts";
import type { Meter } from "./meter.ts";

export const host = "127.0.0.1";
export const password = "secret";
export const jwtSecret = "a shared secret of at least 32 bytes";

export interface Identity {
  readonly cert: string;
  readonly key: string;
}

export const presenting = (leaf: CertificateFiles, ...issuers: readonly CertificateFiles[]): Identity => ({
  cert: [leaf, ...issuers].map(({ certPem }) => certPem).join(""),
  key: leaf.keyPem,
});

export function launchProgram(t: TestContext, meter: Meter, args: readonly string[]): TestProcess {
  const program = launchNode([...meter.nodeFlags, quorateProgram, ...args], { env: cleanEnvironment() });
  t.after(() => program.kill());
  return program;
}

/** The smallest budget has the smallest caches. The lowest cost makes logins fast. */
const commonFlags = ["--memory-budget-bytes=134217728", "--bcrypt-cost=4", "--enable-v2"];

/** Processes are slow without V8's compilers, and pause for each collection. */
const patientFlags = ["--dial-timeout=30s", "--command-timeout=30s", "--keepalive-time=15s", "--keepalive-timeout=30s"];

/** A member from `quorate init`, with the users `admin`, who has the root role, and `guest`, who has none. */
export async function startManagedMember(t: TestContext, meter: Meter) {
  const cluster = new SecureCluster(meter.nodeFlags);
  t.after(() => cluster[Symbol.asyncDispose]());
  await (await cluster.launch(0, ["init", ...commonFlags])).waitForOutput("recovery key");
  const must = (command: string) => cluster.must([command, ...patientFlags].join(" "));
  const issue = async (user: string, name: string) => {
    const dir = join(cluster.dir, name);
    await must(`cert issue ${user} -o ${dir}`);
    const [ca, cert, key] = ["ca", "cert", "key"].map((file) => readFileSync(join(dir, `${file}.pem`), "utf8"));
    return { ca: ca!, cert: cert!, key: key! };
  };
  for (const user of ["admin", "guest"]) await must(`user add ${user}:${password}`);
  await must("user grant-role admin root");
  const [tls, guest, revoked] = [
    await issue("admin", "admin"),
    await issue("guest", "guest"),
    await issue("guest", "revoked"),
  ];
  await must(`cert revoke ${join(cluster.dir, "revoked", "cert.pem")}`);
  const url = cluster.endpoints[0]!;
  const files = (name: string): string => join(cluster.dir, "admin", `${name}.pem`);
  const clientFlags = [
    ...patientFlags,
    `--endpoints=${url}`,
    `--cacert=${files("ca")}`,
    `--cert=${files("cert")}`,
    `--key=${files("key")}`,
  ];
  return { pid: cluster.pids[0]!, url, tls, guest, revoked, clientFlags };
}
export type ManagedMember = Awaited<ReturnType<typeof startManagedMember>>;

/** A member with an operator's own PKI, a CRL, JWTs and a plaintext port. */
export async function startOwnPkiMember(t: TestContext, meter: Meter) {
  const pki = new TestPki();
  t.after(() => pki[Symbol.dispose]());
  const root = pki.authority("root CA");
  const [issuer, revokedIssuer, foreign] = [
    root.subordinate("good"),
    root.subordinate("revoked"),
    pki.authority("foreign"),
  ];
  const names = { commonName: "root", hosts: [host] };
  const [own, revoked] = [issuer.issue(names), root.issue(names)];
  const crlFile = root.revoke([revoked.serial, revokedIssuer.serial]);
  const [certFile, secretFile] = [join(pki.folder, "chain.pem"), join(pki.folder, "jwt")];
  writeFileSync(certFile, presenting(own, issuer).cert);
  writeFileSync(secretFile, jwtSecret);
  const urls = await freeUrls("https");
  const plainUrl = `http://${host}:${(await freePorts(1))[0]}`;
  const member = launchProgram(t, meter, [
    ...memberFlags({ ...urls, dataDir: join(pki.folder, "data"), listenClientUrl: `${urls.clientUrl},${plainUrl}` }),
    ...["", "peer-"].flatMap((prefix) => [
      `--${prefix}cert-file=${certFile}`,
      `--${prefix}key-file=${own.keyFile}`,
      `--${prefix}trusted-ca-file=${root.certFile}`,
      `--${prefix || "client-"}crl-file=${crlFile}`,
    ]),
    `--auth-token=jwt,sign-method=HS256,priv-key=${secretFile}`,
    ...commonFlags,
  ]);
  await member.waitForOutput(readyText);
  await using client = await connect(plainUrl);
  await callAuth(client, "userAdd", { name: "root", password, options: { noPassword: false }, hashedPassword: "" });
  await callAuth(client, "userGrantRole", { user: "root", role: "root" });
  await callAuth(client, "enable", {});
  return {
    ...urls,
    pid: member.pid,
    plainUrl,
    peerTls: { certFile, keyFile: own.keyFile, trustedCaFile: root.certFile, crlFile },
    identities: {
      direct: presenting(root.issue(names), root),
      intermediate: presenting(issuer.issue(names), issuer, root),
      revoked: presenting(revoked, root),
      revokedIssuer: presenting(revokedIssuer.issue(names), revokedIssuer),
      expired: presenting(issuer.issue({ ...names, validUntilMs: Date.now() - 60_000 }), issuer),
      foreign: presenting(foreign.issue(names), foreign),
    },
  };
}
export type OwnPkiMember = Awaited<ReturnType<typeof startOwnPkiMember>>;

export async function connectAs(t: TestContext, url: string, tls: Identity & { ca: string }): Promise<Client> {
  // A forced collection must not look like a dead member.
  const client = await connect({
    endpoints: url,
    tls,
    requestTimeout: "30s",
    liveness: { probeAfter: "15s", deadAfter: "30s" },
  });
  t.after(() => client.close());
  return client;
}
