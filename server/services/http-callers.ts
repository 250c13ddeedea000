// Derives the credentials and send quota for local calls made on behalf of an HTTP request.
import { ServerError } from "nice-grpc-common";
import type { Clock } from "../../lib/time/clock.ts";
import type { ConnectionInfo } from "../transport/call-context.ts";
import type { HttpRequest } from "../transport/http/http-handler.ts";
import type { TransportLimits } from "../transport/limits.ts";
import { fanOutAllowance, Pacer } from "../transport/pacer.ts";
import { SendQuota, type ServerSendQuota } from "../transport/send-quota.ts";
import type { Access } from "./auth/access.ts";
import { httpConnectionOf } from "./auth/http-identity.ts";
import { wireStatusOf } from "./grpc/errors.ts";
import type { LocalCaller } from "./local-calls.ts";

/** A caller with a per-connection send quota, which applies backpressure to its large reads. */
export interface HttpCaller extends LocalCaller {
  readonly sendQuota: SendQuota;
}

/** Maps gRPC metadata keys to the HTTP headers that etcd's gateway reads them from. */
const forwardedHeaders = {
  hasleader: "grpc-metadata-hasleader",
  "client-api-version": "grpc-metadata-client-api-version",
};

const maxAnonymousBodyBytes = 64 * 1024;

export class HttpCallers {
  readonly #limits: TransportLimits;
  readonly #server: ServerSendQuota;
  readonly #access: Access;
  readonly #pacer: Pacer;
  readonly #sendQuotas = new WeakMap<ConnectionInfo, SendQuota>();

  constructor(limits: TransportLimits, server: ServerSendQuota, access: Access, clock: Clock) {
    this.#pacer = new Pacer(clock, fanOutAllowance());
    this.#access = access;
    this.#limits = limits;
    this.#server = server;
  }

  /**
   * Wraps the request body so that it authenticates the caller once it exceeds 64 KiB, and throws a ServerError if that
   * fails. This keeps anonymous clients from making the member parse megabytes of JSON while auth is enabled.
   */
  withGuardedBody(request: HttpRequest, caller: LocalCaller): HttpRequest {
    const chunks = request.body[Symbol.asyncIterator]();
    let sizeBytes = 0;
    const next = async (): Promise<IteratorResult<Uint8Array>> => {
      const chunk = await chunks.next();
      if (chunk.done === true || sizeBytes > maxAnonymousBodyBytes) return chunk;
      sizeBytes += chunk.value.length;
      if (sizeBytes > maxAnonymousBodyBytes) await this.#authenticate(caller);
      return chunk;
    };
    return { ...request, body: { [Symbol.asyncIterator]: () => ({ next }) } };
  }

  async #authenticate(caller: LocalCaller): Promise<void> {
    try {
      (await this.#access.callerOf(caller)).check("user");
    } catch (error) {
      const status = wireStatusOf(error);
      throw status === undefined ? error : new ServerError(...status);
    }
  }

  /** Returns the caller of a request. The token is the `Authorization` header, with or without the `Bearer` prefix. */
  callerOf({ headers, connection, signal, abortResponse }: HttpRequest): HttpCaller {
    const metadata = new Map<string, string>();
    const set = (name: string, value: string | undefined): void => {
      // Metadata must be ASCII. Replace other characters, so that such a token is invalid instead of missing.
      if (value !== undefined) metadata.set(name, value.replace(/[^ -~]/g, "?"));
    };
    for (const [name, header] of Object.entries(forwardedHeaders)) set(name, headers.get(header));
    set("token", headers.get("authorization")?.replace(/^Bearer /, ""));
    const sendQuota = this.#sendQuotas.getOrInsertComputed(
      connection,
      () => new SendQuota(this.#limits, this.#server, this.#pacer, undefined, connection.account),
    );
    return { metadata, connection: httpConnectionOf({ connection, headers }), sendQuota, signal, abortResponse };
  }
}
