// Forwards calls to the members with the caller's credentials. Tracks the highest revision in any response, so that the
// proxy can keep revisions monotonic across its clients.

import { ServerError, Status } from "nice-grpc-common";
import { readInt64Field, WireReader } from "../../../lib/bytes/wire-reader.ts";
import type { ResponseHeader } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { CallFailure, type Metadata, type StreamCall, type StreamHandlers } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import type { CallContext } from "../../../server/transport/call-context.ts";
import { isTransportContext } from "../../../server/transport/call-context.ts";

/** Transport-level and binary headers, which are not forwarded. */
const notPassed = /^(grpc-|content-|te$|user-agent$|host$|connection$|:|.*-bin$)/;
/** Timeout of a forwarded call that has no deadline. */
const timeoutMsDefault = 60_000;

/** Returns the metadata to forward, such as tokens, `hasleader` and the client's API version. */
export function metadataOf(context: CallContext): Metadata {
  return Object.fromEntries([...context.metadata].filter(([name]) => !notPassed.test(name)));
}

/** Returns a key that identifies the caller's credentials. Only calls with the same key may be coalesced. */
export const credentialsKeyOf = ({ token, authorization }: Metadata): string => JSON.stringify([token, authorization]);

/** Returns the metadata for a stream that clients share. Any other header of one client could fail it for all. */
export const credentialsOf = ({ metadata }: CallContext): Metadata =>
  Object.fromEntries([...metadata].filter(([name]) => name === "token" || name === "authorization"));

/** A handler that replaces plain forwarding for one method. */
export interface OwnCall {
  /** Decodes a request. A thrown error is reported as an invalid request. Default: the raw bytes. */
  readonly decode?: (request: Uint8Array) => unknown;
  readonly answer: (request: never, context: CallContext) => unknown;
}

export class Upstream {
  readonly #client: Client;
  #revision = 0;
  #header: ResponseHeader = { clusterId: 0n, memberId: 0n, revision: 0n, raftTerm: 0n };

  constructor(client: Client) {
    this.#client = client;
  }

  /** The highest revision seen in any response. */
  get revision(): number {
    return this.#revision;
  }

  /** The latest response header from a member, used in responses that the proxy generates. */
  get header(): ResponseHeader {
    return this.#header;
  }

  recordRevision(revision: number, header?: ResponseHeader): void {
    if (revision > this.#revision) this.#revision = revision;
    if (header !== undefined) this.#header = header;
  }

  /** Forwards a unary call. Throws the status to return to the client. */
  async unary(path: string, message: Uint8Array, context: CallContext): Promise<Uint8Array> {
    const leftMs =
      isTransportContext(context) && context.deadlineMs !== undefined
        ? context.deadlineMs - performance.now()
        : timeoutMsDefault;
    try {
      const answer = await this.#client.raw.forward(path, message, {
        metadata: metadataOf(context),
        timeoutMs: Math.max(1, leftMs),
        signal: context.signal,
      });
      this.recordRevision(revisionOf(answer));
      return answer;
    } catch (error) {
      throw toServerError(error);
    }
  }

  /** Opens a stream. Rejects with a {@link CallFailure}. */
  stream(path: string, metadata: Metadata, handlers: StreamHandlers, signal?: AbortSignal): Promise<StreamCall> {
    return this.#client.raw.forwardStream(path, metadata, handlers, signal);
  }
}

/**
 * Converts an upstream failure to a server error. A member's own status is forwarded unchanged. If the call was sent
 * and no status came back, the proxy's local status could read as a rejection (RESOURCE_EXHAUSTED for an oversized
 * response), so it becomes UNAVAILABLE, which leaves the outcome of a write unknown.
 */
export function toServerError(error: unknown): unknown {
  if (!(error instanceof CallFailure)) return error;
  const keepsStatus = error.progress !== "sent" || [Status.CANCELLED, Status.DEADLINE_EXCEEDED].includes(error.status);
  return new ServerError(keepsStatus ? error.status : Status.UNAVAILABLE, error.message);
}

const headerTag = 10;
const revisionTag = 24;

/** Returns the revision in the header of an encoded response, or 0 if it has none. */
export function revisionOf(answer: Uint8Array): number {
  const reader = new WireReader(answer);
  if (!reader.hasMore || reader.readTag() !== headerTag) return 0;
  reader.enter();
  return Number(readInt64Field(reader, revisionTag));
}
