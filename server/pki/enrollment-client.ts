// The joining member's side of the enrollment protocol.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import { type ConnectionOptions, connect } from "node:tls";
import type { StructuredLogger } from "../../lib/log/logger.ts";
import { withLookupHints } from "../../lib/net/own-address.ts";
import { preferFamilyOf } from "../../lib/net/system-dual-stack.ts";
import type { Clock } from "../../lib/time/clock.ts";
import { sleepUnref } from "../../lib/time/sleep.ts";
import { describeSocketError, readLine } from "../peers/line-reader.ts";
import { parseListenUrl } from "../transport/listen-url.ts";
import { generateKeys, keyPem, spkiOf } from "../transport/tls/x509-library.ts";
import {
  type EnrollmentRequest,
  type EnrollmentResponse,
  enrollmentProtocol,
  maxResponseBytes,
} from "./enrollment-protocol.ts";
import { formatJoinToken, type JoinToken } from "./join-token.ts";
import { caHashOf, type PkiDir, parseCertificates, writePrivateFile } from "./pki-dir.ts";
import { caFileOf, leafFileOf } from "./pki-paths.ts";

export interface EnrollmentOptions {
  readonly dir: PkiDir;
  /** Peer URLs of running members. */
  readonly urls: readonly string[];
  /** The hosts of this member's peer URLs. */
  readonly hosts: readonly string[];
  readonly clock: Clock;
  readonly logger: StructuredLogger;
  readonly signal: AbortSignal;
}

type CallOptions = { readonly clock: Clock; readonly signal?: AbortSignal; readonly hosts?: readonly string[] };

/** A rejection that a retry cannot fix. */
export class EnrollmentError extends Error {
  override readonly name = "EnrollmentError";
}

const connectTimeoutMs = 5000;
const responseTimeoutMs = 25_000;
/** How long a removed member waits to learn if others hold the CA keys. It must fit in the shutdown time limit. */
const confirmTimeoutMs = 4000;
const backoffMs = { initial: 250, max: 10_000 } as const;

/**
 * Obtains a short-lived peer certificate and stores it with the peer CA. The token is sent only on a connection that
 * was verified with the CA whose hash it contains. Retries while a member is unavailable.
 *
 * @throws EnrollmentError
 */
export function enroll(token: JoinToken, options: EnrollmentOptions): Promise<void> {
  const { dir, hosts } = options;
  return untilDone("obtain a certificate", options, async (url) => {
    const offered = await call(url, { kind: "ca" }, { rejectUnauthorized: false }, options);
    const pinned = parseCertificates(offered.ca ?? "").find((certificate) => caHashOf(certificate) === token.caHash);
    if (pinned === undefined) {
      throw new EnrollmentError(
        "its CA does not match the hash in the token, so it belongs to another cluster. The token was not sent",
      );
    }
    const { privateKey, publicKey } = generateKeys();
    const request: EnrollmentRequest = {
      kind: "certificate",
      token: formatJoinToken(token),
      publicKey: spkiOf(publicKey).toString("base64"),
      hosts: [...hosts],
    };
    const { ca, certificate } = await call(url, request, { ca: pinned.toString() }, options);
    if (ca === undefined || certificate === undefined) throw new EnrollmentError("its response is incomplete");
    await dir.writeTrusted("peer", parseCertificates(ca));
    await writePrivateFile(leafFileOf(dir.path, "peer"), certificate + keyPem(privateKey));
  });
}

/**
 * Fetches and stores the CA keys. The member must be in the member list. Retries while a member is unavailable.
 *
 * @throws EnrollmentError
 */
export function fetchCaKeys(options: EnrollmentOptions): Promise<void> {
  const { dir } = options;
  const own = readFileSync(leafFileOf(dir.path, "peer"));
  const tls = { ca: readFileSync(caFileOf(dir.path, "peer")), cert: own, key: own };
  return untilDone("fetch the CA keys", options, async (url) => {
    const { caFiles } = await call(url, { kind: "ca-keys" }, tls, options);
    if (caFiles === undefined) throw new EnrollmentError("its response is incomplete");
    await dir.writeCaFiles(caFiles);
  });
}

/** Whether a member with managed certificates responds at a peer URL. The member is not verified. */
export function isManagedMember(url: string, options: CallOptions, timeoutMs: number): Promise<boolean> {
  return call(url, { kind: "ca" }, { rejectUnauthorized: false }, options, timeoutMs).then(
    ({ ca }) => ca !== undefined,
    () => false,
  );
}

/**
 * Resolves to whether the members at the URLs, verified with the peer CA, have the CA keys: at least one responds, and
 * none lacks them. One that lacks them may share the caller's files.
 */
export async function isCaHeldElsewhere({
  dir,
  urls,
  clock,
}: Pick<EnrollmentOptions, "dir" | "urls" | "clock">): Promise<boolean> {
  const tls = { ca: readFileSync(caFileOf(dir.path, "peer")) };
  const results = await Promise.allSettled(
    urls.map((url) => call(url, { kind: "ca" }, tls, { clock }, confirmTimeoutMs)),
  );
  const responses = results.flatMap((result) => (result.status === "fulfilled" ? [result.value] : []));
  return responses.length > 0 && responses.every(({ ca, lacksCaKeys }) => ca !== undefined && lacksCaKeys !== true);
}

/** Tries each URL in turn. Fails once all have rejected the request permanently: one may be stale, and the others right. */
async function untilDone(
  action: string,
  { urls, clock, logger, signal }: EnrollmentOptions,
  attempt: (url: string) => Promise<void>,
): Promise<void> {
  for (let delayMs: number = backoffMs.initial; ; delayMs = Math.min(2 * delayMs, backoffMs.max)) {
    const rejections: string[] = [];
    for (const url of urls) {
      signal.throwIfAborted();
      try {
        return await attempt(url);
      } catch (error) {
        const reason = describeSocketError(error as Error);
        if (error instanceof EnrollmentError) rejections.push(`${url}: ${reason}`);
        logger.log("warn", `failed to ${action}`, { url, reason });
      }
    }
    if (rejections.length === urls.length)
      throw new EnrollmentError(`failed to ${action} from ${rejections.join("; ")}`);
    await sleepUnref(clock, delayMs, signal);
  }
}

async function call(
  url: string,
  request: EnrollmentRequest,
  tls: ConnectionOptions,
  { clock, signal, hosts = [] }: CallOptions,
  timeoutMs = responseTimeoutMs,
): Promise<EnrollmentResponse> {
  const { isTls, target } = parseListenUrl(url);
  if (!isTls || target.kind !== "tcp") throw new EnrollmentError("expected an https:// peer URL");
  const { host, port } = target;
  const servername = isIP(host) === 0 ? { servername: host } : {};
  // Set explicitly, because NODE_TLS_REJECT_UNAUTHORIZED changes the default.
  const verified = { rejectUnauthorized: true, ...tls };
  const socket = connect({
    ...withLookupHints({ host, port }),
    ...preferFamilyOf(hosts),
    ...servername,
    ALPNProtocols: [enrollmentProtocol],
    ...verified,
  });
  socket.on("error", () => undefined);
  const timer = clock.setTimer(connectTimeoutMs, () => socket.destroy(new Error("connection timed out")));
  const notManaged = "it is not the peer port of a member with managed certificates";
  try {
    await once(socket, "secureConnect", { signal }).catch((error: NodeJS.ErrnoException) => {
      if (/NO_APPLICATION_PROTOCOL|WRONG_VERSION_NUMBER/.test(error.code ?? "")) throw new EnrollmentError(notManaged);
      if (!socket.authorizationError) throw error;
      throw new EnrollmentError(`failed to verify its certificate with the cluster's CA: ${error.message}`);
    });
    timer.cancel();
    if (socket.alpnProtocol !== enrollmentProtocol) throw new EnrollmentError(notManaged);
    socket.write(`${JSON.stringify(request)}\n`);
    const { text } = await readLine(socket, clock, maxResponseBytes, timeoutMs);
    const response = parseResponse(text);
    if (response.error === undefined) return response;
    // An unverified listener chooses this text.
    const reason = String(response.error)
      .slice(0, 500)
      .replace(/\p{Cc}/gu, " ");
    throw response.isRetryable === true ? new Error(reason) : new EnrollmentError(reason);
  } finally {
    timer.cancel();
    socket.destroy();
  }
}

function parseResponse(text: string): EnrollmentResponse {
  try {
    return { ...(JSON.parse(text) as object) };
  } catch {
    // The parser's message quotes the input, which may contain a key.
    throw new Error("its response is not JSON");
  }
}
