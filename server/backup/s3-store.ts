// Stores backups in an S3 bucket. Credentials come from the AWS SDK's default chain: environment variables, shared
// files, web identity tokens and instance roles.

import { createHash, getFips } from "node:crypto";
import { Readable } from "node:stream";
import {
  AbortMultipartUploadCommand,
  DeleteObjectCommand,
  GetObjectCommand,
  ListMultipartUploadsCommand,
  PutObjectCommand,
  paginateListObjectsV2,
  S3Client,
  type S3ServiceException,
} from "@aws-sdk/client-s3";
import { Upload } from "@aws-sdk/lib-storage";
import {
  type ByteRange,
  type Chunks,
  type ObjectStore,
  partSuffix,
  type S3Address,
  type Verify,
} from "./object-store.ts";
import { createAgents } from "./s3-agents.ts";

const connectionTimeoutMs = 10_000;
const idleTimeoutMs = 60_000;
/** An upload buffers about three parts. S3 allows 10,000 parts, which limits a backup to 78 GiB. */
const partBytes = 8 * 2 ** 20;

/** Returns what to change in the location's URL, for errors whose own text does not say. */
function remedyFor({ name, message }: Error, region: string, isPathStyle: boolean): string | undefined {
  if (name === "AuthorizationHeaderMalformed")
    return `The request was signed for the region ${region}; add region=NAME with the server's region to the location`;
  if (isPathStyle && /virtual.?host|path.?style/i.test(`${name} ${message}`))
    return "Add path-style=false to the location, to name the bucket in the host name";
  return undefined;
}

export class S3Store implements ObjectStore {
  readonly #address: S3Address;
  readonly #client: S3Client;

  constructor(address: S3Address) {
    this.#address = address;
    const { env } = process;
    // The SDK's notice that it will drop an older Node.js would break the JSON log.
    env["AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED"] ??= "true";
    const endpoint = address.endpoint ?? (env["AWS_ENDPOINT_URL_S3"] || env["AWS_ENDPOINT_URL"] || undefined);
    const region = address.region ?? (env["AWS_REGION"] || env["AWS_DEFAULT_REGION"] || "us-east-1");
    // Self-hosted S3 servers rarely have a DNS name per bucket.
    const forcePathStyle = address.isPathStyle ?? endpoint !== undefined;
    const requestHandler = {
      connectionTimeout: connectionTimeoutMs,
      socketTimeout: idleTimeoutMs,
      ...createAgents(env, idleTimeoutMs),
    };
    // The credential providers receive the client's options. The one for STS uses its handler, but the one for SSO
    // reads only `clientConfig`.
    const forProviders = { clientConfig: { requestHandler } };
    this.#client = new S3Client({
      region,
      forcePathStyle,
      followRegionRedirects: true,
      // Not all S3 servers handle the SDK's checksum headers. Backups are verified by reading them back.
      ...(endpoint === undefined
        ? {}
        : { endpoint, requestChecksumCalculation: "WHEN_REQUIRED", responseChecksumValidation: "WHEN_REQUIRED" }),
      // With this header, http-proxy-agent repeats the headers inside the body.
      expectContinueHeader: false,
      requestHandler,
      ...forProviders,
    });
    this.#client.middlewareStack.add(
      (next) => (request) =>
        next(request).catch((error: S3ServiceException) => {
          // The SDK has this text for a response without an S3 error, such as a proxy's.
          if (error.message === "UnknownError")
            error.message = `the server or a proxy responded with status ${error.$metadata?.httpStatusCode}`;
          const remedy = remedyFor(error, region, forcePathStyle);
          if (remedy !== undefined) error.message = `${error.message.replace(/\.$/, "")}. ${remedy}`;
          throw error;
        }),
      { step: "initialize" },
    );
    // A bucket with Object Lock rejects an upload without a checksum, and this is the one that every server accepts.
    if (endpoint !== undefined && !getFips()) {
      this.#client.middlewareStack.add(
        (next) => (request) => {
          const { Body } = request.input as { readonly Body?: Uint8Array };
          if (Body === undefined) return next(request);
          const ContentMD5 = createHash("md5").update(Body).digest("base64");
          return next({ ...request, input: { ...request.input, ContentMD5 } });
        },
        { step: "initialize" },
      );
    }
  }

  urlOf(name: string): string {
    const { bucket, prefix, endpoint, region, isPathStyle } = this.#address;
    const query = Object.entries({ endpoint, region, "path-style": isPathStyle })
      .flatMap(([parameter, value]) => (value === undefined ? [] : [`${parameter}=${value}`]))
      .join("&");
    return `s3://${bucket}/${prefix}${name}${query && `?${query}`}`;
  }

  #objectOf(name: string): { readonly Bucket: string; readonly Key: string } {
    return { Bucket: this.#address.bucket, Key: this.#address.prefix + name };
  }

  async *list(namePrefix: string, abortSignal: AbortSignal): ReturnType<ObjectStore["list"]> {
    const { bucket, prefix } = this.#address;
    // A directory bucket lists only prefixes that end in a slash.
    const request = { Bucket: bucket, Prefix: prefix, Delimiter: "/" };
    for await (const page of paginateListObjectsV2({ client: this.#client }, request, { abortSignal })) {
      for (const { Key = "", Size = 0, LastModified } of page.Contents ?? []) {
        const name = Key.slice(prefix.length);
        if (name.startsWith(namePrefix))
          yield { name, sizeBytes: Size, modifiedAtMs: LastModified?.getTime() ?? Date.now() };
      }
    }
  }

  async *read(name: string, abortSignal: AbortSignal, range?: ByteRange): Chunks {
    const request = { ...this.#objectOf(name), Range: range && `bytes=${range.start}-${range.end}` };
    const { Body } = await this.#client.send(new GetObjectCommand(request), { abortSignal });
    yield* Body as Readable;
  }

  async write(name: string, chunks: Chunks, verify: Verify, signal: AbortSignal): Promise<void> {
    // MinIO finds an upload reliably only by its exact key, so an empty object keeps the key until the upload has ended.
    const marker = name + partSuffix;
    const empty = { ...this.#objectOf(marker), Body: Buffer.alloc(0), ContentLength: 0 };
    await this.#client.send(new PutObjectCommand(empty), { abortSignal: signal });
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
    // The backup is good regardless. removeIncomplete tries again, and reports a failure.
    await this.remove(marker, signal).catch(() => undefined);
  }

  async remove(name: string, abortSignal: AbortSignal): Promise<void> {
    await this.#client.send(new DeleteObjectCommand(this.#objectOf(name)), { abortSignal });
  }

  async removeIncomplete(isStale: (name: string) => boolean, signal: AbortSignal): Promise<void> {
    const marked: string[] = [];
    for await (const { name } of this.list("", signal))
      if (name.endsWith(partSuffix)) marked.push(name.slice(0, -partSuffix.length));
    for (const name of marked.filter(isStale)) {
      const isListed = await this.#abortUploads(name, isStale, signal).catch((error: S3ServiceException) => {
        // A directory bucket rejects an exact key as a prefix.
        if (error.$metadata?.httpStatusCode !== 400) throw error;
        return this.#abortUploads("", isStale, signal);
      });
      await this.remove(name + partSuffix, signal);
      if (!isListed) {
        throw new Error(
          `the server does not implement ListMultipartUploads, and may keep parts of ${name}. ` +
            "Add a lifecycle rule that aborts incomplete uploads",
        );
      }
    }
    // Also abort stale uploads that have no marker: an operator or a new leader may have deleted it.
    await this.#abortUploads("", isStale, signal);
  }

  /** Handles the first 1,000 uploads under `namePrefix`. Returns false if the server cannot list uploads. */
  async #abortUploads(
    namePrefix: string,
    isStale: (name: string) => boolean,
    abortSignal: AbortSignal,
  ): Promise<boolean> {
    const { bucket: Bucket, prefix } = this.#address;
    const listing = await this.#client
      .send(new ListMultipartUploadsCommand({ Bucket, Prefix: prefix + namePrefix }), { abortSignal })
      .catch((error: S3ServiceException) => {
        if (![405, 501].includes(error.$metadata?.httpStatusCode ?? 0)) throw error;
      });
    for (const { Key = "", UploadId } of listing?.Uploads ?? []) {
      if (!Key.startsWith(prefix) || !isStale(Key.slice(prefix.length))) continue;
      await this.#client.send(new AbortMultipartUploadCommand({ Bucket, Key, UploadId }), { abortSignal });
    }
    return listing !== undefined;
  }

  close(): void {
    this.#client.destroy();
  }
}
