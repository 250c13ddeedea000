// The socket below a connection: plain or TLS, to a host or to a path.
import { connect as connectTcp, type Socket } from "node:net";
import { checkServerIdentity, connect as connectTls } from "node:tls";
import { onAbort } from "../internal/abort.ts";
import { sleep } from "../internal/sleep.ts";
import type { TlsOptions, TlsSource } from "../options.ts";
import type { Address } from "./address.ts";
import { CallFailure, grpcStatus } from "./grpc-status.ts";
import { readTls, secureContextOptions } from "./tls-source.ts";

/** The certificates to connect with. Whoever provides them has as long as the connection itself. */
export async function currentTls(
  address: Address,
  { tls, connectTimeoutMs }: { readonly tls: TlsSource | undefined; readonly connectTimeoutMs: number },
  signal: AbortSignal | undefined,
): Promise<TlsOptions | undefined> {
  const over = new AbortController();
  const stopListening = onAbort(signal, () => over.abort());
  try {
    const tooLate = sleep(connectTimeoutMs, over.signal, { ref: false }).then(() =>
      Promise.reject(new Error("tls: no answer in time")),
    );
    return await Promise.race([readTls(tls), tooLate]);
  } catch (cause) {
    const text = `${address.url}: ${(cause as Error).message}`;
    throw new CallFailure(grpcStatus.unavailable, text, "unsent", cause);
  } finally {
    stopListening();
    over.abort();
  }
}

/** A socket that is being connected. */
export function openSocket(address: Address, tls: TlsOptions | undefined): Socket {
  if (!address.isTls) return connectTcp({ ...address.target, noDelay: true });
  const serverName = tls?.serverName ?? ("host" in address.target ? hostName(address.target.host) : undefined);
  return connectTls({
    ...address.target,
    ALPNProtocols: ["h2"],
    ...(serverName === undefined ? {} : { servername: serverName }),
    ...secureContextOptions(tls ?? {}),
    // A certificate knows addresses without their zone.
    checkServerIdentity: (host, certificate) => checkServerIdentity(host.replace(/%.*$/, ""), certificate),
    rejectUnauthorized: tls?.rejectUnauthorized ?? true,
  }).setNoDelay(true);
}

/** SNI takes names, not addresses. */
const hostName = (host: string): string | undefined => (/^[\d.]+$|:/.test(host) ? undefined : host);
