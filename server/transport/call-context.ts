// The context passed to gRPC handlers: the request's metadata, connection details and a callback API.
import type { ConnectionAccount } from "./connection-account.ts";
import type { ClientSendQuota } from "./send-quota.ts";

/** The names in a verified TLS client certificate. */
export interface ClientCertificate {
  /** Subject common name, or the empty string if there is none. */
  readonly commonName: string;
  readonly dnsNames: readonly string[];
  readonly ipAddresses: readonly string[];
  /** Set if the issuer has marked the certificate as identifying its user on the HTTP APIs too. */
  readonly hasHttpMark?: true;
}

export interface ConnectionInfo {
  /** The remote `address:port`, or `unknown` on a Unix socket. */
  readonly peer: string;
  /** The address at which the connection arrived, without the port. Undefined on a Unix socket. */
  readonly localAddress?: string | undefined;
  readonly isTls: boolean;
  readonly clientCertificate: ClientCertificate | undefined;
  /** Set for an HTTP request from which `clientCertificate` was removed although it names a user. */
  readonly certificateIgnoredAs?: "unmarked" | "browser" | undefined;
  /** Charges what the connection holds to its user. Absent if the server has no users. */
  readonly account?: ConnectionAccount;
}

/** Removes the port from {@link ConnectionInfo.peer}. */
export const addressOf = (peer: string): string => peer.replace(/:\d+$/, "");

/** Request headers by lowercase name. Repeated headers are joined with a comma. */
export type RequestMetadata = ReadonlyMap<string, string>;

const proxyHeaders = ["forwarded", "via", "x-forwarded-for", "x-forwarded-proto"];

/** Whether a request has the headers that HTTP proxies add. */
export const isProxied = (metadata: RequestMetadata): boolean => proxyHeaders.some((name) => metadata.has(name));

/** Whether the client has asked for its call to fail while the member has no leader. */
export const wantsLeader = ({ metadata }: CallContext): boolean => metadata.get("hasleader") === "true";

/** The context of any call, remote or in-process. Handlers write to it, so they must get it and not a derived object. */
export interface CallContext {
  readonly metadata: RequestMetadata;
  readonly connection: ConnectionInfo;
  /** The same as `connection.peer`. */
  readonly peer: string;
  /** The client's send quota. Check it before building a response that may be large. Undefined: no backpressure. */
  readonly sendQuota?: ClientSendQuota | undefined;
  /** Aborted when the call is cancelled, for any reason. */
  readonly signal: AbortSignal;
  /** Aborts the signal of a streaming call. Its handler still decides the status. */
  abort?(reason: Error): void;
  /**
   * Set by a handler that queues data for its client. While it returns true, the call is ended if the client reads too
   * slowly.
   */
  holdsContendedMemory?: (() => boolean) | undefined;
  /** The size of a unary request in bytes. The caller sets it before the handler runs. */
  requestBytes?: number;
  /** The authenticated user's name as a byte string. The services set it for the logs. */
  user?: string | undefined;
}

/**
 * Returned by a unary handler that will call {@link TransportCallContext.respond} or {@link TransportCallContext.fail}
 * later. Avoids allocating a promise. Only this transport supports it.
 */
export const respondsLater: unique symbol = Symbol("respondsLater");

/** Returns whether the call is served by this transport, as opposed to an in-process call. */
export function isTransportContext(context: CallContext): context is TransportCallContext {
  return "respond" in context;
}

/** The properties are lazy getters on the call object. Do not spread the context or detach its methods. */
export interface TransportCallContext extends CallContext {
  readonly sendQuota: ClientSendQuota;
  /** The call's deadline on the transport's clock, or undefined if the client set none. */
  readonly deadlineMs: number | undefined;
  /** Sends the response after the handler returned {@link respondsLater}. Does nothing if the call has finished. */
  respond(response: unknown): void;
  /** Fails the call as if the handler had thrown `error`. */
  fail(error: unknown): void;
}
