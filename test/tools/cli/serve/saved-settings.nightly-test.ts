// A member's file, variables and certificates, as people save them.
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { loadOrCreateSelfSigned } from "../../../../server/transport/tls/self-signed.ts";
import { loadAuthorities, loadKeyPair } from "../../../../server/transport/tls/tls-files.ts";
import { resolveConfig } from "../../../../tools/cli/serve/resolve-config.ts";
import { formatProblems } from "../../../../tools/cli/serve/setting.ts";
import { freeUrls, memberFlags } from "../../../support/members.ts";
import { launch } from "../../../support/process.ts";
import { requires } from "../../../support/requirements.ts";
import { notText, savedForms } from "../../../support/saved-forms.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { runQuorate } from "../run-program.ts";

function fileWith(t: TestContext, content: string | Uint8Array): string {
  const path = join(tempDir(t), "saved");
  writeFileSync(path, content);
  return path;
}

async function memberOf(args: string[], environment = {}) {
  const resolved = await resolveConfig(args, environment);
  if (resolved.kind === "problems") throw new Error(formatProblems(resolved.problems, resolved.warnings));
  assert(resolved.kind === "config");
  return resolved.config.member;
}

const memberOfFile = (t: TestContext, content: string | Uint8Array) =>
  memberOf([`--config-file=${fileWith(t, content)}`]);

const etcdFiles = [
  "x: &a {name: merged, pre-vote: no}\nname: own\n<<: *a",
  "x: &a {name: merged, pre-vote: Off}\n<<: *a\nname: own",
  "x: &a {name: a}\ny: &b {<<: *a, name: b, max-request-bytes: 1_000}\n<<: [*a, *b]",
  "name: a\nname: b\nx: &n 0x400\nmax-request-bytes: *n\npre-vote: false\npre-vote: ~",
  "name: low\nNAME: up\nPre-Vote: N\nMAX-REQUEST-BYTES: 01000",
  "%YAML 1.1\n---\nname: !custom 010\nmax-request-bytes: 1e5\n1: one",
  '"name": 2024-01-02\nmax-request-bytes: 0o1000\nmax-learners: 0b11',
];

test("a file that starts etcd means the same here", requires("etcd"), async (t) => {
  for (const text of etcdFiles) {
    const { clientUrl, peerUrl } = await freeUrls();
    const urls = `listen-client-urls: ${clientUrl}\nadvertise-client-urls: ${clientUrl}\nlisten-peer-urls: ${peerUrl}`;
    const path = fileWith(t, `${text}\n${urls}\ndata-dir: ${join(tempDir(t), "data")}\n---\nname: ignored\n`);
    const etcd = launch("etcd", ["--config-file", path]);
    try {
      const find = () => /^.*starting an etcd server.*\}$/m.exec(etcd.stderr)?.[0];
      await waitFor(`etcd starts with ${text}`, () => find() !== undefined);
      const { name, preVote, maxRequestBytes, maxLearners } = await memberOf([`--config-file=${path}`]);
      const logged = ["name", "pre-vote", "max-request-bytes", "max-learners"].map(
        (field) => JSON.parse(find()!)[field],
      );
      assert.deepEqual([name, preVote, maxRequestBytes, maxLearners], logged, text);
    } finally {
      await etcd.kill("SIGKILL");
    }
  }
});

test("a merged demand for client certificates applies in each form of the file", async (t) => {
  const text = `x-trust: &trust
  client-cert-auth: yes
  trusted-ca-file: ca.pem
listen-client-urls: https://127.0.0.1:1
advertise-client-urls: https://127.0.0.1:1
client-transport-security:
  <<: *trust
  cert-file: é.pem
  key-file: key.pem
`;
  for (const [form, bytes] of savedForms(text)) {
    const { clientTls } = await memberOfFile(t, bytes);
    const expected = { clientCertAuth: true, trustedCaFile: "ca.pem", certFile: "é.pem" };
    assert.deepEqual(clientTls, { ...clientTls, ...expected }, form);
  }
  for (const [form, bytes] of notText(text))
    await assert.rejects(memberOfFile(t, bytes), /saved: it is not UTF-8 text/, form);
  await assert.rejects(memberOfFile(t, "<<: trust"), /expected: +mappings/);
});

test("only etcd's durations may be numbers, and sizes may have units", async (t) => {
  for (const key of ["history-retention", "max-session-ttl", "backup-interval", "auto-remove-members-after"])
    await assert.rejects(memberOfFile(t, `${key}: 24`), /expected: +a duration/, key);
  const member = await memberOfFile(
    t,
    "history-retention: 7d\nquota-backend-bytes: 8GiB\nwatch-progress-notify-interval: 5e9",
  );
  assert.deepEqual(
    [member.autoCompaction, member.quotaBytes, member.watchProgressIntervalMs],
    [{ mode: "adaptive", retentionMs: 604_800_000 }, 2 ** 33, 5000],
  );
});

test("what a file of variables leaves around a value is ignored or refused", async () => {
  const clean = {
    QUORATE_PRE_VOTE: "false",
    QUORATE_MAX_REQUEST_BYTES: "1MiB",
    QUORATE_HISTORY_RETENTION: "1h",
    QUORATE_NAME: "",
  };
  const padded = Object.fromEntries(Object.entries(clean).map(([name, value]) => [name, `${value} \r`]));
  assert.deepEqual(await memberOf([], padded), await memberOf([], clean));
  for (const [text, cause] of [
    ["data\r", /carriage return/],
    ["data ", /white space/],
    ['"data"', /quotes/],
  ] as const) {
    await assert.rejects(memberOf([], { QUORATE_DATA_DIR: text }), cause);
    await assert.rejects(memberOf([`--data-dir=${text}`]), cause);
  }
});

test("a failed start shows the warning about an ignored key", async (t) => {
  const path = fileWith(t, "client-transport-security:\n  cert-file: a\n  keyfile: b\n");
  const { status, stderr } = await runQuorate([`--config-file=${path}`]);
  assert.equal(status, 2);
  assert.match(stderr, /--key-file.*warning: ignoring unknown configuration key .*keyfile.*did you mean key-file/s);
});

const createPair = (t: TestContext) =>
  loadOrCreateSelfSigned(tempDir(t), { hosts: ["127.0.0.1"], validYears: 1, nowMs: Date.now() });

test("certificates and keys load in each form", async (t) => {
  const { certFile, keyFile } = await createPair(t);
  const { fingerprint } = new X509Certificate(readFileSync(certFile));
  for (const [form, bytes] of savedForms(`${readFileSync(certFile)}\n${readFileSync(keyFile)}`)) {
    const path = fileWith(t, bytes);
    for (const pem of [loadKeyPair("", path, path).cert, loadAuthorities("", path)])
      assert.equal(new X509Certificate(pem).fingerprint, fingerprint, form);
  }
});

test("a member does not start with a file that lacks what its flag asks for", async (t) => {
  const [{ certFile, keyFile }, other] = [await createPair(t), await createPair(t)];
  const rows = [
    ["trusted-ca-file", fileWith(t, ""), "it is empty"],
    ["trusted-ca-file", fileWith(t, new X509Certificate(readFileSync(certFile)).raw), "convert DER"],
    ["peer-trusted-ca-file", keyFile, "PRIVATE KEY"],
    ["peer-trusted-ca-file", fileWith(t, readFileSync(certFile).subarray(0, 200)), "incomplete"],
    ["cert-file", keyFile, "expected a certificate"],
    ["peer-key-file", other.keyFile, "not the key of"],
    ["peer-client-key-file", certFile, "expected a private key"],
  ];
  const valid = ["", "peer-", "peer-client-"].flatMap((side) => [
    `--${side}cert-file=${certFile}`,
    `--${side}key-file=${keyFile}`,
  ]);
  for (const [flag, path, cause] of rows) {
    const flags = memberFlags({ ...(await freeUrls("https")), dataDir: join(tempDir(t), "data") });
    const { status, stderr } = await runQuorate([...flags, ...valid, `--${flag}=${path}`]);
    assert.equal(status, 1, stderr);
    assert.match(stderr, new RegExp(`failed to load --${flag} ${path}: .*${cause}`));
    assert.doesNotMatch(stderr, / {4}at /);
  }
});
