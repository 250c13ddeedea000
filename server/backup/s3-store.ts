// Stores backups in an S3 bucket. Credentials come from the AWS SDK's default chain: environment variables, shared
// files, web identity tokens and instance roles.
import { Readable } from "node:stream";
import {
  AbortMultipartUploadCommand,
  DeleteObjectCommand,
  GetObjectCommand,
  ListMultipartUploadsCommand,
  paginateListObjectsV2,
  S3Client,
} from "@aws-sdk/client-s3";
import { Upload } from "@aws-sdk/lib-storage";
import type { Chunks, ObjectStore, S3Address, Verify } from "./object-store.ts";

const connectionTimeoutMs = 10_000;
const idleTimeoutMs = 60_000;
/** An upload buffers about three parts. S3 allows 10,000 parts, which limits a backup to 78 GiB. */
const partBytes = 8 * 2 ** 20;

export class S3Store implements ObjectStore {
  readonly #address: S3Address;
  readonly #client: S3Client;

  constructor(address: S3Address) {
    this.#address = address;
    const { env } = process;
    // The SDK is pinned, so its notice about future releases on Node.js 20 would only break the JSON log.
    env["AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED"] ??= "true";
    const endpoint = address.endpoint ?? (env["AWS_ENDPOINT_URL_S3"] || env["AWS_ENDPOINT_URL"] || undefined);
    this.#client = new S3Client({
      region: address.region ?? (env["AWS_REGION"] || env["AWS_DEFAULT_REGION"] || "us-east-1"),
      followRegionRedirects: true,
      // Other S3 servers rarely have a DNS name per bucket, and not all of them accept the SDK's checksum headers.
      // Backups are verified by reading them back.
      ...(endpoint === undefined
        ? {}
        : { endpoint, forcePathStyle: true, requestChecksumCalculation: "WHEN_REQUIRED" }),
      requestHandler: { connectionTimeout: connectionTimeoutMs, socketTimeout: idleTimeoutMs },
    });
  }

  urlOf(name: string): string {
    const { bucket, prefix, endpoint, region } = this.#address;
    const query = [endpoint && `endpoint=${endpoint}`, region && `region=${region}`].filter(Boolean).join("&");
    return `s3://${bucket}/${prefix}${name}${query && `?${query}`}`;
  }

  #objectOf(name: string): { readonly Bucket: string; readonly Key: string } {
    return { Bucket: this.#address.bucket, Key: this.#address.prefix + name };
  }

  async *list(namePrefix: string, abortSignal: AbortSignal): ReturnType<ObjectStore["list"]> {
    const { bucket, prefix } = this.#address;
    const request = { Bucket: bucket, Prefix: prefix + namePrefix, Delimiter: "/" };
    for await (const page of paginateListObjectsV2({ client: this.#client }, request, { abortSignal }))
      for (const { Key = "", Size = 0, LastModified } of page.Contents ?? [])
        yield { name: Key.slice(prefix.length), sizeBytes: Size, modifiedAtMs: LastModified?.getTime() ?? Date.now() };
  }

  async *read(name: string, abortSignal: AbortSignal): Chunks {
    const { Body } = await this.#client.send(new GetObjectCommand(this.#objectOf(name)), { abortSignal });
    yield* Body as Readable;
  }

  async write(name: string, chunks: Chunks, verify: Verify, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted();
    const params = { ...this.#objectOf(name), Body: Readable.from(chunks, { objectMode: false }) };
    const upload = new Upload({ client: this.#client, params, partSize: partBytes, queueSize: 2 });
    const abort = (): void => void upload.abort();
    signal.addEventListener("abort", abort);
    await upload.done().finally(() => signal.removeEventListener("abort", abort));
    try {
      await verify(this.read(name, signal));
    } catch (error) {
      // The object is complete, and the next leader may already have verified it.
      if (signal.aborted) throw error;
      await this.remove(name, signal).catch((cause: unknown) => {
        throw new Error(`${(error as Error).message}; failed to delete the unverified object: ${cause}`, { cause });
      });
      throw error;
    }
  }

  async remove(name: string, abortSignal: AbortSignal): Promise<void> {
    await this.#client.send(new DeleteObjectCommand(this.#objectOf(name)), { abortSignal });
  }

  /** Handles the first 1,000 uploads; the next call continues with the rest. */
  async removeIncomplete(isStale: (name: string) => boolean, abortSignal: AbortSignal): Promise<void> {
    const { bucket: Bucket, prefix: Prefix } = this.#address;
    const listing = await this.#client.send(new ListMultipartUploadsCommand({ Bucket, Prefix }), { abortSignal });
    for (const { Key = "", UploadId } of listing.Uploads ?? []) {
      if (!Key.startsWith(Prefix) || !isStale(Key.slice(Prefix.length))) continue;
      await this.#client.send(new AbortMultipartUploadCommand({ Bucket, Key, UploadId }), { abortSignal });
    }
  }

  close(): void {
    this.#client.destroy();
  }
}
