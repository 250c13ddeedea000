// The way to the members, for calls of others: each goes with the rights of whoever made it. Remembers the highest
// revision that any answer has shown, so that no client is told something older than what another one here has seen.
import { type CallContext, ServerError } from "nice-grpc-common";
import type { ResponseHeader } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { CallFailure, type Client, type Metadata, type StreamCall, type StreamHandlers } from "../../../sdk/index.ts";
import { WireReader } from "../../lib/wire-reader.ts";
import { isTransportContext } from "../../transport/call-context.ts";

/** Fields of a request that are the proxy's own business, or the connection's. */
const notPassed = /^(grpc-|content-|te$|user-agent$|host$|connection$|:|.*-bin$)/;
/** As long as a member would take at most. */
const timeoutMsDefault = 60_000;

/** The metadata that a member should see: tokens, `hasleader`, the client's version. */
export function metadataOf(context: CallContext): Metadata {
  const passed: { [name: string]: string } = {};
  for (const [name, values] of context.metadata) if (!notPassed.test(name)) passed[name] = values.join(", ");
  return passed;
}

/** Calls with the same rights have the same text; only what they ask for may be shared. */
export const rightsOf = ({ token = "", authorization = "" }: Metadata): string =>
  JSON.stringify([token, authorization]);

export class Upstream {
  readonly #client: Client;
  #revision = 0;
  #header: ResponseHeader = { clusterId: 0n, memberId: 0n, revision: 0n, raftTerm: 0n };

  constructor(client: Client) {
    this.#client = client;
  }

  /** Highest revision of the store that any answer has shown. */
  get revision(): number {
    return this.#revision;
  }

  /** The header that a member put above an answer, for answers that are made here. */
  get header(): ResponseHeader {
    return this.#header;
  }

  see(revision: number, header?: ResponseHeader): void {
    if (revision > this.#revision) this.#revision = revision;
    if (header !== undefined) this.#header = header;
  }

  /** Makes a call as it came. Throws what the client is to be told. */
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
      this.see(revisionOf(answer));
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

/** A member's status and text, as the client would have got them from it. */
export const toServerError = (error: unknown): unknown =>
  error instanceof CallFailure ? new ServerError(error.status, error.message) : error;

const headerTag = 10;
const revisionTag = 24;

/** The revision in the header of any answer; 0 where there is none. */
export function revisionOf(answer: Uint8Array): number {
  const reader = new WireReader(answer);
  if (!reader.hasMore || reader.readTag() !== headerTag) return 0;
  reader.enter();
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag === revisionTag) return reader.readInt64();
    reader.skip(tag);
  }
  return 0;
}
