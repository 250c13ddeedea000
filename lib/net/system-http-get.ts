// A minimal HTTP/1.1 GET client for a member's HTTP endpoints, over TCP or a Unix socket, with or without TLS.

import { type IncomingHttpHeaders, type RequestOptions, request as requestHttp } from "node:http";
import { request as requestHttps } from "node:https";
import type { SecureContextOptions } from "node:tls";
import { withoutBrackets } from "./host-port.ts";
import { withLookupHints } from "./own-address.ts";
import { serverNameOptions } from "./server-name.ts";

export interface HttpTlsOptions extends Pick<SecureContextOptions, "passphrase"> {
  readonly ca?: string | Uint8Array | readonly (string | Uint8Array)[] | undefined;
  readonly cert?: string | Uint8Array | undefined;
  readonly key?: string | Uint8Array | undefined;
  /** The name to verify in the server's certificate. Default: the endpoint's host. */
  readonly serverName?: string | undefined;
  readonly rejectUnauthorized?: boolean | undefined;
}

export interface HttpGetOptions {
  readonly tls?: HttpTlsOptions | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Timeout for the entire request, including the body. Default: 10 s. */
  readonly timeoutMs?: number;
}

export interface HttpTextResponse {
  readonly text: string;
  readonly headers: IncomingHttpHeaders;
}

/** The server responded with a status other than 200. */
export class HttpStatusError extends Error {
  readonly status: number;
  readonly body: string;
  readonly headers: IncomingHttpHeaders;

  constructor(path: string, status: number, body: string, headers: IncomingHttpHeaders) {
    super(`${path}: status ${status}`);
    this.status = status;
    this.body = body;
    this.headers = headers;
  }
}

const maxBodyBytes = 64 * 1024 * 1024;

/**
 * Returns the response body. An endpoint without a scheme uses TLS if `tls` is set. Rejects unless the status is 200.
 */
export async function httpGetText(endpoint: string, path: string, tls: HttpTlsOptions | undefined): Promise<string> {
  return (await httpGet(endpoint, path, { tls })).text;
}

/** Like {@link httpGetText}, but also returns the response headers. */
export function httpGet(endpoint: string, path: string, options: HttpGetOptions): Promise<HttpTextResponse> {
  const { tls, signal, timeoutMs = 10_000 } = options;
  const socketPath = /^unixs?:(?:\/\/)?(.+)$/.exec(endpoint)?.[1];
  const url = new URL(endpoint.includes("://") ? endpoint : `${tls === undefined ? "http" : "https"}://${endpoint}`);
  const isTls = url.protocol === "https:" || url.protocol === "unixs:";
  const target = socketPath === undefined ? { host: withoutBrackets(url.hostname), port: url.port } : { socketPath };
  const { serverName, ...context } = tls ?? {};
  const allowPartialTrustChain = context.ca !== undefined;
  // With ALPN, a member that rejects the client certificate sends the reason as a response.
  const ALPNProtocols = ["http/1.1"];
  const secure = isTls
    ? {
        ...context,
        allowPartialTrustChain,
        ALPNProtocols,
        ...(serverName === undefined ? {} : serverNameOptions(serverName)),
      }
    : {};
  const timeLimit = AbortSignal.timeout(timeoutMs);
  return new Promise((resolve, reject) => {
    const request = (isTls ? requestHttps : requestHttp)(
      { ...withLookupHints(target), path, agent: false, ...secure, signal } as RequestOptions,
      (response) => {
        const chunks: Buffer[] = [];
        let size = 0;
        response.on("data", (chunk: Buffer) => {
          chunks.push(chunk);
          size += chunk.length;
          if (size > maxBodyBytes) request.destroy(new Error(`${path}: response exceeds ${maxBodyBytes} bytes`));
        });
        response.on("error", reject);
        response.on("end", () => {
          const text = Buffer.concat(chunks).toString();
          if (response.statusCode === 200) resolve({ text, headers: response.headers });
          else reject(new HttpStatusError(path, response.statusCode ?? 0, text, response.headers));
        });
      },
    );
    const onTimeout = (): void => {
      const isReached = request.socket?.connecting === false;
      const error = new Error(`${path}: no response within ${timeoutMs} ms`);
      request.destroy(Object.assign(error, { code: isReached ? "ERR_NO_ANSWER" : "ETIMEDOUT" }));
    };
    timeLimit.addEventListener("abort", onTimeout, { once: true });
    request.on("close", () => timeLimit.removeEventListener("abort", onTimeout));
    request.on("error", reject);
    request.end();
  });
}
