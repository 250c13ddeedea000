// Backup locations, in a real directory and on a real S3 server.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { Readable } from "node:stream";
import { buffer } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { CreateMultipartUploadCommand, ListMultipartUploadsCommand, PutObjectCommand } from "@aws-sdk/client-s3";
import {
  backupNameOf,
  openBackupLocation,
  parseBackupName,
  parseLocation,
  splitBackupUrl,
} from "../../../server/backup/location.ts";
import { runInProcess } from "../../e2e/cli/run-program.ts";
import { LocalCluster } from "../../support/local-cluster.ts";
import { startSeaweedFs } from "../../support/seaweedfs.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";

const { signal } = new AbortController();
const infoAt = (hour: number, clusterId = 0xabn) => ({
  clusterId,
  createdAtMs: Date.UTC(2030, 0, 2, hour),
  revision: 100 + hour,
});

test("a backup's name carries its cluster ID, time and revision", () => {
  const name = "quorate-ab-20300102T030000Z-r103.db";
  assert.equal(backupNameOf(infoAt(3)), name);
  assert.deepEqual(parseBackupName(name), infoAt(3));
  const others = [`${name}.part`, `old-${name}`, name.replace("0102", "1340"), name.replace("-r", "-r0"), "backup.db"];
  for (const other of others) assert.equal(parseBackupName(other), undefined, other);
});

test("location URLs are parsed, and credentials in them are rejected without being repeated", () => {
  assert.equal(parseLocation("/var/backups"), undefined);
  const address = { bucket: "b", prefix: "p/q/", endpoint: "http://h:1", region: "r" };
  assert.deepEqual(parseLocation("s3://b/p/q?endpoint=http://h:1&region=r"), address);
  assert.equal(parseLocation("s3://b")?.prefix, "");
  assert.deepEqual(splitBackupUrl("s3://b/p/n.db?endpoint=http://h/"), {
    location: "s3://b/p?endpoint=http://h/",
    name: "n.db",
  });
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
  await location.removeIncomplete(0xabn, infoAt(8).createdAtMs, signal);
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

  const restore = async (url: string): Promise<string> =>
    (await runInProcess(["snapshot", "restore", url, "--exact", `--data-dir=${join(tempDir(t), "data")}`])).stderr;
  for (const url of [s3.url("scheduled"), urls.at(-1)!])
    assert((await restore(url)).startsWith(`Restored ${urls.at(-1)} `));
  assert.match(await restore(s3.url("scheduled/missing.db")), /failed to download s3:.*missing\.db/);
  assert.match(await restore(s3.url("empty")), /failed to choose a backup: there is none/);

  process.env["AWS_SECRET_ACCESS_KEY"] = "wrong";
  const denied = await openBackupLocation(s3.url("prod"));
  t.after(() => denied.close());
  await assert.rejects(denied.list(signal), /failed to list the backups in s3:\/\/backups\/prod.*signature/);
});
