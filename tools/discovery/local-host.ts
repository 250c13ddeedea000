// The host that this server runs on. A Consul client that calls it over loopback takes it for the agent of that host, and
// leaves the host's address to it.

import { once } from "node:events";
import { BlockList, connect, isIP, isIPv6 } from "node:net";
import type { NetworkInterfaceInfo } from "node:os";
import { withoutBrackets } from "../../lib/net/host-port.ts";
import { dialsOwnMachine, familyOf, isLoopbackHost } from "../../lib/net/loopback.ts";
import {
  defaultRouteProbe,
  isContainerBridge,
  isLinkLocal,
  listInterfaces,
  sourceAddress,
} from "../../lib/net/own-address.ts";
import type { Clock } from "../../lib/time/clock.ts";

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
  /** The host that the DNS server listens on, if it runs. */
  readonly dnsHost?: string | undefined;
  /** The client URLs that this server connects to. */
  readonly endpoints: readonly string[];
  /** Returns the peer and client URLs of all members. */
  memberUrls(): Promise<readonly string[]>;
  /** Default: those of the operating system. */
  readonly interfaces?: typeof listInterfaces;
  readonly clock: Pick<Clock, "nowMs">;
}

/** A host that is the whole deployment. */
export const singleHost: LocalHost = { address: async () => "127.0.0.1", isOnBridge: () => false };

/** Every heartbeat needs the interfaces, and a host with many containers has hundreds. */
const interfacesTtlMs = 1000;
/** How long a cluster counts as private. It can be opened to the network while this server runs. */
const privateTtlMs = 10_000;
const connectTimeoutMs = 5000;

export function createLocalHost(options: LocalHostOptions): LocalHost {
  const { interfaces = listInterfaces, clock } = options;
  let listed = { atMs: Number.NEGATIVE_INFINITY, all: {} as ReturnType<typeof listInterfaces> };
  const interfacesOf = (isBridge: boolean): readonly NetworkInterfaceInfo[] | undefined => {
    if (clock.nowMs() - listed.atMs >= interfacesTtlMs) listed = { atMs: clock.nowMs(), all: interfaces() };
    const { all } = listed;
    return (
      all && Object.entries(all).flatMap(([name, list = []]) => (isContainerBridge(name) === isBridge ? list : []))
    );
  };
  let known = options.address;
  let privateAtMs: number | undefined;
  let pending: Promise<string | undefined> | undefined;
  const find = async (): Promise<string | undefined> => {
    const own = interfacesOf(false)?.flatMap(({ address, internal }) =>
      internal || isLinkLocal(address) ? [] : [address],
    );
    if (own === undefined) return undefined;
    if (own.length === 0) return hostsOf(options.endpoints).every(dialsOwnMachine) ? "127.0.0.1" : undefined;
    const isHidden = await isPrivate(options, own);
    if (isHidden === false) return detect(options, own);
    if (isHidden === undefined && privateAtMs === undefined) return undefined;
    privateAtMs = clock.nowMs();
    return "127.0.0.1";
  };
  return {
    async address() {
      if (known !== undefined) return known;
      if (privateAtMs !== undefined && clock.nowMs() - privateAtMs < privateTtlMs) return "127.0.0.1";
      pending ??= find().finally(() => {
        pending = undefined;
      });
      const found = await pending;
      // The address scopes service IDs, so it must not change. Loopback is provisional: the network may not be up yet.
      if (found !== undefined && !dialsOwnMachine(found)) known = found;
      return found;
    },
    isOnBridge(address) {
      const subnets = new BlockList();
      for (const { address: own, cidr } of interfacesOf(true) ?? []) {
        if (cidr !== null) subnets.addSubnet(own, Number(cidr.split("/")[1]), familyOf(own));
      }
      return isIP(address) !== 0 && subnets.check(address, familyOf(address));
    },
  };
}

/**
 * Whether no other host can read the registry, as on a laptop with default settings. All callers are then on this host,
 * and loopback is the one address that reaches every service. `undefined` while the cluster is unavailable.
 */
async function isPrivate(
  { listenHost, dnsHost = listenHost, endpoints, memberUrls }: LocalHostOptions,
  own: readonly string[],
): Promise<boolean | undefined> {
  if (![listenHost, dnsHost, ...hostsOf(endpoints)].every(isLoopbackHost)) return false;
  const members = await memberUrls().catch(() => undefined);
  if (members === undefined) return undefined;
  if (!hostsOf(members).every(isLoopbackHost)) return false;
  // A member may listen on more addresses than it advertises.
  const ports = new Set(parseUrls([...endpoints, ...members]).flatMap(({ port }) => (port ? [Number(port)] : [])));
  return (await Promise.all(own.flatMap((host) => [...ports].map((port) => isClosed(host, port))))).every(Boolean);
}

async function isClosed(host: string, port: number): Promise<boolean> {
  const socket = connect({ host, port });
  const signal = AbortSignal.timeout(connectTimeoutMs);
  try {
    await once(socket, "connect", { signal });
    return false;
  } catch {
    return !signal.aborted;
  } finally {
    socket.destroy();
  }
}

/** Returns the listen address, or the only address, or the one from which this host reaches the cluster. */
async function detect(
  { listenHost, endpoints, memberUrls }: LocalHostOptions,
  own: readonly string[],
): Promise<string | undefined> {
  if (own.includes(listenHost)) return listenHost;
  const ipv4 = own.filter((address) => !isIPv6(address));
  const preferred = ipv4.length > 0 ? ipv4 : own;
  if (preferred.length === 1) return preferred[0];
  const sourceFor = async (hosts: readonly string[]): Promise<string | undefined> =>
    (await Promise.all(hosts.flatMap((host) => [sourceAddress("udp4", host), sourceAddress("udp6", host)]))).find(
      (address) => address !== undefined && own.includes(address),
    );
  const direct = await sourceFor(hostsOf(endpoints));
  if (direct !== undefined) return direct;
  // The cluster may be unavailable. The next request tries again.
  const members = await memberUrls().then(hostsOf, () => undefined);
  if (members === undefined) return undefined;
  return sourceFor(members.every(dialsOwnMachine) ? [defaultRouteProbe()] : members);
}

const parseUrls = (urls: readonly string[]): readonly URL[] =>
  urls
    .filter((url) => !url.startsWith("unix"))
    .map((url) => (url.includes("://") ? url : `http://${url}`))
    .flatMap((url) => (URL.canParse(url) ? [new URL(url)] : []));

const hostsOf = (urls: readonly string[]): readonly string[] =>
  parseUrls(urls).map(({ hostname }) => withoutBrackets(hostname));
