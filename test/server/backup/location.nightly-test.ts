// Backup locations, in a real directory and on a real S3 server.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import dns from "node:dns";
import { once } from "node:events";
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { createServer, type IncomingMessage, request } from "node:http";
import { createServer as createHttpsServer } from "node:https";
import type { AddressInfo } from "node:net";
import { connect } from "node:net";
import { dirname, join } from "node:path";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import {
  CreateBucketCommand,
  CreateMultipartUploadCommand,
  ListMultipartUploadsCommand,
  PutObjectCommand,
  PutObjectLockConfigurationCommand,
} from "@aws-sdk/client-s3";
import {
  backupNameOf,
  openBackupLocation,
  parseBackupName,
  parseLocation,
  splitBackupUrl,
  withLocation,
} from "../../../server/backup/location.ts";
import { isExcluded } from "../../../server/backup/s3-agents.ts";
import { createSelfSigned } from "../../../server/transport/tls/self-signed.ts";
import { LocalCluster } from "../../support/local-cluster.ts";
import { type SeaweedFs, startSeaweedFs } from "../../support/seaweedfs.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";

const { signal } = new AbortController();
const infoAt = (hour: number, identity = 0xefn) => ({
  clusterId: 0xabn,
  identity,
  createdAtMs: Date.UTC(2030, 0, 2, hour),
  revision: 100 + hour,
});

test("a backup's name carries its cluster ID, identity, time and revision", () => {
  const name = "quorate-ab-00000000000000ef-20300102T030000Z-r103.db";
  assert.equal(backupNameOf(infoAt(3)), name);
  assert.deepEqual(parseBackupName(name), infoAt(3));
  assert.equal(parseBackupName("quorate-ab-20300102T030000Z-r103.db"), undefined);
  const others = [`${name}.part`, `old-${name}`, name.replace("0102", "1340"), name.replace("-r", "-r0"), "backup.db"];
  for (const other of others) assert.equal(parseBackupName(other), undefined, other);
});

test("location URLs are parsed, and credentials in them are rejected without being repeated", () => {
  assert.equal(parseLocation("/var/backups"), undefined);
  const address = { bucket: "b", prefix: "p/q/", endpoint: "http://h:1", region: "r", isPathStyle: undefined };
  assert.deepEqual(parseLocation("s3://b/p/q?endpoint=http://h:1&region=r"), address);
  assert.equal(parseLocation("s3://b")?.prefix, "");
  assert.deepEqual(splitBackupUrl("s3://b/p/n.db?endpoint=http://h/"), {
    location: "s3://b/p?endpoint=http://h/",
    name: "n.db",
  });
  for (const url of [
    "s3://abc?path-style=no",
    "s3://a.b?path-style=false",
    "s3://abc?endpoint=http://[::1]&path-style=false",
  ])
    assert.throws(() => parseLocation(url), /invalid backup location: path-style/, url);
  for (const url of ["gs://b", "s3://", "s3://k:hunter2@b", "s3://b?key=hunter2", "s3://b?endpoint=http://k:hunter2@h"])
    assert.throws(() => parseLocation(url), /^BackupLocationError: invalid backup location: (?!.*hunter2)/, url);
});

interface Fixture {
  readonly url: string;
  put(name: string): unknown;
  beginUpload(name: string): unknown;
  incomplete(): Promise<readonly string[]>;
}

async function checkLocation(t: TestContext, { url, put, beginUpload, incomplete }: Fixture): Promise<void> {
  const location = await openBackupLocation(url);
  t.after(() => location.close());
  const names = async () => (await location.list(signal)).map(({ name }) => name);
  // Larger than one part of a multipart upload.
  const large = randomBytes(9 * 2 ** 20);
  const upload = (hour: number, bytes: Buffer) =>
    location.upload(
      infoAt(hour),
      Readable.from([bytes]),
      async (stored) => assert(bytes.equals(await buffer(stored))),
      signal,
    );
  const largeUrl = await upload(2, large);
  await upload(1, Buffer.from("small"));
  for (const name of ["quorate-notes.txt", `sub/${backupNameOf(infoAt(5))}`]) await put(name);
  const [first, second, ...rest] = await location.list(signal);
  assert.deepEqual([first?.revision, rest], [101, []]);
  assert.deepEqual(second, { ...infoAt(2), name: backupNameOf(infoAt(2)), url: largeUrl, sizeBytes: large.length });

  const parts = splitBackupUrl(largeUrl);
  const reopened = await openBackupLocation(parts.location);
  t.after(() => reopened.close());
  const path = join(tempDir(t), "copy.db");
  await reopened.download(parts.name, path, signal);
  assert(readFileSync(path).equals(large));
  assert.equal(statSync(path).mode & 0o777, 0o600);
  await assert.rejects(location.download("missing.db", path, signal), /failed to download .*missing\.db/);

  const reject = () => Promise.reject(new Error("checksum mismatch"));
  await assert.rejects(location.upload(infoAt(3), Readable.from([Buffer.from("x")]), reject, signal), /mismatch/);
  async function* interrupted() {
    yield large;
    throw new Error("export failed");
  }
  await assert.rejects(
    location.upload(infoAt(4), interrupted(), async () => undefined, signal),
    /export failed/,
  );
  await location.remove(first!, signal);
  assert.deepEqual(await names(), [second.name]);

  const kept = [backupNameOf(infoAt(9)), backupNameOf(infoAt(6, 0xcdn)), "other"];
  for (const name of [backupNameOf(infoAt(6)), ...kept]) await beginUpload(name);
  await location.removeIncomplete(0xefn, infoAt(8).createdAtMs, signal);
  assert.deepEqual((await incomplete()).toSorted(), kept.toSorted());
}

test("a directory lists only complete, verified backups", async (t) => {
  const dir = join(tempDir(t), "new", "backups");
  const put = (name: string): void => {
    mkdirSync(dirname(join(dir, name)), { recursive: true });
    writeFileSync(join(dir, name), "x");
  };
  await checkLocation(t, {
    url: dir,
    put,
    beginUpload: (name) => put(`${name}.part`),
    incomplete: async () => readdirSync(dir).flatMap((name) => (name.endsWith(".part") ? [name.slice(0, -5)] : [])),
  });
});

type Reply = readonly [status: number, xml: string];

const s3Error = (status: number, code: string, message = ""): Reply => [
  status,
  `<Error><Code>${code}</Code><Message>${message}</Message></Error>`,
];

/** Starts a server that responds with `reply`, or forwards to `target` if that returns undefined. Returns its port. */
async function startFront(
  t: TestContext,
  reply: (url: URL, incoming: IncomingMessage) => Reply | undefined,
  target = "",
): Promise<number> {
  const server = createServer((incoming, response) => {
    const [status, xml] = reply(new URL(incoming.url!, `http://${incoming.headers.host}`), incoming) ?? [];
    if (status !== undefined) return void response.writeHead(status).end(xml);
    const { method, headers } = incoming;
    const forwarded = request(target + incoming.url, { method, headers }, (result) =>
      result.pipe(response.writeHead(result.statusCode!, result.headers)),
    );
    incoming.pipe(forwarded.on("error", () => response.destroy()));
  }).listen(0, "127.0.0.1");
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  return (server.address() as AddressInfo).port;
}

/** The backup is large enough for a multipart upload, and for the SDK to ask for `100 Continue`. */
async function checkUploadThroughProxy(t: TestContext, s3: SeaweedFs): Promise<void> {
  const port = await startFront(t, () => undefined);
  withEnvironment(t)({ ...s3.env, HTTP_PROXY: `http://127.0.0.1:${port}` });
  const content = randomBytes(9 * 2 ** 20);
  const verify = async (chunks: AsyncIterable<Uint8Array>) => assert((await buffer(chunks)).equals(content));
  await withLocation(s3.url("proxied"), (location) =>
    location.upload(infoAt(1), Readable.from([content]), verify, t.signal),
  );
}

/** The front rejects the prefixes that AWS documents as unsupported for directory buckets. */
async function checkDirectoryBucket(t: TestContext, s3: SeaweedFs): Promise<void> {
  const { bucket: Bucket, endpoint } = parseLocation(s3.url(""))!;
  const isUnsupported = (url: URL): boolean => !/(^|\/)$/.test(url.searchParams.get("prefix") ?? "");
  const port = await startFront(
    t,
    (url) => (isUnsupported(url) ? s3Error(400, "InvalidRequest") : undefined),
    endpoint,
  );
  const Key = `directory/${backupNameOf(infoAt(0))}`;
  await s3.client.send(new CreateMultipartUploadCommand({ Bucket, Key }));
  await s3.client.send(new PutObjectCommand({ Bucket, Key: `${Key}.part`, Body: "" }));
  await withLocation(`s3://${Bucket}/directory?endpoint=http://127.0.0.1:${port}`, async (location) => {
    for (const hour of [2, 1])
      await location.upload(infoAt(hour), Readable.from([randomBytes(5)]), async () => {}, signal);
    await location.removeIncomplete(0xefn, infoAt(3).createdAtMs, signal);
    assert.deepEqual(
      (await location.list(signal)).map(({ revision }) => revision),
      [101, 102],
    );
  });
  const { Uploads = [] } = await s3.client.send(new ListMultipartUploadsCommand({ Bucket, Prefix: "directory/" }));
  assert.deepEqual(Uploads, []);
}

/** SeaweedFS verifies a checksum, but unlike AWS does not require one for Object Lock, so the front does. */
async function checkObjectLock(t: TestContext, s3: SeaweedFs): Promise<void> {
  const Bucket = "locked";
  await s3.client.send(new CreateBucketCommand({ Bucket, ObjectLockEnabledForBucket: true }));
  const Rule = { DefaultRetention: { Mode: "COMPLIANCE", Days: 1 } } as const;
  const ObjectLockConfiguration = { ObjectLockEnabled: "Enabled", Rule } as const;
  await s3.client.send(new PutObjectLockConfigurationCommand({ Bucket, ObjectLockConfiguration }));
  const port = await startFront(
    t,
    (_, { method, headers }) => {
      const hasChecksum = Object.keys(headers).some((name) => /^(content-md5$|x-amz-checksum-)/.test(name));
      return method === "PUT" && !hasChecksum ? s3Error(400, "InvalidRequest", "a checksum is required") : undefined;
    },
    parseLocation(s3.url(""))?.endpoint,
  );
  await withLocation(`s3://${Bucket}/prod?endpoint=http://127.0.0.1:${port}`, async (location) => {
    for (const [hour, content] of [randomBytes(5), randomBytes(9 * 2 ** 20)].entries()) {
      const verify = async (chunks: AsyncIterable<Uint8Array>) => assert((await buffer(chunks)).equals(content));
      await location.upload(infoAt(hour), Readable.from([content]), verify, signal);
    }
    const [oldest, ...others] = await location.list(signal);
    await location.remove(oldest!, signal);
    assert.equal(others.length, 1);
    assert.deepEqual(await location.list(signal), others);
  });
}

/** Makes SeaweedFS list uploads as other servers do. */
async function checkUploadListings(t: TestContext, s3: SeaweedFs): Promise<void> {
  let listing: "exact-key" | "none" = "exact-key";
  const port = await startFront(
    t,
    ({ searchParams }, { method }) => {
      // As if the member had been killed before it could abort its upload.
      if (method === "DELETE" && searchParams.has("uploadId") && isKilled) return s3Error(403, "AccessDenied");
      if (method !== "GET" || !searchParams.has("uploads")) return undefined;
      if (listing === "none") return s3Error(501, "NotImplemented");
      return searchParams.get("prefix")?.endsWith(".db") ? undefined : [200, "<ListMultipartUploadsResult/>"];
    },
    parseLocation(s3.url(""))?.endpoint,
  );
  const url = `s3://${s3.bucket}/listings?endpoint=http://127.0.0.1:${port}`;
  const location = await openBackupLocation(url);
  t.after(() => location.close());
  let isKilled = false;
  const interrupt = async (): Promise<void> => {
    async function* chunks() {
      yield Buffer.alloc(9 * 2 ** 20);
      throw new Error("killed");
    }
    isKilled = true;
    await assert.rejects(location.upload(infoAt(1), chunks(), async () => undefined, signal));
    isKilled = false;
  };
  const uploadCount = async (): Promise<number> =>
    (await s3.client.send(new ListMultipartUploadsCommand({ Bucket: s3.bucket, Prefix: "listings/" }))).Uploads
      ?.length ?? 0;
  const clean = () => location.removeIncomplete(0xefn, infoAt(2).createdAtMs, signal);
  await interrupt();
  assert.equal(await uploadCount(), 1);
  await clean();
  assert.equal(await uploadCount(), 0);

  listing = "none";
  await interrupt();
  await assert.rejects(clean(), /does not implement ListMultipartUploads.*lifecycle rule/);
  await clean();
  await using cluster = await LocalCluster.start(1, [`--backup-location=${url}`, "--backup-interval=1s"]);
  await waitFor("two backups are saved", () => cluster.logged("saved backup").length > 1, 120_000);
  assert.equal(await cluster.metric(0, "quorate_backup_failures_total"), 0);
  assert.deepEqual(cluster.logged("failed to delete incomplete uploads"), []);
}

test("path-style=false names the bucket in the host, and errors say which parameter to add", async (t) => {
  Object.assign(process.env, { AWS_ACCESS_KEY_ID: "key", AWS_SECRET_ACCESS_KEY: "secret" });
  const { lookup } = dns;
  t.mock.method(dns, "lookup", (_host: string, ...rest: [never, never]) => lookup("127.0.0.1", ...rest));
  const name = backupNameOf(infoAt(1));
  const port = await startFront(t, ({ hostname, pathname }, { headers }) => {
    if (hostname !== "backups.s3.test" || pathname !== "/")
      return s3Error(403, "AccessDenied", "Please use virtual hosted style to access.");
    if (!headers.authorization?.includes("/garage/s3/")) return s3Error(400, "AuthorizationHeaderMalformed", "scope");
    return [200, `<ListBucketResult><Contents><Key>${name}</Key></Contents></ListBucketResult>`];
  });
  const endpoint = `endpoint=http://s3.test:${port}`;
  const list = (query: string) => runInProcess(["snapshot", "list", `s3://backups?${endpoint}${query}`]);
  assert.match((await list("")).stderr, /virtual hosted style to access\. Add path-style=false/);
  assert.match((await list("&path-style=false")).stderr, /signed for the region [\w-]+; add region=NAME/);
  const query = "&region=garage&path-style=false";
  assert.equal(JSON.parse((await list(query)).stdout.toString())[0].url, `s3://backups/${name}?${endpoint}${query}`);
});

/** Sets or deletes variables until the test ends. */
function withEnvironment(t: TestContext): (variables: NodeJS.ProcessEnv) => void {
  const original = process.env;
  t.after(() => {
    process.env = original;
  });
  const clean = Object.fromEntries(Object.entries(original).filter(([name]) => !/^AWS_|_proxy$/i.test(name)));
  return (variables) => {
    process.env = { ...clean, AWS_MAX_ATTEMPTS: "1", ...variables };
  };
}

test("S3 and STS are reached through HTTPS_PROXY unless NO_PROXY lists them, and trust AWS_CA_BUNDLE", async (t) => {
  const setEnvironment = withEnvironment(t);
  const dir = tempDir(t);
  const hosts = ["s3.test", "sts.test", "127.0.0.1"];
  const { keyPem: key, certificatePem: cert } = await createSelfSigned({ hosts, validYears: 1, nowMs: Date.now() });
  writeFileSync(join(dir, "ca.pem"), cert);
  writeFileSync(join(dir, "token"), "token");
  const credentials = "<AccessKeyId>key</AccessKeyId><SecretAccessKey>secret</SecretAccessKey>";
  const result = `<AssumeRoleWithWebIdentityResult><Credentials>${credentials}</Credentials></AssumeRoleWithWebIdentityResult>`;
  const origin = createHttpsServer({ key, cert }, ({ method }, response) =>
    response.end(method === "POST" ? `<Response>${result}</Response>` : "<ListBucketResult></ListBucketResult>"),
  );
  const tunnels: string[] = [];
  const proxy = createServer().on("connect", ({ url, headers }, socket) => {
    tunnels.push(`${url} ${headers["proxy-authorization"]}`);
    socket.write("HTTP/1.1 200 OK\r\n\r\n");
    const upstream = connect(portOf(origin), "127.0.0.1").on("error", () => socket.destroy());
    socket
      .on("error", () => upstream.destroy())
      .pipe(upstream)
      .pipe(socket);
  });
  const portOf = (server: { address(): unknown }): number => (server.address() as AddressInfo).port;
  for (const server of [origin, proxy]) {
    await once(server.listen(0, "127.0.0.1"), "listening");
    t.after(() => server.close().closeAllConnections());
  }
  const variables = {
    HTTPS_PROXY: `http://a:b@127.0.0.1:${portOf(proxy)}`,
    AWS_CA_BUNDLE: join(dir, "ca.pem"),
    AWS_ENDPOINT_URL_STS: "https://sts.test",
    AWS_ROLE_ARN: "arn:aws:iam::1:role/backup",
    AWS_WEB_IDENTITY_TOKEN_FILE: join(dir, "token"),
  };
  const list = (endpoint: string, more: NodeJS.ProcessEnv = {}) => {
    setEnvironment({ ...variables, ...more });
    return withLocation(`s3://backups?endpoint=${endpoint}`, (location) => location.list(t.signal));
  };
  assert.deepEqual(await list("https://s3.test"), []);
  assert.deepEqual(tunnels.splice(0), ["sts.test:443 Basic YTpi", "s3.test:443 Basic YTpi"]);
  const direct = `https://127.0.0.1:${portOf(origin)}`;
  assert.deepEqual(await list(direct, { NO_PROXY: "127.0.0.0/8" }), []);
  assert.deepEqual(tunnels.splice(0), ["sts.test:443 Basic YTpi"]);
  assert.deepEqual(await list(direct, { HTTPS_PROXY: "", AWS_ENDPOINT_URL_STS: direct }), []);
  await assert.rejects(list("https://other.test"), /does not match/);
  await assert.rejects(list("https://s3.test", { AWS_CA_BUNDLE: "" }), /self.signed/);
  await assert.rejects(
    list(direct, { AWS_CA_BUNDLE: join(dir, "token") }),
    /AWS_CA_BUNDLE .*token: expected a certificate/,
  );
  await assert.rejects(list(direct, { AWS_CA_BUNDLE: join(dir, "missing") }), /AWS_CA_BUNDLE .*missing: ENOENT/);
  // A member opens its location when it starts.
  await assert.doesNotReject(withLocation("s3://backups", async () => undefined));
  await assert.rejects(list(direct, { HTTPS_PROXY: "socks5://a:b@c" }), /: HTTPS_PROXY is not an http or https URL$/);
  assert.deepEqual(await list("https://s3.test", { HTTP_PROXY: "socks5://c" }), []);
  assert.deepEqual(await list(direct, { HTTPS_PROXY: "socks5://c", NO_PROXY: "*", AWS_ENDPOINT_URL_STS: direct }), []);
});

test("a proxy cannot answer in place of an https S3 server", async (t) => {
  const body = "<ListBucketResult></ListBucketResult>";
  let status = 0;
  const proxy = createServer().on("connect", (_request, socket) => {
    socket.on("error", () => socket.destroy());
    socket.end(`HTTP/1.1 ${status} Status\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  t.after(() => proxy.close().closeAllConnections());
  const HTTPS_PROXY = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  withEnvironment(t)({ HTTPS_PROXY, AWS_ACCESS_KEY_ID: "key", AWS_SECRET_ACCESS_KEY: "secret" });
  // An empty listing would let members with empty volumes create an empty cluster.
  for (status of [203, 200, 201, 206, 299, 302, 403, 404, 503]) {
    const listing = withLocation("s3://backups?endpoint=https://s3.test", (location) => location.list(t.signal));
    await assert.rejects(listing, /failed to list the backups/, `status ${status}`);
  }
});

test("a plaintext S3 endpoint is reached through HTTP_PROXY", async (t) => {
  const targets: string[] = [];
  const port = await startFront(t, (_url, { url }) => {
    targets.push(url!.replace(/\?.*/, ""));
    return [200, "<ListBucketResult></ListBucketResult>"];
  });
  withEnvironment(t)({ http_proxy: `127.0.0.1:${port}`, AWS_ACCESS_KEY_ID: "key", AWS_SECRET_ACCESS_KEY: "secret" });
  await withLocation("s3://backups?endpoint=http://s3.test:9000", (location) => location.list(t.signal));
  assert.deepEqual(targets, ["http://s3.test:9000/backups/"]);
  process.env["http_proxy"] = `127.0.0.1:${await startFront(t, () => [407, ""])}`;
  await assert.rejects(
    withLocation("s3://backups?endpoint=http://s3.test:9000", (location) => location.list(t.signal)),
    /a proxy responded with status 407/,
  );
});

test("NO_PROXY matches domains with their subdomains, addresses, networks and ports", () => {
  const noProxy = "Example.com, .svc,*.corp,minio:9000,10.0.0.0/8,192.168.0.1,fd00::/8,[::1]:443,1.2.3.4/99,";
  const excluded = [
    "example.com",
    "s3.example.com",
    "s3.ns.svc",
    "a.corp",
    "10.1.2.3",
    "192.168.0.1",
    "fd00::2",
    "::1",
  ];
  const proxied = ["badexample.com", "minio", "11.0.0.1", "192.168.0.10", "fe80::1", "1.2.3.4"];
  assert.deepEqual(
    [...excluded, ...proxied].filter((host) => isExcluded(noProxy, host, 443)),
    excluded,
  );
  assert(isExcluded(noProxy, "minio", 9000) && isExcluded("*", "any", 80) && !isExcluded("", "any.", 80));
});

test("an S3 prefix lists only complete, verified backups", async (t) => {
  await using s3 = await startSeaweedFs();
  Object.assign(process.env, s3.env);
  const { client, bucket: Bucket } = s3;
  await checkLocation(t, {
    url: s3.url("prod"),
    put: (name) => client.send(new PutObjectCommand({ Bucket, Key: `prod/${name}`, Body: "x" })),
    beginUpload: (name) => client.send(new CreateMultipartUploadCommand({ Bucket, Key: `prod/${name}` })),
    incomplete: async () => {
      const { Uploads = [] } = await client.send(new ListMultipartUploadsCommand({ Bucket }));
      return Uploads.map(({ Key }) => Key!.slice("prod/".length));
    },
  });

  await checkObjectLock(t, s3);
  await checkDirectoryBucket(t, s3);
  await checkUploadListings(t, s3);
  await checkUploadThroughProxy(t, s3);

  await using cluster = await LocalCluster.start(1, [
    `--backup-location=${s3.url("scheduled")}`,
    "--backup-interval=1s",
    "--max-backups=1",
  ]);
  await waitFor("a scheduled backup is pruned", () => cluster.logged("pruned backup").length > 0, 120_000);
  await cluster.stop(0);
  assert.deepEqual(
    cluster.lines.filter(({ message }) => /^failed to \w+ backup/.test(message)),
    [],
  );
  const { stdout } = await runInProcess(["snapshot", "list", s3.url("scheduled")]);
  const urls = (JSON.parse(stdout.toString()) as { url: string }[]).map(({ url }) => url);
  assert(urls.includes(String(cluster.logged("saved backup").at(-1)?.fields["url"])));
  assert(!urls.includes(String(cluster.logged("pruned backup")[0]?.fields["url"])));

  const scheduled = await openBackupLocation(s3.url("scheduled"));
  t.after(() => scheduled.close());
  const latest = (await scheduled.list(signal)).at(-1)!;
  assert.equal((await scheduled.readOrigin(latest, signal))?.lineageId, Number(latest.identity >> 32n));

  const restore = async (url: string): Promise<string> =>
    (await runInProcess(["snapshot", "restore", url, "--exact", `--data-dir=${join(tempDir(t), "data")}`])).stderr;
  for (const url of [s3.url("scheduled"), urls.at(-1)!])
    assert((await restore(url)).includes(`Restored ${urls.at(-1)} `));
  assert.match(await restore(s3.url("scheduled/missing.db")), /failed to download s3:.*missing\.db/);
  assert.match(await restore(s3.url("empty")), /failed to choose a backup: there is none/);

  process.env["AWS_SECRET_ACCESS_KEY"] = "wrong";
  const denied = await openBackupLocation(s3.url("prod"));
  t.after(() => denied.close());
  await assert.rejects(denied.list(signal), /failed to list the backups in s3:\/\/backups\/prod.*signature/);
});
