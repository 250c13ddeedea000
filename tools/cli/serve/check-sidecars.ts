// Validates a member's flags for its sidecars.

import { isIP } from "node:net";
import { isWildcard } from "../../../lib/net/own-address.ts";
import { parseSizeBytes, splitList } from "../../../lib/text/value-syntax.ts";
import { parseServicePrefix } from "../../../sdk/internal/service-prefix.ts";
import { canonicalDomain, isDomainName, isUdpPayloadSize } from "../../discovery/dns/records.ts";
import type { Environment } from "../client/flag-values.ts";
import { allowUnterminatedFlag } from "../client/global-flags.ts";
import { expectedServerUrls, isServerUrl } from "../server-urls.ts";
import { readHostPort } from "./flag-value.ts";
import { flagsByName } from "./flags-table.ts";
import { hasConsole, hasRegistry } from "./resolve-sidecars.ts";
import type { Problem } from "./setting.ts";
import type { SettingsTable } from "./settings-table.ts";

const address = { expected: "host:port", isValid: (text: string) => text === "" || readHostPort(text) !== undefined };
const domain = { expected: "a domain name", isValid: (text: string) => isDomainName(canonicalDomain(text)) };
const namespaceChecks = ["console-namespace", "registry-namespace"].map((name) => ({
  name,
  example: "staging/",
  expected: `a key prefix that ends with a slash, or --${allowUnterminatedFlag.name} to keep existing keys`,
  isValid: (text: string) => text === "" || text.endsWith("/"),
}));
const expectedServicePrefix = "a key prefix that ends with a slash, or none";
const checks = [
  {
    name: "service-prefix",
    example: "services/",
    expected: expectedServicePrefix,
    isValid: isServicePrefix,
  },
  { name: "console-addr", example: "127.0.0.1:2390", ...address },
  { name: "registry-dns-addr", example: "127.0.0.1:8600", ...address },
  { name: "registry-http-addr", example: "127.0.0.1:8500", ...address },
  { name: "registry-xds-addr", example: "127.0.0.1:8502", ...address },
  {
    name: "registry-server-urls",
    example: "http://10.0.0.1:8500,http://10.0.0.2:8500",
    expected: expectedServerUrls,
    isValid: (text: string) => splitList(text).every(isServerUrl),
  },
  { name: "registry-domain", example: "quorate", ...domain },
  {
    name: "registry-consul-advertise-addr",
    example: "10.0.0.7",
    expected: "an IP address of this host",
    isValid: (text: string) => text === "" || (isIP(text) !== 0 && !isWildcard(text)),
  },
  {
    name: "registry-max-udp-payload-bytes",
    example: "8192",
    expected: "512 to 65507",
    isValid: (text: string) => isUdpPayloadSize(parseSizeBytes(text) ?? 0),
  },
] as const;
const allowList = {
  name: "registry-check-allow",
  example: "10.0.0.0/8:8080",
  expected: "comma-separated NETWORK:PORTS, or none",
};

type Report = (label: string, found: string, expected: string, suggestion: string) => void;

/**
 * Validates the sidecar flags up front. Otherwise the sidecar would crash-loop with an error about a flag the user
 * never set.
 */
export async function checkSidecars(table: SettingsTable, environment: Environment): Promise<readonly Problem[]> {
  const isAllowListValid = await isAllowList(table.string(allowList.name));
  const namespaces = table.boolean(allowUnterminatedFlag.name) ? [] : namespaceChecks;
  const all = [...namespaces, ...checks, { ...allowList, isValid: () => isAllowListValid }];
  const problems = all.flatMap(({ name, example, expected, isValid }) => {
    const setting = table.setting(name);
    if (setting === undefined || isValid(setting.text)) return [];
    return [table.problem(name, expected, example)];
  });
  const report: Report = (label, found, expected, suggestion) => problems.push({ label, found, expected, suggestion });
  const registers = table.boolean("registry-consul-register");
  const needsHttp = ["kv-prefix", "advertise-addr"].some((name) => table.string(`registry-consul-${name}`) !== "");
  const required = [
    ...(registers || needsHttp ? ["registry-http-addr"] : []),
    ...(registers ? ["registry-check-allow"] : []),
  ];
  for (const { name, example, expected } of all) {
    if (!required.includes(name) || table.string(name) !== "") continue;
    report(`--${name}`, "not set, but a --registry-consul flag requires it", expected, `--${name}=${example}`);
  }
  // A configuration file may list every key with its default.
  const isDefault = (name: string): boolean => table.string(name) === flagsByName.get(name)!.default;
  const dnsExample = "--registry-dns-addr=127.0.0.1:8600";
  for (const name of ["registry-domain", "registry-max-udp-payload-bytes"]) {
    if (isDefault(name) || table.string("registry-dns-addr") !== "") continue;
    report(table.label(name), "set, but DNS is not served", "an address for it", dnsExample);
  }
  if (!hasConsole(table) && !isDefault("console-addr")) {
    report(table.label("console-addr"), "set, but the console is not served", "--console", "adding --console");
  }
  const served = table.setting("registry-namespace");
  if (served !== undefined && !hasRegistry(table)) {
    report(served.label, "set, but the registry is not served", "an address for it", dnsExample);
  }
  checkInheritedPrefix(table, environment, report);
  checkServerUrls(table, report);
  checkRegistryTls(table, report);
  checkConsoleTls(table, report);
  return problems;
}

/** Without --service-prefix, the sidecars read the clients' variable. */
function checkInheritedPrefix(table: SettingsTable, environment: Environment, report: Report): void {
  const label = "QUORATECTL_SERVICE_PREFIX";
  const text = environment[label];
  const isInherited = table.setting("service-prefix") === undefined && (hasRegistry(table) || hasConsole(table));
  if (!isInherited || !text || isServicePrefix(text)) return;
  report(label, `"${text}"`, expectedServicePrefix, `${label}=${text}/`);
}

function checkServerUrls(table: SettingsTable, report: Report): void {
  const isServed = table.string("registry-dns-addr") !== "" || table.string("registry-http-addr") !== "";
  if (isServed || table.string("registry-server-urls") === "") return;
  const label = table.label("registry-server-urls");
  const found = "set, but neither DNS nor the HTTP API is served";
  report(label, found, "an address for one of them", "--registry-http-addr=127.0.0.1:8500");
}

function checkRegistryTls(table: SettingsTable, report: Report): void {
  const files = ["registry-cert-file", "registry-key-file"].filter((name) => table.string(name) !== "");
  if (files.length === 0) return;
  const label = files.map(table.label).join(", ");
  if (table.string("registry-http-addr") === "" && table.string("registry-xds-addr") === "") {
    const expected = "--registry-http-addr or --registry-xds-addr";
    report(label, "no listener that uses TLS", expected, "adding --registry-xds-addr=0.0.0.0:8502");
  } else if (files.length === 1) {
    report(label, "only one file", "a certificate and its key", "--registry-cert-file=FILE --registry-key-file=FILE");
  }
}

function checkConsoleTls(table: SettingsTable, report: Report): void {
  const files = ["console-cert-file", "console-key-file"].filter((name) => table.string(name) !== "");
  const given = [...files, ...(table.boolean("console-plaintext") ? ["console-plaintext"] : [])];
  if (given.length === 0) return;
  const label = given.map(table.label).join(", ");
  if (!hasConsole(table)) {
    report(label, "no console", "--console", "adding --console");
  } else if (files.length === 1 || (files.length === 2 && table.boolean("console-plaintext"))) {
    const expected = "either both a certificate and a key, or --console-plaintext";
    report(label, "an incomplete or conflicting choice", expected, "--console-cert-file=FILE --console-key-file=FILE");
  }
}

function isServicePrefix(text: string): boolean {
  try {
    parseServicePrefix(text);
    return true;
  } catch {
    return false;
  }
}

async function isAllowList(text: string): Promise<boolean> {
  if (text === "") return true;
  // Imported lazily, because the recipes depend on the SDK.
  const { checkAllowRules } = await import("../../discovery/allow-rules.ts");
  try {
    checkAllowRules(splitList(text).filter((rule) => rule !== "none"));
    return true;
  } catch {
    return false;
  }
}
