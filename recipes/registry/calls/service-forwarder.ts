// Calls by name on behalf of another program, whose requests and responses pass through unchanged.
import type { IncomingMessage } from "node:http";
import { raceAbort } from "../../../lib/async/abort.ts";
import { checkedService } from "../records/endpoint-record.ts";
import type { Resolver } from "../resolver/resolver.ts";
import { openStream, StreamedBody } from "./request-body.ts";
import { type ResolverFactory, toCallPolicy } from "./service-caller.ts";
import { ServiceCallers } from "./service-callers.ts";
import { FetchClient } from "./service-fetch.ts";

export interface ForwardedRequest {
  readonly method: string;
  /** The path and the query. It starts with a slash. */
  readonly target: string;
  /** By lowercase name, without those that concern only the previous hop. */
  readonly headers: { readonly [name: string]: string };
  readonly body: ReadableStream<Uint8Array> | undefined;
  /** See `ServiceRequestInit`. */
  readonly idempotent: boolean | undefined;
  readonly signal: AbortSignal;
}

export class ServiceForwarder {
  readonly #callers: ServiceCallers;
  readonly #client: FetchClient;

  constructor(createResolver: ResolverFactory, maxServices: number) {
    this.#callers = new ServiceCallers(createResolver, toCallPolicy({}), { maxServices });
    this.#client = new FetchClient({}, () => this.#callers);
  }

  /** Returns the resolver that the calls of a service use. It is closed when too many other services have been used since. */
  async resolve(service: string, signal: AbortSignal): Promise<Resolver> {
    const caller = this.#callers.get(checkedService(service));
    return caller.resolver ?? raceAbort(caller.load(), signal);
  }

  /** Resolves when the response headers arrive. It fails as a `ServiceFetch` does. */
  async forward(service: string, request: ForwardedRequest): Promise<IncomingMessage> {
    const { method, target, idempotent, signal } = request;
    const url = new URL(`http://${hostOf(checkedService(service))}${target}`);
    // The default offers encodings that the program may be unable to decode.
    const headers = { "accept-encoding": "identity", ...request.headers };
    const body = request.body && (await openStream(request.body, signal));
    try {
      const outgoing = { url, method, headers, body, signal, signalOwner: undefined };
      return (await this.#client.call(service, outgoing, { idempotent }, false)).message;
    } catch (error) {
      if (body instanceof StreamedBody) body.cancel();
      throw error;
    }
  }

  close(): Promise<void> {
    return this.#client.close();
  }
}

/** The `Host` header. A service name may have characters that a host name may not. */
function hostOf(service: string): string {
  const host = service.replace(/[^\w-]/g, "-");
  return URL.canParse(`http://${host}`) ? host : `_${host}`;
}
