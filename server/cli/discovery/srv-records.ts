// Members from the name service, by etcd's names: `_etcd-server-ssl._tcp.DOMAIN` for those that speak TLS with each other,
// `_etcd-server._tcp.DOMAIN` for the others.
import { lookup, resolveSrv } from "node:dns/promises";
import type { MemberConfig } from "../../config.ts";
import { StartError } from "../../datadir/identity.ts";
import type { SrvDiscovery } from "./settings.ts";

type Cluster = MemberConfig["initialCluster"];

/** The name service as it is asked here. */
export interface NameService {
  /** Rejects with the code `ENOTFOUND` or `ENODATA` where there are none. */
  readonly services: (name: string) => Promise<readonly { readonly name: string; readonly port: number }[]>;
  readonly addresses: (host: string) => Promise<readonly string[]>;
}

export const systemNameService: NameService = {
  services: resolveSrv,
  addresses: async (host) => (await lookup(host, { all: true })).map(({ address }) => address),
};

/**
 * The cluster that the records name. This member is the one whose record leads to a URL that it advertises; the others get
 * numbers for names, which nobody needs to agree on.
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
    throw new StartError(`${domain} has no SRV records of members, neither ${names.https} nor ${names.http}`);
  }
  const own = new Set((await Promise.all(initialAdvertisePeerUrls.map((url) => placesOf(url, service)))).flat());
  const cluster: { readonly name: string; readonly peerUrls: readonly string[] }[] = [];
  const ownUrls: string[] = [];
  // Whoever cannot be resolved yet belongs to the cluster all the same: every member must find the same one.
  for (const url of found) {
    const isOwn = (await placesOf(url, service)).some((place) => own.has(place));
    if (isOwn) ownUrls.push(url);
    else cluster.push({ name: `${cluster.length}`, peerUrls: [url] });
  }
  if (ownUrls.length === 0) {
    throw new StartError(
      `cannot find local etcd member "${name}" in SRV records: none of ${found.join(", ")} leads to ` +
        `${initialAdvertisePeerUrls.join(", ")}. Give --initial-advertise-peer-urls the host and port of its record.`,
    );
  }
  return [{ name, peerUrls: ownUrls }, ...cluster.map((member) => differently(member, name))];
}

/** A member may be called "0" itself. */
const differently = (member: Cluster[number], name: string): Cluster[number] =>
  member.name === name ? { ...member, name: `${name}-other` } : member;

async function urlsIn(name: string, scheme: string, service: NameService): Promise<readonly string[]> {
  try {
    const records = await service.services(name);
    return records.map(({ name: host, port }) => `${scheme}://${host.replace(/\.$/, "")}:${port}`);
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    if (code === "ENOTFOUND" || code === "ENODATA") return [];
    // Half of the records would be another cluster.
    throw new StartError(`cannot look up ${name}: ${(cause as Error).message}`, { cause });
  }
}

/** Scheme, address and port that a URL leads to, and what it says itself. */
async function placesOf(url: string, { addresses }: NameService): Promise<readonly string[]> {
  const { protocol, hostname, port } = new URL(url);
  const host = hostname.replace(/^\[|\]$/g, "");
  const found = await addresses(host).catch((): readonly string[] => []);
  return [host, ...found].map((place) => `${protocol}//${place.toLowerCase()} ${port}`);
}
