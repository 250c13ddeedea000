// Who is behind a request of plain HTTP, for calls that are made on its behalf.
import { Metadata, ServerError } from "nice-grpc-common";
import type { ConnectionInfo } from "../transport/call-context.ts";
import type { HttpRequest } from "../transport/http/http-handler.ts";
import type { TransportLimits } from "../transport/limits.ts";
import { SendQuota, type ServerSendQuota } from "../transport/send-quota.ts";
import type { Access } from "./auth/access.ts";
import { wireStatusOf } from "./grpc/errors.ts";
import type { LocalCaller } from "./local-calls.ts";

/** A caller whose large answers count, so that it is not given more than it takes. */
export interface HttpCaller extends LocalCaller {
  readonly sendQuota: SendQuota;
}

/** What services look at beside the token, and the headers that etcd's gateway takes it from. */
const forwardedHeaders = {
  hasleader: "grpc-metadata-hasleader",
  "client-api-version": "grpc-metadata-client-api-version",
};

const maxAnonymousBodyBytes = 64 * 1024;

export class HttpCallers {
  readonly #limits: TransportLimits;
  readonly #server: ServerSendQuota;
  readonly #access: Access;
  readonly #sendQuotas = new WeakMap<ConnectionInfo, SendQuota>();

  constructor(limits: TransportLimits, server: ServerSendQuota, access: Access) {
    this.#access = access;
    this.#limits = limits;
    this.#server = server;
  }

  /**
   * The same request, with a body that throws a ServerError once if it is large, auth is enabled and `caller` is not a user.
   * Parsing megabytes of text takes too long to do it for anonymous clients.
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
    const { method, target, host, headers, protocol, connection, signal } = request;
    const body = { [Symbol.asyncIterator]: () => ({ next }) };
    return { method, target, host, headers, protocol, connection, signal, body };
  }

  async #authenticate(caller: LocalCaller): Promise<void> {
    try {
      (await this.#access.callerOf(caller)).check("user");
    } catch (error) {
      const status = wireStatusOf(error);
      throw status === undefined ? error : new ServerError(...status);
    }
  }

  /** The token is what `Authorization` has, with or without `Bearer`. */
  callerOf({ headers, connection, signal }: HttpRequest): HttpCaller {
    const metadata = Metadata();
    const set = (name: string, value: string | undefined): void => {
      // Metadata is ASCII. What is not can be no token, and must not count as having none.
      if (value !== undefined) metadata.set(name, value.replace(/[^ -~]/g, "?"));
    };
    for (const [name, header] of Object.entries(forwardedHeaders)) set(name, headers.get(header));
    set("token", headers.get("authorization")?.replace(/^Bearer /, ""));
    let sendQuota = this.#sendQuotas.get(connection);
    if (sendQuota === undefined) {
      sendQuota = new SendQuota(this.#limits, this.#server);
      this.#sendQuotas.set(connection, sendQuota);
    }
    // As in etcd, a certificate's name is nobody's here: a proxy or a browser may hold one for many.
    return { metadata, connection: { ...connection, clientCertificate: undefined }, sendQuota, signal };
  }
}
