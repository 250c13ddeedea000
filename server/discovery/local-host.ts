// The host that this server runs on. A Consul client that calls it over loopback takes it for the agent of that host, and
// leaves the host's address to it.
import { createSocket } from "node:dgram";
import { lookup } from "node:dns/promises";
import { once } from "node:events";
import { BlockList, isIP, isIPv6 } from "node:net";
import { type NetworkInterfaceInfo, networkInterfaces } from "node:os";
import { isLoopback } from "../../recipes/registry/address.ts";

export interface LocalHost {
  /** The IP address at which other hosts reach this one, or `undefined` while that is unknown. */
  address(): Promise<string | undefined>;
  /** Whether an address is on a container bridge of this host. Other hosts have the same addresses on theirs. */
  isOnBridge(address: string): boolean;
}

export interface LocalHostOptions {
  /** The configured address. Default: it is detected. */
  readonly address?: string | undefined;
  /** The host that the HTTP API listens on. */
  readonly listenHost: string;
  /** The client URLs that this server connects to. */
  readonly endpoints: readonly string[];
  /** Returns the peer and client URLs of all members. */
  memberUrls(): Promise<readonly string[]>;
  /** Default: those of the operating system. */
  readonly interfaces?: typeof networkInterfaces;
}

/** A host that is the whole deployment. */
export const singleHost: LocalHost = { address: async () => "127.0.0.1", isOnBridge: () => false };

/** The default interface names of Docker, Podman, libvirt and LXC. */
const bridgeName = /^(docker(\d+|_gwbridge)|br-[0-9a-f]{12}|(cni-)?podman\d+|virbr\d+|lx[cd]br\d+)$/;

/** An address reserved for documentation, which only the default route covers. */
const beyondDefaultRoute = "203.0.113.1";

export function createLocalHost(options: LocalHostOptions): LocalHost {
  const interfacesOf = (isBridge: boolean): readonly NetworkInterfaceInfo[] =>
    Object.entries((options.interfaces ?? networkInterfaces)()).flatMap(([name, list = []]) =>
      bridgeName.test(name) === isBridge ? list : [],
    );
  let known = options.address;
  let pending: Promise<string | undefined> | undefined;
  return {
    async address() {
      if (known !== undefined) return known;
      pending ??= detect(options, interfacesOf(false)).finally(() => {
        pending = undefined;
      });
      const found = await pending;
      // The address scopes service IDs, so it must not change. Loopback is provisional: the network may not be up yet.
      if (found !== undefined && !isLoopback(found)) known = found;
      return found;
    },
    isOnBridge(address) {
      const subnets = new BlockList();
      for (const { address: own, cidr } of interfacesOf(true)) {
        if (cidr !== null) subnets.addSubnet(own, Number(cidr.split("/")[1]), familyOf(own));
      }
      return isIP(address) !== 0 && subnets.check(address, familyOf(address));
    },
  };
}

const familyOf = (address: string) => (isIPv6(address) ? "ipv6" : "ipv4");

/** Returns the listen address, or the only address, or the one from which this host reaches the cluster. */
async function detect(
  { listenHost, endpoints, memberUrls }: LocalHostOptions,
  interfaces: readonly NetworkInterfaceInfo[],
): Promise<string | undefined> {
  const own = interfaces.flatMap(({ address, internal }) =>
    internal || /^(fe80:|169\.254\.)/i.test(address) ? [] : [address],
  );
  if (own.includes(listenHost)) return listenHost;
  const ipv4 = own.filter((address) => !isIPv6(address));
  const preferred = ipv4.length > 0 ? ipv4 : own;
  if (preferred.length === 1) return preferred[0];
  if (own.length === 0) return hostsOf(endpoints).every(isLoopback) ? "127.0.0.1" : undefined;
  const sourceFor = async (hosts: readonly string[]): Promise<string | undefined> =>
    (await Promise.all(hosts.map(sourceAddress))).find((address) => address !== undefined && own.includes(address));
  const direct = await sourceFor(hostsOf(endpoints));
  if (direct !== undefined) return direct;
  // The cluster may be unavailable. The next request tries again.
  const members = await memberUrls().then(hostsOf, () => undefined);
  if (members === undefined) return undefined;
  return sourceFor(members.every(isLoopback) ? [beyondDefaultRoute] : members);
}

const hostsOf = (urls: readonly string[]): readonly string[] =>
  urls
    .filter((url) => !url.startsWith("unix"))
    .map((url) => (url.includes("://") ? url : `http://${url}`))
    .flatMap((url) => (URL.canParse(url) ? [new URL(url).hostname.replace(/^\[|\]$/g, "")] : []));

/** Returns the local address of the route to `host`, if there is one. Connecting a UDP socket sends nothing. */
async function sourceAddress(host: string): Promise<string | undefined> {
  const target = await lookup(host).catch(() => undefined);
  if (target === undefined) return undefined;
  const socket = createSocket(target.family === 6 ? "udp6" : "udp4");
  try {
    socket.connect(9, target.address);
    await once(socket, "connect");
    return socket.address().address;
  } catch {
    return undefined;
  } finally {
    socket.close();
  }
}
