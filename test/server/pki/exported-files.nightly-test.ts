// `quorate cert export`, and the marked certificates with which the HTTP APIs identify a user.
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import fs, { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { syncBuiltinESMExports } from "node:module";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { mock, test } from "node:test";
import { CertificatesDefinition } from "../../../proto/gen/quoratepb/certificate.ts";
import { expiryMsOf, renewableUnit } from "../../../proto/renewable-certificate.ts";
import { method } from "../../../sdk/call/methods.ts";
import { connect } from "../../../sdk/index.ts";
import { caFileOf } from "../../../server/pki/pki-paths.ts";
import { signLeaf } from "../../../server/pki/x509.ts";
import { certificateNames } from "../../../server/transport/tls/certificate.ts";
import { dayMs } from "../../../server/transport/tls/x509-library.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { asRoot, ManagedCluster, mustRunCli, type Node, untilPresented } from "./managed-cluster.ts";

// The SDK takes a file on overlayfs for a temporary one, and the tests may run in a container themselves.
mock.method(fs.promises, "statfs", async () => ({ type: 0 }));
syncBuiltinESMExports();

const { methods } = CertificatesDefinition;
const renew = method(CertificatesDefinition, methods.certificateRenew, "write");
const mark = method(CertificatesDefinition, methods.certificateMark, "write");
const base64 = (plain: string): string => Buffer.from(plain).toString("base64");
const read = (path: string): string => readFileSync(path, "utf8");
const remedy = /not marked for the HTTP APIs; use the files that `quorate cert export` writes/;

type Headers = { readonly [name: string]: string };

class Application {
  readonly node: Node;
  readonly name: string;
  readonly file: string;
  readonly dir: string;

  constructor(cluster: ManagedCluster, node: Node, name: string) {
    this.node = node;
    this.name = name;
    this.file = join(cluster.dir, `${name}.json`);
    this.dir = join(cluster.dir, `${name}-etcd`);
  }

  async create(): Promise<this> {
    await asRoot(this.node, "app", "create", this.name, `--keys=${this.name}`, `--output=${this.file}`);
    return this;
  }

  async export(): Promise<{ readonly isChanged: boolean }> {
    return JSON.parse(await mustRunCli("cert", "export", this.file, this.dir));
  }

  /** The certificate and key in the context file. */
  get original(): string {
    const { cert, key } = JSON.parse(read(this.file)).tls;
    return cert + key;
  }

  get exported(): string {
    return read(join(this.dir, "client.pem"));
  }

  /** Replaces the context's certificate with one that was issued `days` ago. */
  async age(days: number): Promise<void> {
    const file = JSON.parse(read(this.file));
    const ttlMs = 90 * dayMs;
    const profile = { unit: renewableUnit(ttlMs), commonName: this.name, hosts: [], ttlMs };
    const { publicKey } = new X509Certificate(file.tls.cert);
    file.tls.cert = await signLeaf(this.node.pki.authority("client"), publicKey, profile, Date.now() - days * dayMs);
    writeFileSync(this.file, JSON.stringify(file));
  }

  /** Sends a GET, or a POST if there is a body, on a new connection. */
  async open(pem: string, path: string, body?: object, headers: Headers = {}): Promise<IncomingMessage> {
    const tls = { ca: read(caFileOf(this.node.pki.path, "client")), cert: pem, key: pem };
    const options = {
      ...tls,
      method: body ? "POST" : "GET",
      headers,
      agent: false,
      signal: AbortSignal.timeout(90_000),
    };
    const [response] = await once(request(this.node.clientUrl + path, options).end(JSON.stringify(body)), "response");
    return response;
  }

  /** Returns the status and the first chunk of the response. */
  async send(...args: Parameters<Application["open"]>): Promise<string> {
    const response = await this.open(...args);
    for await (const chunk of response) return `${response.statusCode} ${chunk}`;
    return `${response.statusCode}`;
  }

  put(pem: string, headers: Headers = {}): Promise<string> {
    return this.send(pem, "/v3/kv/put", { key: base64(`${this.name}/a`) }, headers);
  }

  connect(pem: string) {
    const tls = { ca: read(caFileOf(this.node.pki.path, "client")), cert: pem, key: pem };
    return connect({ endpoints: this.node.clientUrl, tls, requestTimeout: "30s", connectTimeout: "30s" });
  }
}

test("cert export with managed certificates", async (t) => {
  await using cluster = new ManagedCluster();
  const node = await cluster.start(await cluster.define("init", "--enable-v2", "--cors=https://page.example"));
  const create = (name: string): Promise<Application> => new Application(cluster, node, name).create();
  const shop = await create("shop");

  await t.test("writes private files, prints no secret, and leaves current files alone", async () => {
    const output = await mustRunCli("cert", "export", shop.file, shop.dir, "--write-out=simple");
    assert.match(output, /^Wrote the files in .*\nThe certificate expires at /);
    assert.doesNotMatch(output, /BEGIN/);
    assert.deepEqual(readdirSync(shop.dir).sort(), ["ca.pem", "client.pem", "etcd.env"]);
    for (const name of readdirSync(shop.dir)) assert.equal(statSync(join(shop.dir, name)).mode & 0o777, 0o600);
    assert.equal(expiryMsOf(new X509Certificate(shop.exported)), expiryMsOf(new X509Certificate(shop.original)));
    const variables = read(join(shop.dir, "etcd.env")).trim().split("\n");
    const env = Object.fromEntries(variables.map((line) => line.split("=")));
    assert.equal((await runInProcess(["put", "shop/a", "1"], { env })).stdout.toString(), "OK\n");
    const before = shop.exported;
    assert.equal((await shop.export()).isChanged, false);
    assert.equal(shop.exported, before);
  });

  await t.test("a marked certificate has the permissions of its user on each HTTP API", async () => {
    assert.match(await shop.put(shop.exported), /^200 /);
    assert.match(await shop.send(shop.exported, "/v3/kv/put", { key: base64("other") }), /^403 .*permission denied/);
    assert.match(await shop.send(shop.exported, "/events?prefix=shop/"), /^200 /);
    assert.match(await shop.send(shop.exported, "/v2/keys/a"), /^401 {"message":"Insufficient credentials"}/);
    await asRoot(node, "role", "grant-permission", "app:shop", "read", "/v2/keys/", "--prefix");
    assert.match(await shop.send(shop.exported, "/v2/keys/a"), /^404 .*Key not found/);
    // A token takes precedence.
    assert.match(await shop.put(shop.exported, { authorization: "wrong" }), /^401 .*invalid auth token/);
  });

  await t.test("an unmarked certificate is ignored, and each error names the remedy", async () => {
    const key = base64("shop/a");
    assert.match(await shop.put(shop.original), /^400 .*etcdserver: user name is empty: /);
    assert.match(await shop.put(shop.original), remedy);
    assert.match(await shop.send(shop.original, "/v3/lock/lock", { name: key }), remedy);
    assert.match(await shop.send(shop.original, "/v3/watch", { create_request: { key } }), remedy);
    assert.match(await shop.send(shop.original, "/events?prefix=shop/"), remedy);
    assert.match(await shop.send(shop.original, "/v2/keys/a"), remedy);
  });

  await t.test("a browser's request never uses a certificate, even from an allowed origin", async () => {
    const browsers: Headers[] = [{ origin: "https://page.example" }, { "sec-fetch-site": "same-origin" }];
    for (const headers of browsers) {
      assert.match(await shop.put(shop.exported, headers), /^400 .*user name is empty: .*Origin or Sec-Fetch-Site/);
      assert.match(await shop.send(shop.exported, "/events?prefix=shop/", undefined, headers), /^401 /);
      assert.match(await shop.send(shop.exported, "/v2/keys/a", undefined, headers), /^401 /);
    }
  });

  await t.test("renews both files after half of the lifetime", async () => {
    const app = await create("old");
    await app.age(44);
    await app.export();
    assert(expiryMsOf(new X509Certificate(app.exported)) < Date.now() + 47 * dayMs);
    await app.age(46);
    assert.equal((await app.export()).isChanged, true);
    for (const pem of [app.original, app.exported])
      assert(expiryMsOf(new X509Certificate(pem)) > Date.now() + 89 * dayMs);
    assert.match(await app.put(app.exported), /^200 /);
    assert.match(await app.put(app.original), remedy);
    const records: { user: string; renewal: { isStored: boolean } | null }[] = JSON.parse(
      await asRoot(node, "cert", "list"),
    );
    assert(records.some(({ user, renewal }) => user === "old" && renewal?.isStored === true));
  });

  await t.test("several instances can export at once", async () => {
    const dirs = Array.from({ length: 6 }, (_, index) => `${shop.dir}-${index}`);
    await Promise.all(dirs.map((dir) => mustRunCli("cert", "export", shop.file, dir)));
    for (const dir of dirs) assert.match(await shop.put(read(join(dir, "client.pem"))), /^200 /);
  });

  await t.test("a renewal of a marked certificate keeps the mark", async () => {
    const app = await create("kept");
    await app.age(40);
    await app.export();
    await using client = await app.connect(app.exported);
    const request = { certificate: new X509Certificate(app.exported).toString(), fileId: "", sourceExpiresMs: 0n };
    const { certificate } = await client.raw.call(renew, request);
    assert.equal(certificateNames(new X509Certificate(certificate)).hasHttpMark, true);
  });

  await t.test("only a renewable certificate of the caller's user is marked", async () => {
    await using client = await shop.connect(shop.original);
    const other = new X509Certificate((await create("other")).original).toString();
    await assert.rejects(client.raw.call(mark, { certificate: other }), /it is for another user/);
    const { cert } = JSON.parse(await asRoot(node, "cert", "issue", "shop", `--output=${join(cluster.dir, "proxy")}`));
    await assert.rejects(client.raw.call(mark, { certificate: read(cert) }), /it is not renewable/);
  });

  const revocations: { readonly [name: string]: (app: Application) => string[] } = {
    user: (app) => ["app", "revoke", app.name],
    context: (app) => ["cert", "revoke", app.file],
    export: (app) => ["cert", "revoke", join(app.dir, "client.pem")],
    serial: (app) => ["cert", "revoke", new X509Certificate(app.original).serialNumber],
  };
  for (const [name, argsOf] of Object.entries(revocations)) {
    await t.test(`a revocation by ${name} ends the streams of a marked certificate, and rejects it`, async () => {
      const app = await create(name);
      await app.export();
      const stream = await app.open(app.exported, `/events?prefix=${name}/`);
      assert.equal(stream.statusCode, 200);
      // Whether the stream is ended or aborted does not matter.
      const ended = Promise.allSettled([text(stream)]);
      await asRoot(node, ...argsOf(app));
      await waitFor("the stream is closed", () => stream.destroyed, 30_000);
      await ended;
      await assert.rejects(app.put(app.exported), { code: /^(ECONNRESET|EPIPE)$/ });
    });
  }

  await t.test("reports a revocation, and replaces the key and certificate after a reissue", async () => {
    await asRoot(node, "app", "revoke", "shop");
    const { status, stderr } = await runInProcess(["--dial-timeout=5s", "cert", "export", shop.file, shop.dir]);
    assert.notEqual(status, 0);
    assert.match(stderr, /is revoked\nReplace it/);
    await asRoot(node, "app", "reissue", "shop", `--output=${shop.file}`);
    await shop.export();
    assert.match(await shop.put(shop.exported), /^200 /);
  });

  await t.test("during a CA rotation, a refused renewal is a warning, and only the signing CA marks", async () => {
    const [due, old] = [await create("due"), await create("former")];
    await due.age(50);
    const next = join(cluster.dir, "next");
    await mustRunCli("cert", "create-ca", next);
    await asRoot(node, "cert", "rotate-ca", "trust", next);
    const { stderr } = await runInProcess(["cert", "export", due.file, due.dir]);
    assert.match(stderr, /failed to renew the certificate in .*quorate app reissue/);
    assert.match(await due.put(due.exported), /^200 /);

    await asRoot(node, "cert", "rotate-ca", "sign", next);
    const { publicKey } = node.pki.authority("client").certificate;
    await cluster.advance(0);
    await untilPresented([node], (certificate, side) => side === "peer" || certificate.verify(publicKey));
    await using client = await old.connect(old.original);
    const certificate = new X509Certificate(old.original).toString();
    await assert.rejects(client.raw.call(mark, { certificate }), /the cluster's CA has not signed it/);
    await asRoot(node, "app", "reissue", "shop", `--output=${shop.file}`);
    await shop.export();
    assert(new X509Certificate(shop.exported).verify(publicKey));
    assert.match(await shop.put(shop.exported), /^200 /);
  });
});

test("cert export fails and writes nothing if the member cannot mark certificates", async () => {
  await using cluster = new ManagedCluster();
  const { certificateMark } = methods;
  Reflect.deleteProperty(methods, "certificateMark");
  const { founder } = await cluster.init().finally(() => Object.assign(methods, { certificateMark }));
  const app = await new Application(cluster, founder, "shop").create();
  const { status, stderr } = await runInProcess(["cert", "export", app.file, app.dir]);
  assert.equal(status, 1);
  assert.match(stderr, /failed to mark the certificate .*earlier release; upgrade all members/);
  assert(!existsSync(app.dir));
});

test("cert export writes a password only to the private file of variables", async (t) => {
  const [file, dir] = [join(tempDir(t), "shop.json"), join(tempDir(t), "out")];
  const login = { username: "prod/shop", password: "it's $ecret" };
  const layout = { namespace: "prod/", servicePrefix: "none" };
  writeFileSync(file, JSON.stringify({ version: 1, endpoints: ["127.0.0.1:1", "127.0.0.1:2"], ...layout, ...login }));
  mkdirSync(dir);
  writeFileSync(join(dir, "etcd.env"), "", { mode: 0o644 });
  const { status, stdout, stderr } = await runInProcess(["cert", "export", file, dir]);
  assert.equal(status, 0, stderr);
  assert.doesNotMatch(stdout + stderr, /ecret/);
  assert.deepEqual(readdirSync(dir), ["etcd.env"]);
  assert.equal(statSync(join(dir, "etcd.env")).mode & 0o777, 0o600);
  assert.deepEqual(read(join(dir, "etcd.env")).trim().split("\n"), [
    "ETCDCTL_ENDPOINTS=http://127.0.0.1:1,http://127.0.0.1:2",
    "ETCDCTL_USER=prod/shop",
    "ETCDCTL_PASSWORD='it'\\''s $ecret'",
    "QUORATECTL_NAMESPACE=prod/",
    "QUORATECTL_SERVICE_PREFIX=none",
  ]);
});
