// Whether somebody listens at an address: what a connection to it comes to, seen from this machine.
import { connect } from "node:net";

/** Where a URL leads. */
export type Target = { readonly host: string; readonly port: number } | { readonly path: string };

export interface PortFailure {
  /** Node's name for it: `ECONNREFUSED`, `ENOTFOUND`, `ETIMEDOUT`. */
  readonly code: string;
  /** The same in words. */
  readonly reason: string;
}

const reasons: { readonly [code: string]: string } = {
  ECONNREFUSED: "connection refused",
  ECONNRESET: "connection broken off",
  EHOSTUNREACH: "no route to the host",
  ENETUNREACH: "no route to its network",
  ENOENT: "there is no such socket",
  ENOTFOUND: "the name is not known here",
  EAI_AGAIN: "the name service does not answer",
  ERR_NO_ANSWER: "connections are accepted and nothing is said",
  ETIMEDOUT: "no answer",
};

/**
 * Why nobody can be reached at an address, where an error says so; `undefined` for errors of somebody who was reached.
 */
export function connectFailureOf(error: unknown): PortFailure | undefined {
  const { code = "" } = error as NodeJS.ErrnoException;
  const reason = reasons[code];
  // Somebody hung up: perhaps TLS was expected, or HTTP is not spoken there. The client knows more.
  return reason === undefined || code === "ECONNRESET" ? undefined : { code, reason };
}

const portDefault = 2379;

/** `undefined` for what is no URL of a member. */
export function targetOf(url: string): Target | undefined {
  const path = /^unixs?:(?:\/\/)?(.+)$/.exec(url)?.[1];
  if (path !== undefined) return { path };
  const text = url.includes("://") ? url : `http://${url}`;
  if (!URL.canParse(text)) return undefined;
  const { hostname } = new URL(text);
  // URL drops a port that is its scheme's default.
  const port = /:(\d+)\/?$/.exec(text)?.[1];
  return { host: hostname.replace(/^\[(.*)\]$/, "$1"), port: port === undefined ? portDefault : Number(port) };
}

/** Connects and hangs up. Resolves with what went wrong, `undefined` for nothing. Rejects only when `signal` fires. */
export async function tryPort(
  url: string,
  { signal, timeoutMs }: { readonly signal?: AbortSignal | undefined; readonly timeoutMs: number },
): Promise<PortFailure | undefined> {
  signal?.throwIfAborted();
  const target = targetOf(url);
  if (target === undefined) return { code: "ERR_INVALID_URL", reason: "this is no address" };
  const limit = AbortSignal.timeout(timeoutMs);
  const socket = connect(target);
  try {
    return await new Promise<PortFailure | undefined>((resolve, reject) => {
      const failure = (code: string, message: string): PortFailure => ({ code, reason: reasons[code] ?? message });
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
