// Decides which sidecars a member runs, the console and the registry server, and with which flags.

import { isIP } from "node:net";
import { isLoopbackHost } from "../../../lib/net/loopback.ts";
import { hostsOfUrls } from "../../../server/pki/pki-dir.ts";
import { allowUnterminatedFlag, namespaceFlag, servicePrefixFlag } from "../client/global-flags.ts";
import type { Flag } from "../flag.ts";
import { consoleFlags, registryFlags } from "../sidecar-flags.ts";
import { readHostPort } from "./flag-value.ts";
import type { SettingsTable } from "./settings-table.ts";

export interface Sidecar {
  readonly name: "console" | "registry";
  readonly flags: readonly string[];
  /** The number of addresses that it listens on. */
  readonly listenerCount: number;
}

export const hasConsole = (table: SettingsTable): boolean =>
  table.boolean("console") || table.boolean("console-write") || table.setting("console-namespace") !== undefined;
export const hasRegistry = (table: SettingsTable): boolean =>
  ["dns-addr", "http-addr", "xds-addr", "check-allow"].some((name) => table.string(`registry-${name}`) !== "");

export function resolveSidecars(table: SettingsTable): readonly Sidecar[] {
  return [...(hasConsole(table) ? [consoleOf(table)] : []), ...(hasRegistry(table) ? [registryOf(table)] : [])];
}

function registryOf(table: SettingsTable): Sidecar {
  const isServed = (protocol: string): boolean => table.string(`registry-${protocol}-addr`) !== "";
  const flags = [...forward(table, "registry", Object.values(registryFlags))];
  for (const [name, values] of [
    ["cors", table.list("cors")],
    ["allowed-hosts", allowedHostsOf(table)],
  ] as const) {
    if (isServed("http") && values.length > 0) flags.push(`--${name}=${values.join()}`);
  }
  return { name: "registry", flags, listenerCount: ["dns", "http", "xds"].filter(isServed).length };
}

/** Users reach a sidecar under the member's names. It rejects other names, to prevent DNS rebinding. */
const allowedHostsOf = (table: SettingsTable): readonly string[] => [
  ...hostsOfUrls(table.list("advertise-client-urls")).filter((host) => isIP(host) === 0),
  ...table.list("host-whitelist"),
];

function consoleOf(table: SettingsTable): Sidecar {
  const sharesCertificate =
    table.string("console-cert-file") === "" &&
    !table.boolean("console-plaintext") &&
    !isLoopbackHost(readHostPort(table.string("console-addr"))?.host ?? "");
  const hosts = allowedHostsOf(table).filter((host) => host !== "*");
  const shared: readonly Flag[] = sharesCertificate ? [consoleFlags.certFile, consoleFlags.keyFile] : [];
  const own = Object.values(consoleFlags).filter((flag) => !shared.includes(flag));
  const flags = [
    ...forward(table, "console", own),
    `--allowed-hosts=${hosts.join()}`,
    ...shared.map(({ name }) => `--${name}=${table.string(name)}`),
  ];
  return { name: "console", flags, listenerCount: 1 };
}

/** Passes the member's flags on to a sidecar's command. An unset flag is omitted, so that the sidecar's variable applies. */
function forward(table: SettingsTable, sidecar: Sidecar["name"], flags: readonly Flag[]): readonly string[] {
  const pass = (own: string, name: string): readonly string[] =>
    table.setting(own) === undefined ? [] : [`--${name}=${table.string(own)}`];
  return [
    ...[...flags, namespaceFlag].flatMap(({ name }) => pass(`${sidecar}-${name}`, name)),
    ...[servicePrefixFlag, allowUnterminatedFlag].flatMap(({ name }) => pass(name, name)),
  ];
}
