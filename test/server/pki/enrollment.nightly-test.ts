// `quorate init` and joining with a token: what members obtain, and who is rejected.

import assert from "node:assert/strict";
import { createPrivateKey, X509Certificate } from "node:crypto";
import { once } from "node:events";
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { createServer } from "node:tls";
import { systemUser } from "../../../server/core/state/auth/auth-command.ts";
import { enrollmentProtocol } from "../../../server/pki/enrollment-protocol.ts";
import { formatJoinToken, generateJoinToken, parseJoinToken } from "../../../server/pki/join-token.ts";
import { caDirOf, caFileOf, caKeyFileOf, caNames, leafFileOf } from "../../../server/pki/pki-paths.ts";
import { recordTokenUse, revokeJoinToken } from "../../../server/pki/token-store.ts";
import { createAuthority, signLeaf } from "../../../server/pki/x509.ts";
import { dayMs, generateKeys, keyPem, spkiOf } from "../../../server/transport/tls/x509-library.ts";
import { linkPkiDir } from "../../../tools/cli/credentials/local-credentials.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import {
  asRoot,
  issueFlags,
  ManagedCluster,
  mustRunCli,
  untilCertificateError,
  untilVoter,
} from "./managed-cluster.ts";
import { dial, request } from "./outsider.ts";

const filesIn = (dir: string): string[] =>
  (readdirSync(dir, { recursive: true }) as string[])
    .map((name) => join(dir, name))
    .filter((path) => statSync(path, { throwIfNoEntry: false })?.isFile());

test("a cluster created with init", async (t) => {
  await using cluster = new ManagedCluster();
  const { founder, token } = await cluster.init();
  const second = await cluster.join(founder, token);
  const tokenFile = join(cluster.dir, "token");
  writeFileSync(tokenFile, `${token}\n`);
  const third = await cluster.start(await cluster.define(`--join=${second.peerUrl}`, `--token-file=${tokenFile}`));
  await untilVoter(third);
  const nodes = [founder, second, third];
  const memberCount = (): number => founder.member!.replica.machine.members.list().length;
  const parsed = parseJoinToken(token)!;
  let appFlags: string[] = [];

  await t.test("client certificates authenticate as their user, and member certificates as nobody", async () => {
    await asRoot(third, "user", "add", "app, #1", "--no-password");
    await asRoot(third, "role", "add", "app");
    await asRoot(third, "role", "grant-permission", "app", "readwrite", "app/", "--prefix");
    await asRoot(third, "user", "grant-role", "app, #1", "app");
    appFlags = await issueFlags(second, "app, #1", join(cluster.dir, "app"));
    const at = `--endpoints=${founder.clientUrl}`;
    await mustRunCli(at, ...appFlags, "put", "app/a", "1");
    assert.match((await runInProcess([at, ...appFlags, "put", "b", "1"])).stderr, /permission denied/);
    const withLeaf = (leaf: "peer" | "server"): string[] =>
      ["cert", "key"].map((flag) => `--${flag}=${leafFileOf(second.pki.path, leaf)}`);
    const trusting = [at, appFlags[0]!];
    assert.match(
      (await runInProcess([...trusting, ...withLeaf("server"), "get", "app/a"])).stderr,
      /user name is empty/,
    );
    await untilCertificateError(...trusting, ...withLeaf("peer"));
    await untilCertificateError(...trusting);
  });

  await t.test("client commands use the linked PKI directory only for its own cluster", async () => {
    const env = { XDG_CONFIG_HOME: join(cluster.dir, "config") };
    assert.deepEqual([linkPkiDir(third.pki.path, env), linkPkiDir(second.pki.path, env)], [true, false]);
    const run = (...args: string[]) => runInProcess(args, { env });
    assert.equal((await run("get", "app/a")).stdout.toString(), "app/a\n1\n");
    assert.equal((await run(`--endpoints=${founder.clientUrl}`, "user", "list")).status, 0);
    const other = await run(
      `--endpoints=${founder.clientUrl.replace("127.0.0.1", "localhost")}`,
      "--dial-timeout=200ms",
      "user",
      "list",
    );
    assert.equal(other.status, 2);
  });

  await t.test("wrong, revoked and expired tokens are rejected before anything is stored", async () => {
    const create = async (ttl: string) => JSON.parse(await asRoot(founder, "token", "create", `--ttl=${ttl}`)).token;
    const [revoked, expired] = [await create("1h"), await create("1ms")];
    await asRoot(second, "token", "revoke", revoked);
    const wrong = formatJoinToken({ ...parsed, secret: generateJoinToken().secret });
    for (const [bad, reason] of [
      [wrong, /unknown or revoked/],
      [revoked, /unknown or revoked/],
      [expired, /expired at/],
    ] as const) {
      const node = await cluster.define(`--join=${third.peerUrl}`, `--token=${bad}`);
      await assert.rejects(cluster.start(node), reason);
      assert(!existsSync(node.pki.path));
    }
    assert.equal(memberCount(), 3);
  });

  await t.test("the use of a token fails if a concurrent revocation commits first", async () => {
    const { id } = parseJoinToken(JSON.parse(await asRoot(founder, "token", "create")).token)!;
    const { replica } = founder.member!;
    // Both read the token before either write is applied.
    const [record, use] = await Promise.all([
      revokeJoinToken(replica, id, systemUser),
      recordTokenUse(replica, id, { address: "127.0.0.1", atMs: Date.now() }),
    ]);
    assert(record !== undefined, "the member had the token");
    assert.equal(use, "revoked");
  });

  await t.test("an impostor never receives the token, even if it presents the cluster's CA certificate", async () => {
    const authority = await createAuthority("impostor", Date.now());
    const { privateKey, publicKey } = generateKeys();
    const cert = await signLeaf(authority, publicKey, { unit: "peer", hosts: ["127.0.0.1"], ttlMs: dayMs }, Date.now());
    for (const [ca, reason] of [
      [`${authority.certificate}`, /does not match the hash in the token/],
      [`${authority.certificate}${founder.pki.trusted("peer")}`, /failed to verify its certificate/],
    ] as const) {
      let received = "";
      const server = createServer({ cert, key: keyPem(privateKey), ALPNProtocols: [enrollmentProtocol] }, (socket) => {
        socket.on("error", () => undefined);
        socket.on("data", (chunk) => {
          received += chunk;
          socket.end(`${JSON.stringify({ ca })}\n`);
        });
      });
      await once(server.listen(0, "127.0.0.1"), "listening");
      try {
        const url = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;
        await assert.rejects(cluster.start(await cluster.define(`--join=${url}`, `--token=${token}`)), reason);
      } finally {
        await new Promise((resolve) => server.close(resolve));
      }
      assert.equal(received, '{"kind":"ca"}\n');
    }
  });

  await t.test("a certificate names only the caller's own hosts, and only members receive the CA keys", async () => {
    const { privateKey, publicKey } = generateKeys();
    const base = { kind: "certificate", token, publicKey: spkiOf(publicKey).toString("base64") };
    assert.match((await request(second, { ...base, hosts: ["*.example.com"] })).error!, /without wildcards/);
    assert.match((await request(second, { ...base, hosts: ["10.1.2.3"] })).error!, /connects from 127.0.0.1/);
    assert.match((await request(second, { ...base, publicKey: "AAAA" })).error!, /not a P-256 key/);
    const { certificate = "" } = await request(founder, { ...base, hosts: ["127.0.0.9", "10.1.2.3"] });
    const issued = new X509Certificate(certificate);
    assert.equal(issued.subject, `O=Quorate\nOU=peer\nCN=join-token:${parsed.id}:3`);
    assert(!issued.ca && issued.checkIP("127.0.0.9") !== undefined && issued.checkIP("10.1.2.3") === undefined);
    const root = readFileSync(leafFileOf(founder.pki.path, "root"));
    for (const [tls, reason] of [
      [{}, /certificate is missing/],
      [{ cert: root, key: root }, /not trusted/],
      [{ cert: certificate, key: keyPem(privateKey) }, /no member has a peer URL/],
    ] as const) {
      assert.match((await request(founder, { kind: "ca-keys" }, tls)).error!, reason);
    }
  });

  await t.test("enrollment limits the size and the number of requests", async () => {
    assert.match((await request(third, "x".repeat(20_000))).error!, /failed to handle/);
    assert.match((await request(third, `{${token}\n`)).error!, /not JSON/);
    const idle = Array.from({ length: 5 }, () => dial(third));
    const first = await Promise.any(idle.map((socket) => text(socket)));
    for (const socket of idle) socket.destroy();
    assert.match(first, /too many enrollment requests/);
  });

  await t.test("members restart with the same flags after the token has expired", async () => {
    await cluster.advance(2 * dayMs);
    for (const node of [second, founder]) {
      const { memberId } = node.member!;
      await cluster.stop(node);
      await cluster.start(node);
      assert.deepEqual([node.member!.memberId, node.member!.joinToken], [memberId, undefined]);
    }
  });

  await t.test("a wiped founder rejoins instead of creating a second cluster", async () => {
    const { memberId, clusterId } = founder.member!;
    await waitFor("the rejoin file is written", () => existsSync(join(founder.pki.path, "rejoin.json")));
    await cluster.stop(founder);
    rmSync(founder.dataDir, { recursive: true });
    await untilVoter(await cluster.start(founder));
    assert.equal(founder.member!.clusterId, clusterId);
    assert.notEqual(founder.member!.memberId, memberId);
    assert.equal(memberCount(), 3);
  });

  await t.test("a member that lost its PKI directory does not create new CAs, and recovers with a token", async () => {
    const fresh = JSON.parse(await asRoot(second, "token", "create")).token;
    await cluster.stop(founder);
    rmSync(founder.pki.path, { recursive: true });
    await assert.rejects(cluster.start(founder), /does not contain the CA keys/);
    const flags = [...founder.flags, `--join=${second.peerUrl}`, `--token=${fresh}`];
    founder.member = (await cluster.start({ ...founder, isInit: false, flags })).member;
    assert.deepEqual(founder.pki.readCaFiles(), second.pki.readCaFiles());
  });

  const snapshot = join(cluster.dir, "snapshot.db");
  await asRoot(second, "snapshot", "save", snapshot);

  await t.test("a member without a quorum cannot tell whether a token is valid", async () => {
    const valid = JSON.parse(await asRoot(second, "token", "create")).token;
    const publicKey = spkiOf(generateKeys().publicKey).toString("base64");
    const message = { kind: "certificate", token: valid, publicKey, hosts: ["127.0.0.1"] };
    assert((await request(second, message)).certificate !== undefined);
    for (const node of [founder, third]) await cluster.stop(node);
    assert.equal((await request(second, message)).certificate, undefined);
    const unknown = await request(second, {
      ...message,
      token: formatJoinToken(generateJoinToken(parsed.caHash)),
    });
    assert.equal(unknown.isRetryable, true, "the other members may have created the token");
    assert.doesNotMatch(unknown.error!, /failed to handle the request/);
  });

  await t.test(
    "no snapshot, data directory or log contains a CA key or a token, and key files are private",
    async () => {
      await Promise.all(nodes.map((node) => cluster.stop(node)));
      const secrets = caNames.flatMap((ca) => {
        const pem = readFileSync(caKeyFileOf(second.pki.path, ca), "utf8");
        const scalar = Buffer.from(createPrivateKey(pem).export({ format: "jwk" }).d!, "base64url");
        return [pem.split("\n")[2]!, scalar, scalar.toString("hex"), scalar.toString("base64url")];
      });
      const files = [snapshot, ...nodes.flatMap(({ dataDir }) => filesIn(dataDir))];
      const contents = [Buffer.from(cluster.log.join("\n")), ...files.map((file) => readFileSync(file))];
      assert(contents.filter((content) => content.includes("app/a")).length >= 4, "the search finds stored data");
      for (const secret of [...secrets, parsed.secret]) assert(!contents.some((content) => content.includes(secret)));
      for (const file of nodes.flatMap(({ pki }) => filesIn(pki.path)))
        assert.equal(statSync(file).mode & 0o077, 0, file);
    },
  );

  await t.test("a command that reaches no member says where its endpoints came from", async () => {
    const { status, stderr } = await runInProcess([`--pki-dir=${second.pki.path}`, "--dial-timeout=200ms", "get", "a"]);
    assert.deepEqual([status, stderr.includes(`The endpoints are those in ${second.pki.path}`)], [2, true]);
  });

  await t.test("existing clients trust a cluster that is restored with a copy of the CA directory", async () => {
    const restored = await cluster.define("init", "--name=restored");
    await mustRunCli(
      ...["snapshot", "restore", snapshot, `--data-dir=${restored.dataDir}`, "--name=restored", "--max-session-ttl=0s"],
      ...[`--initial-cluster=restored=${restored.peerUrl}`, `--initial-advertise-peer-urls=${restored.peerUrl}`],
    );
    cpSync(caDirOf(second.pki.path), caDirOf(restored.pki.path), { recursive: true });
    await cluster.start(restored);
    const joined = await cluster.join(restored, restored.member!.joinToken!);
    assert.equal(await mustRunCli(`--endpoints=${joined.clientUrl}`, ...appFlags, "get", "app/a"), "app/a\n1\n");
    assert.deepEqual(
      readFileSync(caFileOf(joined.pki.path, "client")),
      readFileSync(caFileOf(third.pki.path, "client")),
    );
  });

  await t.test("a token is not sent to the cluster of a leftover PKI directory", async () => {
    const foreign = formatJoinToken({ ...parsed, caHash: "0".repeat(64) });
    const node = await cluster.define(`--join=${second.peerUrl}`, `--token=${foreign}`);
    cpSync(caDirOf(second.pki.path), caDirOf(node.pki.path), { recursive: true });
    await assert.rejects(cluster.start(node), /does not match the hash in the token/);
  });
});

test("init creates no CAs while members of an existing cluster dial it", async () => {
  await using cluster = new ManagedCluster();
  const { founder } = await cluster.init();
  const { port } = new URL(founder.peerUrl);
  const peerUrl = `https://127.0.0.2:${port}`;
  await asRoot(founder, "member", "add", "lost", "--learner", `--peer-urls=${peerUrl}`);
  // A member that advertises only localhost does not listen first.
  const advertised = `--initial-advertise-peer-urls=https://192.0.2.1:${port}`;
  const lost = await cluster.define("init", `--listen-peer-urls=${peerUrl}`, advertised);
  const rejection = new RegExp(`existing cluster \\(${founder.peerUrl}\\) have dialed this one`);
  await assert.rejects(cluster.start(lost), rejection);
  await cluster.stop(founder);
  await assert.rejects(cluster.start(lost), rejection);
  assert(!existsSync(caDirOf(lost.pki.path)));
});

test("managed certificates change the defaults of the URLs and reject conflicting flags", async () => {
  const token = formatJoinToken(generateJoinToken("0".repeat(64)));
  const image = { QUORATE_DEFAULT_LISTEN_CLIENT_URLS: "http://0.0.0.0:2379", QUORATE_DEFAULT_PKI_DIR: "/pki" };
  const resolved = await resolveConfig(["--join=https://a:2380", "--advertise-host=b"], {
    ...image,
    QUORATE_TOKEN: token,
  });
  assert(resolved.kind === "config");
  const { name, dataDir, listenClientUrls, advertiseClientUrls, initialAdvertisePeerUrls, pki } =
    resolved.config.member;
  assert.deepEqual(
    [name, dataDir, listenClientUrls, advertiseClientUrls, initialAdvertisePeerUrls, pki, resolved.config.warnings],
    [
      "b",
      "default.quorate",
      ["https://0.0.0.0:2379"],
      ["https://b:2379"],
      ["https://b:2380"],
      { dir: "/pki", isInit: false },
      [],
    ],
  );
  const plain = await resolveConfig([], { QUORATE_DEFAULT_PKI_DIR: "/pki" });
  assert(plain.kind === "config" && plain.config.member.pki === undefined);
  for (const [args, isInit, label] of [
    [["--join=http://a:2380", `--token=${token}`, "--advertise-host=b"], false, "--join"],
    [["--peer-auto-tls"], true, "--peer-auto-tls"],
    [["--join=https://127.0.0.1:1"], true, "--join"],
    [["--data-dir=/a", "--pki-dir=/a/pki"], true, "--pki-dir"],
    [["--advertise-host=b"], false, "--advertise-host"],
  ] as const) {
    const result = await resolveConfig(args, {}, isInit);
    assert.equal(result.kind === "problems" && result.problems[0]?.label, label);
  }
});
