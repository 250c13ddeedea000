// A member cannot tell that a request came through a gateway on a loopback address, so the gateway checks the Host header
// of plaintext HTTP/1 itself. The first request suffices, because a browser uses a connection for one host name only.
import { checkHost } from "../../../lib/net/foreign-requests.ts";

/** More than a member accepts. */
const maxHeadBytes = 128 * 1024;

/**
 * Returns a function to call with each chunk from a client, before forwarding it. If that returns an HTTP response, the
 * client gets it instead. A request is rejected before the member has received all of its headers.
 */
export function createHostFilter(
  localAddress: string | undefined,
  hosts: readonly string[],
): (chunk: Buffer) => string | undefined {
  let head: string | undefined = "";
  return (chunk) => {
    if (head === undefined) return undefined;
    const text = head + chunk.toString("latin1");
    // TLS and the HTTP/2 preface begin differently.
    const isHttp1 = /^[!-~]+ \//.test(text);
    const end = text.indexOf("\r\n\r\n");
    head = isHttp1 && end === -1 && text.length <= maxHeadBytes ? text : undefined;
    if (!isHttp1 || head !== undefined) return undefined;
    if (end === -1) return response("431 Request Header Fields Too Large", "");
    const header = (name: string) => new RegExp(`\r\n${name}:(.*)`, "i").exec(text.slice(0, end))?.[1]?.trim();
    const request = { host: header("host") ?? "", header, isTls: false, localAddress };
    const rejection = checkHost(request, hosts, "the gateway's --allowed-hosts");
    return rejection && response("421 Misdirected Request", `${rejection.message}\n`);
  };
}

const response = (status: string, body: string): string =>
  `HTTP/1.1 ${status}\r\nConnection: close\r\nContent-Type: text/plain; charset=utf-8\r\n` +
  `Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`;
