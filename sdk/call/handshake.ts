// Identifies the store and the member on a new connection, before any request is sent on it.
import { StatusResponse } from "../../proto/gen/etcdserverpb/rpc.ts";
import type { Connection } from "../connection/connection.ts";
import type { MemberIdentity } from "../connection/endpoint.ts";
import { CallFailure } from "../connection/grpc-status.ts";
import type { StoreMismatchError } from "../errors.ts";
import type { ClientOptions } from "../options.ts";
import { authMethods, lineageMethod, maintenanceMethods } from "./methods.ts";
import { isBehind, linearizableHeader } from "./store-guard.ts";
import type { UnaryInvoker } from "./unary-invoker.ts";

export interface HandshakeOptions extends Pick<ClientOptions, "credentials" | "token"> {
  readonly invoker: UnaryInvoker;
  readonly timeoutMs: number;
}

const empty = new Uint8Array(0);

/** Returns the member's identity if it is available. Throws {@link StoreMismatchError} if the member must not be used. */
export async function handshake(
  connection: Connection,
  previousMismatch: StoreMismatchError | undefined,
  options: HandshakeOptions,
): Promise<MemberIdentity | undefined> {
  const { invoker, timeoutMs } = options;
  const { guard } = invoker;
  const revisionSeen = guard.revision;
  /** Resolves to undefined if the member responds, but the method is unimplemented or needs auth. */
  const request = (path: string): Promise<Uint8Array | undefined> =>
    connection.unary(path, empty, { timeoutMs }).catch((error: unknown) => {
      if (error instanceof CallFailure && error.progress === "answered") return undefined;
      throw error;
    });
  const [status, lineage] = await Promise.all([request(maintenanceMethods.status.path), request(lineageMethod.path)]);
  if (lineage !== undefined) guard.checkLineage(lineageMethod.response.decode(lineage), connection.address.url);
  if (status === undefined) {
    // The first real response will verify the store.
    if (previousMismatch !== undefined) await verifyStore(connection, previousMismatch, options);
    return undefined;
  }
  const { header, version, isLearner } = StatusResponse.decode(status);
  guard.check(header, connection.address.url, "notApplied");
  const mismatch = isBehind(header, revisionSeen) ? await invoker.verifyRevision(connection, revisionSeen) : undefined;
  if (mismatch !== undefined) throw mismatch;
  return { memberId: header?.memberId ?? 0n, version, isLearner };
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
