#!/usr/bin/env bash
# MinIO: ListMultipartUploads omits uploads under a prefix, and after a restart also those of the whole bucket.
#
# Package:   minio-server 2025.01.20.14.49.07 (conda-forge) and @aws-sdk/client-s3 3.1194.0 (npm)
# Behaviour: an upload of `dir/file` is not listed for the prefix `dir/`. It is listed without a prefix, but only until the server
#            restarts. The listing succeeds in each case, so a job that aborts stale uploads finds nothing to do.
# Expected:  one upload in all three listings, as the S3 API defines `prefix`.
# Seen:      before the restart: {"":1,"dir/":0,"dir/file":1}
#            after the restart: {"":0,"dir/":0,"dir/file":1}
# Remedy:    store the key of each upload elsewhere, and list with that key as the prefix.
#
# Ends with status 0 while this is so, with 1 once MinIO does something else.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
micromamba create --yes --quiet --prefix ./env --override-channels --channel conda-forge minio-server=2025.01.20.14.49.07
npm install --silent --no-audit --no-fund --prefix . @aws-sdk/client-s3@3.1194.0
cat >main.mjs <<'JS'
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { S3 } from "@aws-sdk/client-s3";

const probe = createServer().listen(0, "127.0.0.1");
await once(probe, "listening");
const address = `127.0.0.1:${probe.address().port}`;
await once(probe.close(), "close");
const credentials = { accessKeyId: "minioadmin", secretAccessKey: "minioadmin" };
const s3 = new S3({ endpoint: `http://${address}`, region: "us-east-1", forcePathStyle: true, credentials });
const Bucket = "bucket";

async function countUploads(prepare) {
  const env = { ...process.env, MINIO_BROWSER: "off", MINIO_UPDATE: "off" };
  const server = spawn("env/bin/minio", ["server", "data", "--address", address, "--certs-dir", "certs"], { env, stdio: "ignore" });
  try {
    for (let tries = 0; tries < 300 && !(await s3.listBuckets().catch(() => false)); tries++) await sleep(200);
    await prepare?.();
    const counts = {};
    for (const Prefix of ["", "dir/", "dir/file"])
      counts[Prefix] = (await s3.listMultipartUploads({ Bucket, Prefix })).Uploads?.length ?? 0;
    return JSON.stringify(counts);
  } finally {
    server.kill();
    await once(server, "exit");
  }
}

const before = await countUploads(async () => {
  await s3.createBucket({ Bucket });
  await s3.createMultipartUpload({ Bucket, Key: "dir/file" });
});
const after = await countUploads();
console.log(`before the restart: ${before}\nafter the restart: ${after}`);
process.exit(before === '{"":1,"dir/":0,"dir/file":1}' && after === '{"":0,"dir/":0,"dir/file":1}' ? 0 : 1);
JS
node --no-warnings main.mjs
