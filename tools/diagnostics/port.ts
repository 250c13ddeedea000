// Tests whether an address accepts connections from this host.

import { connect } from "node:net";
import { withoutBrackets } from "../../lib/net/host-port.ts";
import { withLookupHints } from "../../lib/net/own-address.ts";
import { QuorateError } from "../../sdk/index.ts";

/** The TCP address or Unix socket of a URL. */
export type Target = { readonly host: string; readonly port: number } | { readonly path: string };

const reasons: { readonly [code: string]: string } = {
  ECONNREFUSED: "connection refused",
  ECONNRESET: "connection reset by peer",
  EHOSTUNREACH: "no route to host",
  ENETUNREACH: "network is unreachable",
  ENOENT: "no such socket",
  ENOTFOUND: "host not found",
  EAI_AGAIN: "temporary failure in name resolution",
  ERR_NO_ANSWER: "connected, but timed out waiting for a response",
  ETIMEDOUT: "connection timed out",
};

/** Describes a connection error. Returns `undefined` for errors that occurred after the connection was established. */
export function connectFailureOf(error: unknown): Failure | undefined {
  const { code = "" } = error as NodeJS.ErrnoException;
  const reason = reasons[code];
  // A reset can mean that the server expects TLS or another protocol. The gRPC client reports that more precisely.
  return reason === undefined || code === "ECONNRESET" ? undefined : { code, reason };
}

/** Whether a server is listening, but its TLS settings and the client's do not match. */
export const isTlsFailure = ({ code }: Failure): boolean => code.startsWith("TLS_");

/** Switches a URL from plaintext to TLS, or back. */
export const withOtherScheme = (url: string): string =>
  url.replace(/^(http|unix)(s?):/, (_, base, secure) => `${base}${secure ? "" : "s"}:`);

const portDefault = 2379;

/** Returns `undefined` for an invalid URL. */
export function targetOf(url: string): Target | undefined {
  const path = /^unixs?:(?:\/\/)?(.+)$/.exec(url)?.[1];
  if (path !== undefined) return { path };
  const text = url.includes("://") ? url : `http://${url}`;
  if (!URL.canParse(text)) return undefined;
  const { hostname } = new URL(text);
  // The URL parser drops the scheme's default port, so read the port from the string.
  const port = /:(\d+)\/?$/.exec(text)?.[1];
  return { host: withoutBrackets(hostname), port: port === undefined ? portDefault : Number(port) };
}

/**
 * Opens and closes a connection. Resolves with the failure, or `undefined` on success. Rejects only if `signal` aborts.
 */
export async function tryPort(
  url: string,
  { signal, timeoutMs }: { readonly signal?: AbortSignal | undefined; readonly timeoutMs: number },
): Promise<Failure | undefined> {
  signal?.throwIfAborted();
  const target = targetOf(url);
  if (target === undefined) return { code: "ERR_INVALID_URL", reason: "invalid URL" };
  const limit = AbortSignal.timeout(timeoutMs);
  const socket = connect(withLookupHints(target));
  try {
    return await new Promise<Failure | undefined>((resolve, reject) => {
      const failure = (code: string, message: string): Failure => ({ code, reason: reasons[code] ?? message });
      const onAbort = (): void => reject(signal?.reason);
      signal?.addEventListener("abort", onAbort, { once: true });
      limit.addEventListener("abort", () => resolve(failure("ETIMEDOUT", "")), { once: true });
      socket.on("connect", () => resolve(undefined));
      socket.on("error", (error: NodeJS.ErrnoException) => resolve(failure(error.code ?? "", error.message)));
      socket.on("close", () => signal?.removeEventListener("abort", onAbort));
    });
  } finally {
    socket.destroy();
  }
}

export interface Failure {
  /**
   * A {@link QuorateError} code, a Node.js system error code, or a diagnosis: `STARTING`, `REPAIRING`, `NOT_STARTED`,
   * `OTHER_MEMBER`, `OTHER_CLUSTER`, `TLS_REQUIRED`, `TLS_UNSUPPORTED`, `TLS_CLIENT_REJECTED`, `TLS_SERVER_REJECTED` or
   * `TLS_CLOCK`.
   */
  readonly code: string;
  readonly reason: string;
}
