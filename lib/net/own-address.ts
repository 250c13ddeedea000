// Finds the address at which other machines reach this one.
import { createSocket } from "node:dgram";
import { ALL } from "node:dns";
import { isIPv6 } from "node:net";
import { networkInterfaces } from "node:os";

/** Whether an interface has a default name of Docker, Podman, libvirt or LXC. Other hosts have the same addresses on theirs. */
export const isContainerBridge = (name: string): boolean =>
  /^(docker(\d+|_gwbridge)|br-[0-9a-f]{12}|(cni-)?podman\d+|virbr\d+|lx[cd]br\d+)$/.test(name);

export const isLinkLocal = (address: string): boolean => /^(fe80:|169\.254\.)/i.test(address);

/** Whether `host` stands for every address of a machine, so that no client can connect to it. */
export function isWildcard(host: string): boolean {
  // The system's resolver also reads `0`, `0.0` and `00.0.0.0` as 0.0.0.0.
  if (!isIPv6(host)) return host === "*" || /^0+(\.0+){0,3}$/.test(host);
  // `URL` normalizes the different spellings of an IPv6 address.
  return ["[::]", "[::ffff:0:0]"].includes(new URL(`http://[${host.replace(/%.*/, "")}]`).hostname);
}

/** Returns this machine's network interfaces, or `undefined` in a sandbox that forbids listing them. */
export function listInterfaces(): ReturnType<typeof networkInterfaces> | undefined {
  try {
    return networkInterfaces();
  } catch {
    return undefined;
  }
}

/** Whether other machines can reach this one only over IPv6. Such a host often has IPv4 addresses for its own use. */
export function isIpv6Only(): boolean {
  const reachable = Object.entries(listInterfaces() ?? {})
    .flatMap(([name, list = []]) => (isContainerBridge(name) ? [] : list))
    .filter(({ internal, address }) => !internal && !isLinkLocal(address));
  return reachable.length > 0 && reachable.every(({ family }) => family === "IPv6");
}

/**
 * Completes the options of `net.connect`, so that `localhost` also resolves to 127.0.0.1 on an IPv6-only host. A listener
 * on `localhost` binds only that address, as in etcd, but the default hint ADDRCONFIG omits it there.
 */
export const withLookupHints = <Target extends object>(target: Target): Target =>
  "host" in target && target.host === "localhost" && isIpv6Only() ? { ...target, hints: ALL } : target;

/** Returns a documentation address (RFC 3849, RFC 5737), which only the default route matches. */
export const defaultRouteProbe = (): string => (isIpv6Only() ? "2001:db8::1" : "192.0.2.1");

/** Returns the local address of the route to `host`, if there is one. Connecting a UDP socket sends nothing. */
export async function sourceAddress(type: "udp4" | "udp6", host: string): Promise<string | undefined> {
  const socket = createSocket(type);
  try {
    const address = await new Promise<string | undefined>((resolve) => {
      socket.on("error", () => resolve(undefined));
      socket.connect(9, host, (error?: Error) => resolve(error ? undefined : socket.address().address));
    });
    // Deno reports the address to which the socket was bound before it connected.
    return address === undefined || isWildcard(address) ? undefined : address;
  } finally {
    socket.close();
  }
}
