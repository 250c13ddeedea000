// Discovers peers from etcd's DNS SRV records: `_etcd-server-ssl._tcp.DOMAIN` (TLS) and `_etcd-server._tcp.DOMAIN`
// (plaintext).
import { lookup, resolveSrv } from "node:dns/promises";
import { withoutBrackets } from "../../../../lib/net/host-port.ts";
import type { MemberConfig } from "../../../../server/config.ts";
import { StartError } from "../../../../server/lifecycle/datadir/identity.ts";
import type { SrvDiscovery } from "./settings.ts";

type Cluster = MemberConfig["initialCluster"];

/** DNS lookups, injected for tests. */
export interface NameService {
  /** Resolves SRV records. Rejects with the code `ENOTFOUND` or `ENODATA` if there are none. */
  readonly services: (name: string) => Promise<readonly { readonly name: string; readonly port: number }[]>;
  readonly addresses: (host: string) => Promise<readonly string[]>;
}

export const systemNameService: NameService = {
  services: resolveSrv,
  addresses: async (host) => (await lookup(host, { all: true })).map(({ address }) => address),
};

/**
 * Builds the initial cluster from SRV records. The local member is the record that resolves to one of its advertised
 * peer URLs. The other members get numeric placeholder names, which need not match across members.
 *
 * @throws StartError
 */
export async function clusterFromRecords(
  { domain, suffix }: SrvDiscovery,
  { name, initialAdvertisePeerUrls }: Pick<MemberConfig, "name" | "initialAdvertisePeerUrls">,
  service: NameService = systemNameService,
): Promise<Cluster> {
  const ending = suffix === "" ? "" : `-${suffix}`;
  const names = { https: `_etcd-server-ssl${ending}._tcp.${domain}`, http: `_etcd-server${ending}._tcp.${domain}` };
  const found = [...(await urlsIn(names.https, "https", service)), ...(await urlsIn(names.http, "http", service))];
  if (found.length === 0) {
    throw new StartError(`no SRV records found in ${domain} for ${names.https} or ${names.http}`);
  }
  const own = new Set((await Promise.all(initialAdvertisePeerUrls.map((url) => addressesOf(url, service)))).flat());
  const cluster: { readonly name: string; readonly peerUrls: readonly string[] }[] = [];
  const ownUrls: string[] = [];
  // Keep hosts that do not resolve yet: all members must compute the same cluster.
  for (const url of found) {
    const isOwn = (await addressesOf(url, service)).some((place) => own.has(place));
    if (isOwn) ownUrls.push(url);
    else cluster.push({ name: `${cluster.length}`, peerUrls: [url] });
  }
  if (ownUrls.length === 0) {
    throw new StartError(
      `cannot find local etcd member "${name}" in SRV records: none of ${found.join(", ")} resolves to ` +
        `${initialAdvertisePeerUrls.join(", ")}. Set --initial-advertise-peer-urls to the host and port of this member's record.`,
    );
  }
  return [{ name, peerUrls: ownUrls }, ...cluster.map((member) => avoidNameClash(member, name))];
}

/** Avoids a clash between a placeholder name and a local member named, for example, "0". */
const avoidNameClash = (member: Cluster[number], name: string): Cluster[number] =>
  member.name === name ? { ...member, name: `${name}-other` } : member;

async function urlsIn(name: string, scheme: string, service: NameService): Promise<readonly string[]> {
  try {
    const records = await service.services(name);
    return records.map(({ name: host, port }) => `${scheme}://${host.replace(/\.$/, "")}:${port}`);
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    if (code === "ENOTFOUND" || code === "ENODATA") return [];
    // Do not continue with partial records, which would describe a different cluster.
    throw new StartError(`failed to resolve ${name}: ${(cause as Error).message}`, { cause });
  }
}

/** Returns comparable forms (scheme, host, port) of a URL: one for its host and one for each resolved address. */
async function addressesOf(url: string, { addresses }: NameService): Promise<readonly string[]> {
  const { protocol, hostname, port } = new URL(url);
  const host = withoutBrackets(hostname);
  const found = await addresses(host).catch((): readonly string[] => []);
  return [host, ...found].map((place) => `${protocol}//${place.toLowerCase()} ${port}`);
}
