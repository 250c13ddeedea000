// Validation and parsing of the addresses that instances advertise.
import { isIPv6 } from "node:net";
import { joinHostPort } from "../../../lib/net/host-port.ts";
import { isWildcard, listInterfaces } from "../../../lib/net/own-address.ts";
import { redactUrl } from "../../../lib/text/redact-url.ts";
import { InvalidArgumentError } from "../../../sdk/index.ts";

/**
 * Returns the normalized address of an instance: `host`, `host:port` (IPv6 hosts in brackets) or `unix:PATH`.
 *
 * @throws {InvalidArgumentError} The address is malformed, or clients could not connect to it.
 */
export function advertisedAddress(address: string, port: number | undefined): string {
  const reject = (why: string): never => {
    const shown = /[@?#]/.test(address) ? redactUrl(String(address)) : address;
    throw new InvalidArgumentError(`invalid address ${JSON.stringify(shown)}: ${why}`);
  };
  if (typeof address !== "string") reject('expected host:port, such as "10.0.0.7:8443"');
  if (address.startsWith("unix:")) {
    if (port !== undefined) reject("a Unix socket cannot have a port");
    return /^unix:(\/\/)?$/.test(address) ? reject("missing socket path") : address;
  }
  if (address.includes("@")) reject("expected host:port without a user or password");
  const url = /^[a-z][a-z0-9+.-]*:\/\/([^/?#]*)/i.exec(address);
  if (url !== null) reject(`expected host:port, not a URL; use "${url[1]}" and put the rest in metadata`);
  if (/[\s/?#"]/.test(address)) reject('expected host:port, such as "10.0.0.7:8443"');
  const { host, portText } = parts(address);
  if (host === undefined) return reject('an IPv6 address with a port needs brackets, such as "[2001:db8::7]:8443"');
  if (host === "") reject(`missing host; ${reachable()}`);
  if (isWildcard(host)) reject(`clients cannot connect to a wildcard address; ${reachable()}`);
  if (portText !== undefined && port !== undefined)
    reject(`it includes a port, but \`port\` is also set to ${port}; specify only one`);
  const given = portText === undefined ? port : /^\d+$/.test(portText) ? Number(portText) : Number.NaN;
  if (given === undefined) return host;
  if (!Number.isInteger(given) || given < 1 || given > 65_535) {
    reject(
      `expected a port from 1 to 65535, got ${portText ?? port}; for an ephemeral port, use \`server.address().port\``,
    );
  }
  return joinHostPort(host, given);
}

/** Splits an address. `host` has no brackets, and is `undefined` if it cannot be separated from the port. */
function parts(address: string): { readonly host: string | undefined; readonly portText: string | undefined } {
  if (isIPv6(address)) return { host: address, portText: undefined };
  const bracketed = /^\[([^\]]*)\](?::(.*))?$/.exec(address);
  if (bracketed !== null) return { host: isIPv6(bracketed[1]!) ? bracketed[1]! : undefined, portText: bracketed[2] };
  const [host, portText, ...more] = address.split(":");
  return { host: more.length > 0 ? undefined : host, portText };
}

/** Returns advice that lists this machine's addresses. */
function reachable(): string {
  const found = Object.entries(listInterfaces() ?? {}).flatMap(([name, addresses = []]) =>
    addresses
      .filter(({ internal, address }) => !internal && !/^fe80:/i.test(address))
      .map(({ address }) => `${address} (${name})`),
  );
  const own = found.length === 0 ? "127.0.0.1 (loopback only)" : found.join(", ");
  return `use an address that clients can reach. This machine has ${own}`;
}
