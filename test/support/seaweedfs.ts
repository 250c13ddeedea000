// Runs SeaweedFS, a real S3 server, on loopback with one bucket and one set of credentials.
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CreateBucketCommand, PutObjectCommand, S3Client } from "@aws-sdk/client-s3";
import { freePorts } from "./free-ports.ts";
import { getProgram } from "./get-program.ts";
import { launch } from "./process.ts";
import { waitFor } from "./wait.ts";

export interface SeaweedFs extends AsyncDisposable {
  readonly bucket: string;
  /** The credentials, as environment variables. In-process code needs them in `process.env`. */
  readonly env: { readonly AWS_ACCESS_KEY_ID: string; readonly AWS_SECRET_ACCESS_KEY: string };
  readonly client: S3Client;
  /** Returns the `s3://` URL of a prefix or an object, including the endpoint. */
  url(path: string): string;
}

/** Resolves when the bucket accepts writes. Installs SeaweedFS if necessary. */
export async function startSeaweedFs(): Promise<SeaweedFs> {
  const weed = await getProgram("weed");
  const dir = mkdtempSync(join(tmpdir(), "quorate-s3-"));
  const [accessKeyId, secretAccessKey, bucket] = ["test-key", "test-secret", "backups"];
  const credentials = [{ accessKey: accessKeyId, secretKey: secretAccessKey }];
  const identities = [{ name: "test", credentials, actions: ["Admin", "Read", "Write", "List"] }];
  writeFileSync(join(dir, "s3.json"), JSON.stringify({ identities }));
  const portFlags = ["s3", "master", "volume", "filer"].flatMap((name) => [`-${name}.port`, `-${name}.port.grpc`]);
  const ports = await freePorts(portFlags.length);
  const server = launch(
    weed,
    [
      ...["server", `-dir=${dir}`, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.peers=none"],
      ...["-master.volumeSizeLimitMB=256", "-volume.max=100", "-volume.minFreeSpace=0"],
      ...["-s3", `-s3.config=${join(dir, "s3.json")}`, "-s3.port.iceberg=0"],
      ...portFlags.map((flag, i) => `${flag}=${ports[i]}`),
    ],
    { cwd: dir, maxOutputBytes: 16_384, stopSignal: "SIGKILL" },
  );
  const endpoint = `http://127.0.0.1:${ports[0]}`;
  const options = { endpoint, region: "us-east-1", forcePathStyle: true, maxAttempts: 1 };
  const client = new S3Client({ ...options, credentials: { accessKeyId, secretAccessKey } });
  const stop = async (): Promise<void> => {
    client.destroy();
    await server.stop();
    rmSync(dir, { recursive: true, force: true });
  };
  const untilAccepted = (what: string, send: () => Promise<unknown>): Promise<void> =>
    waitFor(
      `SeaweedFS ${what}`,
      () => {
        if (!server.isRunning) throw new Error(`SeaweedFS exited:\n${server.output}`);
        return send().then(Boolean, () => false);
      },
      120_000,
      200,
    );
  try {
    await untilAccepted("creates a bucket", () => client.send(new CreateBucketCommand({ Bucket: bucket })));
    const probe = { Bucket: bucket, Key: "ready", Body: Buffer.alloc(4096) };
    await untilAccepted("stores an object", () => client.send(new PutObjectCommand(probe)));
  } catch (error) {
    await stop();
    throw error;
  }
  return {
    bucket,
    env: { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey },
    client,
    url: (path) => `s3://${bucket}/${path}?endpoint=${endpoint}`,
    [Symbol.asyncDispose]: stop,
  };
}
