// Identifies the store and the member on a new connection, before any request is sent on it.

import { sleep } from "../../lib/time/timers.ts";
import { type ResponseHeader, StatusResponse, WatchRequest, WatchResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import type { LineageResponse } from "../../proto/gen/quoratepb/lineage.ts";
import type { Connection } from "../connection/connection.ts";
import type { Endpoint, HandshakeResult } from "../connection/endpoint.ts";
import { CallFailure, grpcStatus, ProxyFailure } from "../connection/grpc-status.ts";
import { hedge } from "../connection/hedge.ts";
import type { SavedFallbacks } from "../context.ts";
import type { StoreMismatchError } from "../errors.ts";
import type { ClientOptions } from "../options.ts";
import { authMethods, lineageMethod, maintenanceMethods, watchMethod } from "./methods.ts";
import { isConnectionRejected } from "./server-errors.ts";
import { isBehind, linearizableHeader } from "./store-guard.ts";
import type { UnaryInvoker } from "./unary-invoker.ts";

export interface HandshakeOptions extends Pick<ClientOptions, "credentials" | "token"> {
  readonly invoker: UnaryInvoker;
  /** Identifies the cluster of the fallbacks until the client has reached a member. */
  readonly saved: SavedFallbacks | undefined;
  readonly timeoutMs: number;
  /** How long a request may go without a response before it is also sent again. */
  readonly hedgeDelayMs: number;
}

const empty = new Uint8Array(0);
/** Two rounds over the largest usual cluster, because two requests compete for the only live member behind a proxy. */
const maxProxyAttempts = 14;
/** The backoff grows by this much with each attempt, so that clients do not flood a proxy during an outage. */
const proxyBackoffStepMs = 10;
const lineageIntervalMs = 5000;
/** These statuses do not show whether the endpoint serves the method. */
const inconclusiveStatuses: ReadonlySet<number> = new Set([
  grpcStatus.canceled,
  grpcStatus.unknown,
  grpcStatus.deadlineExceeded,
  grpcStatus.resourceExhausted,
  grpcStatus.aborted,
  grpcStatus.internal,
  grpcStatus.unavailable,
]);

const notMember = (url: string): CallFailure =>
  new CallFailure(grpcStatus.unavailable, `${url}: not identified as a member of this cluster`, "unsent");

/** Throws {@link StoreMismatchError} if the member must not be used. */
export async function handshake(
  connection: Connection,
  { mismatch: previousMismatch, isFallback }: Pick<Endpoint, "mismatch" | "isFallback">,
  options: HandshakeOptions,
): Promise<HandshakeResult> {
  const { invoker, timeoutMs } = options;
  const { guard, clock } = invoker;
  const { url } = connection.address;
  const revisionSeen = guard.revision;
  // An HTTP/2 proxy chooses a member for each request.
  const hedging = { clock, delayMs: options.hedgeDelayMs };
  /** Resolves to undefined if the member responds, but the method is unimplemented or needs auth. */
  const request = (path: string, attempt = 1): Promise<Uint8Array | undefined> =>
    hedge((signal) => connection.unary(path, empty, { timeoutMs, signal }), hedging).catch(async (error: unknown) => {
      if (!(error instanceof CallFailure) || error.progress !== "answered") throw error;
      if (error instanceof ProxyFailure) {
        if (attempt === maxProxyAttempts) throw new CallFailure(error.status, error.message, "unsent", error);
        await sleep(clock, attempt * proxyBackoffStepMs);
        return request(path, attempt + 1);
      }
      // Later responses have no lineage ID, so nothing would make up for a skipped check.
      const isLineageUnknown = path === lineageMethod.path && inconclusiveStatuses.has(error.status);
      if (isLineageUnknown || isConnectionRejected(error))
        throw new CallFailure(error.status, `${url}: ${error.message}`, "unsent");
      return undefined;
    });
  const [status, lineage] = await Promise.all([
    request(maintenanceMethods.status.path),
    request(lineageMethod.path),
    hedge((signal) => connection.liveness.sendHealthCheck(timeoutMs, signal), hedging),
  ]);
  const found = lineage && lineageMethod.response.decode(lineage);
  const hasLineage = found !== undefined;
  const member = status && StatusResponse.decode(status);
  const identify = async () => found?.header ?? member?.header ?? (await watchHeader(connection, timeoutMs));
  if (isFallback && guard.clusterId === undefined) {
    const clusterId = (await identify())?.clusterId;
    const { saved } = options;
    if (saved === undefined || clusterId?.toString(16) !== saved.clusterId || found?.lineageId !== saved.lineageId)
      throw notMember(url);
    // A configured endpoint that has responded meanwhile takes precedence.
    if (guard.clusterId === undefined) guard.inherit({ clusterId, lineageId: saved.lineageId });
  }
  // A fallback must match the lineage of the configured endpoints. If they reported none, it must not define one.
  if (hasLineage) guard.checkLineage(found, url, { mayAdopt: !isFallback });
  if (hasLineage && !connection.isDirect) void monitorLineage(connection, found);
  // A fallback gets no password or token until it has identified itself. A configured address may have been reassigned
  // too, which is checked as soon as the client could do without it.
  if (invoker.pool.fallbacks.length > 0) {
    const header = await identify();
    guard.check(header, url, "notApplied");
    const isMember = header?.clusterId === guard.clusterId && found?.lineageId === guard.lineageId;
    if (isFallback && !isMember) throw notMember(url);
  }
  if (member === undefined) {
    // The first real response will verify the store.
    if (previousMismatch !== undefined) await verifyStore(connection, previousMismatch, options);
    return { identity: undefined, hasLineage };
  }
  const { header, version, isLearner } = member;
  guard.check(header, url, "notApplied");
  const mismatch = isBehind(header, revisionSeen) ? await invoker.verifyRevision(connection, revisionSeen) : undefined;
  if (mismatch !== undefined) throw mismatch;
  return { identity: { memberId: header?.memberId ?? 0n, version, isLearner }, hasLineage };
}

/**
 * An HTTP/2 proxy keeps a connection open while the cluster behind it is replaced or restored. This closes the connection
 * then, so that the next handshake rejects or follows the new cluster.
 */
async function monitorLineage(connection: Connection, expected: LineageResponse): Promise<void> {
  while (connection.isUsable) {
    await sleep(connection.clock, lineageIntervalMs, undefined, { ref: false });
    const found = await connection
      .unary(lineageMethod.path, empty, { timeoutMs: lineageIntervalMs })
      .then((response) => lineageMethod.response.decode(response))
      // A failure does not identify the cluster. The next round repeats the request.
      .catch(() => undefined);
    if (found === undefined) continue;
    if (found.lineageId === expected.lineageId && found.header?.clusterId === expected.header?.clusterId) continue;
    const text = `connection to ${connection.address.url} closed: the cluster behind the proxy has changed`;
    connection.destroy(new CallFailure(grpcStatus.unavailable, text, "sent"));
  }
}

/** With auth enabled, the rejection of a watch is the only response with a header that etcd gives an anonymous client. */
async function watchHeader(connection: Connection, timeoutMs: number): Promise<ResponseHeader | undefined> {
  const message = await new Promise<Uint8Array | undefined>((resolve) => {
    const end = (response?: Uint8Array): void => {
      timer.cancel();
      call.cancel();
      resolve(response);
    };
    const timer = connection.clock.setTimer(timeoutMs, () => end());
    const call = connection.stream(watchMethod.path, {}, { onMessage: end, onEnd: () => end() });
    const request = WatchRequest.fromPartial({
      requestUnion: { $case: "createRequest", value: { key: Buffer.of(0) } },
    });
    call.write(WatchRequest.encode(request).finish());
  });
  return message && WatchResponse.decode(message).header;
}

/** With auth enabled, Status identifies nothing. A rejected member stays rejected until it shows the expected store. */
async function verifyStore(
  connection: Connection,
  mismatch: StoreMismatchError,
  { invoker: { guard }, credentials, token, timeoutMs }: HandshakeOptions,
): Promise<void> {
  const { path, request, response } = authMethods.authenticate;
  const options = { timeoutMs, metadata: token === undefined ? {} : { token } };
  const revisionSeen = guard.revision;
  try {
    const header =
      credentials === undefined
        ? await linearizableHeader(connection, options)
        : response.decode(
            await connection.unary(
              path,
              request.encode({ name: credentials.username, password: credentials.password }).finish(),
              options,
            ),
          ).header;
    if (header === undefined || isBehind(header, revisionSeen)) throw mismatch;
    guard.check(header, connection.address.url, "notApplied");
  } catch (error) {
    throw error instanceof CallFailure ? mismatch : error;
  }
}
