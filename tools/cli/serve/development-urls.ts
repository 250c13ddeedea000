// Derives the other URLs of a single development member from --listen-client-urls. etcd refuses to start if that flag is
// set without --advertise-client-urls, so this changes the meaning of no command line that etcd accepts.
// The data directory is not open yet, so `checkDerivedPeerUrls` later compares the result with the stored membership.
import { isLoopbackHost } from "../../../lib/net/loopback.ts";
import { isListenUrl, tcpTargetsOf } from "../../../server/transport/listen-url.ts";
import { flagsByName } from "./flags-table.ts";
import type { Setting } from "./setting.ts";
import type { SettingsTable } from "./settings-table.ts";

/** A member with one of these flags may have peers, or has URLs that its operator chose. */
const clusterFlags = [
  "advertise-client-urls",
  "initial-advertise-peer-urls",
  "initial-cluster",
  "initial-cluster-state",
  "join",
  "discovery-srv",
  "discovery-endpoints",
];
const maxPort = 65_535;

/**
 * Returns defaults for the URL flags if the member listens only on loopback and has no flag for a cluster. It then
 * advertises what it listens on. Its peer port follows its client port, as 2380 follows 2379, so that it does not collide
 * with a member on the default ports.
 */
export function developmentUrls(table: SettingsTable): readonly Setting[] {
  const isSet = (name: string): boolean => table.setting(name) !== undefined;
  if (!isSet("listen-client-urls") || clusterFlags.some(isSet)) return [];
  const clientUrls = table.list("listen-client-urls");
  const clientPort = firstPortOf(clientUrls);
  if (clientPort === undefined) return [];
  const nextPort = clientPort === maxPort ? clientPort - 1 : clientPort + 1;
  const peerUrls = isSet("listen-peer-urls") ? table.list("listen-peer-urls") : [`http://localhost:${nextPort}`];
  if (firstPortOf(peerUrls) === undefined) return [];
  return [
    defaultOf("advertise-client-urls", clientUrls),
    defaultOf("initial-advertise-peer-urls", peerUrls),
    ...(isSet("listen-peer-urls") ? [] : [defaultOf("listen-peer-urls", peerUrls)]),
  ];
}

const defaultOf = (name: string, urls: readonly string[]): Setting => ({
  flag: flagsByName.get(name)!,
  text: urls.join(),
  source: "image default",
  label: `--${name}`,
});

/** Returns the port of the first URL, if all URLs can be advertised as they are: on loopback, and with a fixed port. */
function firstPortOf(urls: readonly string[]): number | undefined {
  const ports = urls.map(loopbackPortOf);
  return ports.every((port) => port !== undefined && port !== 0) ? ports[0] : undefined;
}

function loopbackPortOf(url: string): number | undefined {
  // Reported with the other invalid URLs.
  if (!isListenUrl(url)) return undefined;
  return tcpTargetsOf([url]).find(({ host }) => isLoopbackHost(host))?.port;
}
