// Managed certificates: `quorate init`, a join token with a CA hash, --pki-dir, --shared-ca-dir, or CAs from an earlier
// start. This mode only changes defaults, so the rest is resolved as for any member with mutual TLS.

import { existsSync } from "node:fs";
import { isIP, isIPv6 } from "node:net";
import { networkInterfaces } from "node:os";
import { join, resolve } from "node:path";
import { joinHostPort, withoutBrackets } from "../../../lib/net/host-port.ts";
import { defaultRouteProbe, isIpv6Only, sourceAddress } from "../../../lib/net/own-address.ts";
import type { MemberConfig } from "../../../server/config.ts";
import { parseJoinToken } from "../../../server/pki/join-token.ts";
import { caDirOf, caFileOf, leafFileOf } from "../../../server/pki/pki-paths.ts";
import { isListenUrl, tcpTargetsOf } from "../../../server/transport/listen-url.ts";
import { normalizeAddress } from "../../../server/transport/tls/certificate.ts";
import { readTextFile } from "../client/read-input.ts";
import { flagsByName } from "./flags-table.ts";
import { clusterOf } from "./initial-cluster.ts";
import { isInside } from "./resolve-join.ts";
import type { Problem, Setting } from "./setting.ts";
import { mergeSettings, type SettingsTable } from "./settings-table.ts";

export interface ResolvedPki {
  readonly pki: MemberConfig["pki"];
  /** The given settings, with the defaults of this mode. */
  readonly settings: readonly Setting[];
  readonly problems: readonly Problem[];
}

const sides = [
  { listen: "listen-peer-urls", advertise: "initial-advertise-peer-urls", port: 2380 },
  { listen: "listen-client-urls", advertise: "advertise-client-urls", port: 2379 },
] as const;
const urlFlags: readonly string[] = sides.flatMap(({ listen, advertise }) => [listen, advertise]);
const ownPkiFlags = [
  ...["cert-file", "key-file", "trusted-ca-file", "auto-tls"].flatMap((name) => [name, `peer-${name}`]),
  "peer-client-cert-file",
  "peer-client-key-file",
  "client-cert-allowed-cn",
  "peer-cert-allowed-cn",
];

export async function resolvePki(given: readonly Setting[], isInit: boolean): Promise<ResolvedPki> {
  // Drop a container image's default URLs: they are plaintext, and managed certificates need https.
  const kept = given.filter(({ source, flag }) => source !== "image default" || !urlFlags.includes(flag.name));
  const { table } = mergeSettings(kept);
  const dataDir = table.setting("data-dir")?.text ?? `${table.string("name")}.quorate`;
  const dir = table.string("pki-dir") || `${resolve(dataDir)}.pki`;
  if (!isInit && !isManaged(table, dir)) {
    const problems = Object.entries(unmanagedEquivalents)
      .filter(([name]) => (table.setting(name)?.text ?? "") !== "")
      .map(([name, suggestion]) => ({
        label: table.label(name),
        found: `no managed certificates in ${dir}`,
        expected: "`quorate init`, a join token from such a cluster, or --pki-dir",
        suggestion,
      }));
    return { pki: undefined, settings: given, problems };
  }
  const urls = await defaultUrls(table);
  const peer = tcpTargets([
    urls["initial-advertise-peer-urls"] ?? table.list("initial-advertise-peer-urls")[0] ?? "",
  ])[0];
  const defaults = {
    ...urls,
    // Name the member after its peer address, which is unique in the cluster, unlike "default".
    name: peer === undefined ? "default" : peer.port === 2380 ? peer.host : joinHostPort(peer.host, peer.port),
    "data-dir": dataDir,
    "rejoin-file": join(dir, "rejoin.json"),
    "cert-file": leafFileOf(dir, "server"),
    "key-file": leafFileOf(dir, "server"),
    "trusted-ca-file": caFileOf(dir, "client"),
    "peer-cert-file": leafFileOf(dir, "peer"),
    "peer-key-file": leafFileOf(dir, "peer"),
    "peer-trusted-ca-file": caFileOf(dir, "peer"),
  };
  const added = Object.entries(defaults)
    .filter(([name]) => table.setting(name) === undefined || ownPkiFlags.includes(name))
    .map(
      ([name, text]): Setting => ({ flag: flagsByName.get(name)!, text, source: "image default", label: `--${name}` }),
    );
  // Drop the TLS flags that this mode sets itself, even if empty. `conflicts` reports those that have a value.
  const settings = [...kept.filter(({ flag }) => !ownPkiFlags.includes(flag.name)), ...added];
  const [sharedCaDir, extraHosts] = [table.string("shared-ca-dir"), table.list("tls-san").map(canonicalHost)];
  return {
    pki: { dir, isInit, ...(sharedCaDir && { sharedCaDir }), ...(extraHosts.length > 0 && { extraHosts }) },
    settings,
    problems: conflicts(table, isInit, dataDir, dir),
  };
}

const isSet = (table: SettingsTable, name: string): boolean =>
  flagsByName.get(name)!.type === "boolean" ? table.boolean(name) : table.string(name) !== "";

const canonicalHost = (host: string): string => normalizeAddress(host).toLowerCase();

function isManaged(table: SettingsTable, dir: string): boolean {
  if (isSet(table, "shared-ca-dir")) return true;
  // A container image's default for --pki-dir only sets the location. It does not enable managed certificates.
  if (table.string("pki-dir") !== "" && table.setting("pki-dir")?.source !== "image default") return true;
  // A member that has the CAs needs neither `init` nor its token again, unless it has since got its own certificates.
  const hasOwnPki = ownPkiFlags.some((name) => isSet(table, name));
  if (existsSync(caDirOf(dir)) && (!hasOwnPki || table.list("join").length > 0)) return true;
  if (table.list("join").length === 0) return false;
  const tokenFile = table.string("token-file");
  try {
    const token = tokenFile === "" ? table.string("token") : readTextFile(tokenFile).trim();
    return parseJoinToken(token)?.caHash !== undefined;
  } catch {
    // Reported with the other flags for joining.
    return false;
  }
}

/** The flags that need managed certificates, and what to use otherwise. */
const unmanagedEquivalents = {
  "advertise-host": "--initial-advertise-peer-urls and --advertise-client-urls",
  "tls-san": "--cert-file with a certificate that names these hosts",
};

function conflicts(table: SettingsTable, isInit: boolean, dataDir: string, dir: string): Problem[] {
  const remove = (name: string, found: string, expected: string): Problem => {
    const label = table.label(name);
    return { label, found, expected, suggestion: `removing ${label}` };
  };
  const plaintext = ["join", "listen-peer-urls", "initial-advertise-peer-urls"].flatMap((name) =>
    (table.setting(name) === undefined ? [] : table.list(name))
      .filter((url) => !url.startsWith("https://"))
      .map((url) => ({
        label: table.label(name),
        found: url,
        expected: "an https URL, because the cluster manages its certificates",
        suggestion: `--${name}=${url.replace(/^\w+:/, "https:")}`,
      })),
  );
  const notForInit = ["join", "discovery-endpoints", "discovery-srv"].filter((name) => isInit && isSet(table, name));
  const shared = table.string("shared-ca-dir");
  const notWithSharedCas = ["token", "token-file"].filter((name) => shared !== "" && isSet(table, name));
  return [
    ...(isInside(dataDir, dir) ? [remove("pki-dir", dir, "a path outside the data directory")] : []),
    ...(shared !== "" && isInit ? [remove("shared-ca-dir", "`init`", "`serve`, which enables RBAC itself")] : []),
    ...(shared !== "" && isInside(dir, shared) ? [remove("shared-ca-dir", shared, "a path outside --pki-dir")] : []),
    ...notWithSharedCas.map((name) => remove(name, "a join token", "none, because the shared CAs admit the member")),
    ...table
      .list("tls-san")
      .filter((host) => isIP(host) === 0 && !/^[\w-]+(\.[\w-]+)*$/.test(host))
      .map((host) => remove("tls-san", host, "a host name or an IP address, without a port or wildcard")),
    ...ownPkiFlags
      .filter((name) => isSet(table, name))
      .map((name) =>
        remove(name, "a TLS setting for your own PKI", "none, because the cluster manages its certificates"),
      ),
    ...notForInit.map((name) => remove(name, "a way to find an existing cluster", "none, because `init` creates one")),
    ...(isInit && table.setting("initial-cluster") !== undefined && clusterOf(table.list("initial-cluster")).length > 1
      ? [remove("initial-cluster", "several members", "only this member, because the others join with a token")]
      : []),
    ...plaintext,
  ];
}

/** Invalid URLs are skipped here and reported with the other settings. */
const tcpTargets = (urls: readonly string[]) => tcpTargetsOf(urls.filter(isListenUrl));

/** Completes the listen and advertise URLs from those that are set. */
async function defaultUrls(table: SettingsTable): Promise<{ [flag: string]: string }> {
  const first = (name: string) => (table.setting(name) === undefined ? undefined : tcpTargets(table.list(name))[0]);
  const hostOf = ({ listen, advertise }: (typeof sides)[number]): string | undefined =>
    [first(advertise)?.host, first(listen)?.host].find((host) => host && host !== "0.0.0.0" && host !== "::");
  const explicit = withoutBrackets(table.string("advertise-host"));
  const common = explicit || (hostOf(sides[0]) ?? (await detectAddress(tcpTargets(table.list("join"))[0]?.host)));
  const urls: { [flag: string]: string } = {};
  for (const side of sides) {
    const host = explicit || (hostOf(side) ?? common);
    const port = (first(side.listen) ?? first(side.advertise))?.port ?? side.port;
    const listenHost = /^(localhost|127(\.\d+){3}|::1)$/.test(host) ? host : isIPv6(host) ? "::" : "0.0.0.0";
    if (table.setting(side.listen) === undefined) urls[side.listen] = `https://${joinHostPort(listenHost, port)}`;
    if (table.setting(side.advertise) === undefined) urls[side.advertise] = `https://${joinHostPort(host, port)}`;
  }
  return urls;
}

/** Returns the source address of connections to `peerHost`, or of the default route, or of the first interface. */
async function detectAddress(peerHost: string | undefined): Promise<string> {
  const types = isIpv6Only() ? (["udp6", "udp4"] as const) : (["udp4", "udp6"] as const);
  for (const target of peerHost === undefined ? [defaultRouteProbe()] : [peerHost, defaultRouteProbe()]) {
    for (const type of types) {
      const source = await sourceAddress(type, target);
      if (source !== undefined) return source;
    }
  }
  const addresses = Object.values(networkInterfaces()).flatMap((list) => list ?? []);
  // A link-local IPv6 address has a scope ID, and means nothing to other hosts without it.
  const external = addresses.filter(({ internal, scopeid }) => !internal && !scopeid);
  return (external.find(({ family }) => family === "IPv4") ?? external[0])?.address ?? "127.0.0.1";
}
