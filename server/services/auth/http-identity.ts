// Decides whether a client certificate identifies the caller of an HTTP request, and explains why it does not.
import type { ConnectionInfo } from "../../transport/call-context.ts";
import type { HttpRequest } from "../../transport/http/http-handler.ts";

const remedies = {
  unmarked:
    "the client certificate is not marked for the HTTP APIs; use the files that `quorate cert export` writes, or send a token",
  browser: "a client certificate is ignored in a request with Origin or Sec-Fetch-Site; send a token",
} as const;

/**
 * Returns the connection of a request, without a certificate that must not identify its caller. One without the mark may
 * belong to a proxy, which would lend its permissions to all of its clients. A browser presents its certificate for any page.
 */
export function httpConnectionOf({ connection, headers }: Pick<HttpRequest, "connection" | "headers">): ConnectionInfo {
  const certificate = connection.clientCertificate;
  const isBrowser = headers.has("origin") || headers.has("sec-fetch-site");
  if (certificate?.hasHttpMark === true && !isBrowser) return connection;
  const reason = isBrowser ? "browser" : "unmarked";
  const certificateIgnoredAs = certificate?.commonName ? reason : undefined;
  return { ...connection, clientCertificate: undefined, certificateIgnoredAs };
}

/** Returns why the connection's certificate was ignored and what to do, if `message` rejects an anonymous caller. */
export function certificateRemedyOf(message: string, { certificateIgnoredAs }: ConnectionInfo): string | undefined {
  return certificateIgnoredAs && message.endsWith("user name is empty") ? remedies[certificateIgnoredAs] : undefined;
}

/** Appends {@link certificateRemedyOf}. etcd's text stays in front, for clients that search for it. */
export function withCertificateRemedy(message: string, connection: ConnectionInfo): string {
  const remedy = certificateRemedyOf(message, connection);
  return remedy === undefined ? message : `${message}: ${remedy}`;
}
