// Tests client certificate authentication through the CLI.
import assert from "node:assert/strict";
import { request } from "node:https";
import { test } from "node:test";
import { connect } from "../../../../sdk/index.ts";
import { startLocalMember } from "../../../support/local-member.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { runInProcess } from "../../../tools/cli/run-program.ts";
import { type CertificateFiles, TestPki } from "../../transport/support/certificates.ts";

interface Identity {
  readonly ca: string;
  readonly own: CertificateFiles;
}

/** Sends an HTTP POST with a client certificate. */
function post(url: string, body: string, { ca, own }: Identity): Promise<string> {
  return new Promise((resolve, reject) => {
    const call = request(url, { method: "POST", ca, cert: own.certPem, key: own.keyPem, agent: false }, (response) => {
      let text = "";
      response.setEncoding("utf8");
      response.on("data", (piece: string) => {
        text += piece;
      });
      response.on("end", () => resolve(`${response.statusCode} ${text}`));
    });
    call.on("error", reject);
    call.end(body);
  });
}

test("the certificate's common name identifies gRPC clients without a token, but not HTTP clients", async (t) => {
  using pki = new TestPki();
  const authority = pki.authority("authority");
  const server = authority.issue({ commonName: "server", hosts: ["localhost", "127.0.0.1"] });
  const [root, alice, mallory, nameless] = ["root", "alice", "mallory", ""].map((commonName) =>
    authority.issue({ commonName }),
  ) as [CertificateFiles, CertificateFiles, CertificateFiles, CertificateFiles];
  const url = "https://127.0.0.1:0";
  await using member = await startLocalMember(tempDir(t), undefined, [
    ...["--listen-client-urls", url, "--advertise-client-urls", url, "--bcrypt-cost=4", "--enable-v2"],
    ...["--cert-file", server.certFile, "--key-file", server.keyFile],
    ...["--trusted-ca-file", authority.certFile, "--client-cert-auth"],
  ]);
  const endpoint = member.clientUrls[0] as string;
  /** Returns the command's output or error. */
  const run = async (identity: CertificateFiles, ...words: readonly string[]): Promise<string> => {
    const tls = ["--cacert", authority.certFile, "--cert", identity.certFile, "--key", identity.keyFile];
    const { status, stdout, stderr } = await runInProcess(["--endpoints", endpoint, ...tls, ...words]);
    return status === 0 ? stdout.toString().trim() : stderr.trim();
  };

  for (const line of [
    "user add root --no-password",
    "user grant-role root root",
    "user add alice --no-password",
    "user add bob:secret",
    "role add app",
    "role grant-permission app readwrite app/ --prefix",
    "user grant-role alice app",
  ]) {
    assert.doesNotMatch(await run(nameless, ...line.split(" ")), /Error/, line);
  }
  assert.equal(await run(nameless, "auth", "enable"), "Authentication Enabled");

  assert.equal(await run(alice, "put", "app/a", "1"), "OK");
  assert.match(await run(alice, "put", "other", "1"), /permission denied/);
  assert.match(await run(alice, "user", "list"), /permission denied/);
  assert.match(await run(mallory, "get", "app/a"), /permission denied/);
  assert.match(await run(nameless, "get", "app/a"), /user name is empty/);
  assert.equal(await run(root, "user", "list"), "alice\nbob\nroot");
  // A token takes precedence over the certificate.
  assert.match(await run(root, "--user", "bob:secret", "get", "app/a"), /permission denied/);
  assert.match(await run(root, "--user", "alice:", "get", "app/a"), /authentication failed/);

  const setPasswordAs = async ({ certPem: cert, keyPem: key }: CertificateFiles) => {
    await using client = await connect({ endpoints: endpoint, tls: { ca: authority.certPem, cert, key } });
    await client.auth.users.changePassword("alice", "secret");
  };
  await assert.rejects(setPasswordAs(root), { code: "FAILED_PRECONDITION", message: /was created without one/ });
  await assert.rejects(setPasswordAs(alice), { code: "PERMISSION_DENIED" });

  const identity = { ca: authority.certPem, own: root };
  const body = JSON.stringify({ key: Buffer.from("app/a").toString("base64") });
  assert.match(await post(`${endpoint}/v3/kv/range`, body, identity), /^400 .*user name is empty/);
  assert.match(await post(`${endpoint}/v2/keys/a?value=1`, "", identity), /^401 /);

  assert.equal(await run(root, "user", "revoke-role", "alice", "app"), "Role app is revoked from user alice");
  assert.match(await run(alice, "get", "app/a"), /permission denied/);
  assert.equal(await run(root, "auth", "disable"), "Authentication Disabled");
  assert.equal(await run(mallory, "get", "app/a", "--print-value-only"), "1");
});
