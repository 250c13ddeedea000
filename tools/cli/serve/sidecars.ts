// Supervises the member's sidecars: the console and the registry server. Each is a client in its own process,
// so its load and its crashes do not affect the member.

import { type ChildProcess, fork } from "node:child_process";
import { createHash } from "node:crypto";
import { isIP } from "node:net";
import { fileURLToPath } from "node:url";
import { type Backoff, backoffMs } from "../../../sdk/internal/backoff.ts";
import { isLoopbackHost } from "../../../sdk/internal/loopback.ts";
import { parseServicePrefix } from "../../../sdk/internal/service-prefix.ts";
import type { MemberConfig } from "../../../server/config.ts";
import type { Permission } from "../../../server/core/state/auth/user-role-codec.ts";
import { byteStringFrom, endOfPrefix } from "../../../server/lib/byte-string.ts";
import type { Clock, Timer } from "../../../server/lib/clock.ts";
import type { Logger } from "../../../server/lib/logger.ts";
import { parseSizeBytes, splitList, variableText } from "../../../server/lib/user-input.ts";
import { hostsOfUrls } from "../../../server/pki/pki-dir.ts";
import { caFileOf, leafFileOf } from "../../../server/pki/pki-paths.ts";
import type { SidecarUser } from "../../../server/pki/sidecar-user.ts";
import { canonicalDomain, defaultSkyDnsPrefix, isDomainName, isUdpPayloadSize } from "../../discovery/dns/records.ts";
import type { Environment } from "../client/flag-values.ts";
import { namespaceFlag, servicePrefixFlag, variablesOf } from "../client/global-flags.ts";
import type { Flag } from "../flag.ts";
import { withoutCredentials } from "../process/credentials.ts";
import { expectedServerUrls, isServerUrl } from "../server-urls.ts";
import { consoleFlags, registryFlags } from "../sidecar-flags.ts";
import { readHostPort } from "./flag-value.ts";
import { flagsByName } from "./flags-table.ts";
import type { Problem } from "./setting.ts";
import type { SettingsTable } from "./settings-table.ts";

export interface Sidecar {
  readonly name: "console" | "registry";
  readonly flags: readonly string[];
  /** The number of addresses that it listens on. */
  readonly listenerCount: number;
}

const address = { expected: "host:port", isValid: (text: string) => text === "" || readHostPort(text) !== undefined };
const domain = { expected: "a domain name", isValid: (text: string) => isDomainName(canonicalDomain(text)) };
const namespace = {
  example: "staging/",
  expected: "a key prefix that ends with a slash",
  isValid: (text: string) => text === "" || text.endsWith("/"),
};
const expectedServicePrefix = "a key prefix that ends with a slash, or none";
const checks = [
  { name: "console-namespace", ...namespace },
  { name: "registry-namespace", ...namespace },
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
    isValid: (text: string) => text === "" || (isIP(text) !== 0 && !/^[0.:]+$/.test(text)),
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
  const all = [...checks, { ...allowList, isValid: () => isAllowListValid }];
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

const hasConsole = (table: SettingsTable): boolean =>
  table.boolean("console") || table.boolean("console-write") || table.setting("console-namespace") !== undefined;
const hasRegistry = (table: SettingsTable): boolean =>
  ["dns-addr", "http-addr", "xds-addr", "check-allow"].some((name) => table.string(`registry-${name}`) !== "");

/**
 * Returns the user that the registry sidecar needs, or undefined if there is no such sidecar or the environment gives it
 * credentials. It reads the registry and the SkyDNS records; only the health checker writes, and only to the registry.
 */
export function sidecarUserOf(table: SettingsTable, environment: Environment): SidecarUser | undefined {
  const hasCredentials = ["user", "auth-jwt-token"]
    .flatMap(variablesOf)
    .some((name) => variableText(environment[name]));
  if (!hasRegistry(table) || hasCredentials) return undefined;
  const served = table.setting("registry-namespace")?.text ?? variableText(environment["QUORATECTL_NAMESPACE"]) ?? "";
  const setting = table.setting("service-prefix")?.text ?? variableText(environment["QUORATECTL_SERVICE_PREFIX"]);
  const prefix = served + parseServicePrefix(setting);
  // The name must fit in a certificate.
  const label = /^[\w./-]{0,40}$/.test(prefix)
    ? prefix
    : createHash("sha256").update(prefix).digest("hex").slice(0, 40);
  const suffix = prefix === "" ? "" : `@${label}`;
  const skydns = permissionOn("read", `${served}${defaultSkyDnsPrefix}/`);
  return table.string("registry-check-allow") === ""
    ? { name: `sidecar-discovery${suffix}`, permissions: [permissionOn("read", prefix), skydns] }
    : { name: `sidecar-checker${suffix}`, permissions: [permissionOn("read-write", prefix), skydns] };
}

function permissionOn(type: Permission["type"], prefix: string): Permission {
  const from = byteStringFrom(Buffer.from(prefix));
  return { type, range: { kind: "interval", from: from || "\0", to: endOfPrefix(from) } };
}

function isServicePrefix(text: string): boolean {
  try {
    parseServicePrefix(text);
    return true;
  } catch {
    return false;
  }
}

/** Passes the member's flags on to a sidecar's command. An unset flag is omitted, so that the sidecar's variable applies. */
function forward(table: SettingsTable, sidecar: Sidecar["name"], flags: readonly Flag[]): readonly string[] {
  const pass = (own: string, name: string): readonly string[] =>
    table.setting(own) === undefined ? [] : [`--${name}=${table.string(own)}`];
  return [
    ...[...flags, namespaceFlag].flatMap(({ name }) => pass(`${sidecar}-${name}`, name)),
    ...pass(servicePrefixFlag.name, servicePrefixFlag.name),
  ];
}

async function isAllowList(text: string): Promise<boolean> {
  if (text === "") return true;
  // Imported lazily, because the recipes depend on the SDK.
  const { ProbeAllowList } = await import("../../../recipes/internal.ts");
  try {
    new ProbeAllowList(splitList(text).filter((rule) => rule !== "none"));
    return true;
  } catch {
    return false;
  }
}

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
  const flags = [...forward(table, "console", Object.values(consoleFlags)), `--allowed-hosts=${hosts.join()}`];
  // The last value of a flag wins.
  if (sharesCertificate) flags.push(...["cert-file", "key-file"].map((name) => `--${name}=${table.string(name)}`));
  return { name: "console", flags, listenerCount: 1 };
}

const commandOf = { console: ["console"], registry: ["registry", "serve"] } as const;
const program = fileURLToPath(new URL("./sidecar-worker.js", import.meta.url));
const restartBackoff: Backoff = { initialMs: 1_000, maxMs: 60_000 };
/** A sidecar that ran for this long resets its restart backoff. */
const stableAfterMs = 60_000;

/** Starts the sidecars, which connect to the first client URL of the member. */
export function startSidecars(
  sidecars: readonly Sidecar[],
  clientUrls: readonly string[],
  config: MemberConfig,
  clock: Clock,
  logger: Logger,
): SidecarProcess[] {
  return sidecars.map(
    (sidecar) => new SidecarProcess(sidecar, connectionFlags(sidecar, clientUrls[0] ?? "", config), clock, logger),
  );
}

function connectionFlags({ name }: Sidecar, url: string, { clientTls, pki }: MemberConfig): readonly string[] {
  const endpoint = `--endpoints=${url.replace("//0.0.0.0", "//127.0.0.1").replace("//[::]", "//[::1]")}`;
  if (!/^(https|unixs):/.test(url)) return [endpoint];
  if (pki !== undefined) {
    // The server certificate names no user, so the console can do only what its users may.
    const leaf = leafFileOf(pki.dir, name === "registry" && pki.sidecarUser !== undefined ? "discovery" : "server");
    return [endpoint, `--cacert=${caFileOf(pki.dir, "client")}`, `--cert=${leaf}`, `--key=${leaf}`];
  }
  const hasFiles = clientTls !== undefined && "certFile" in clientTls;
  const own = hasFiles ? [`--cert=${clientTls.certFile}`, `--key=${clientTls.keyFile}`] : [];
  return [endpoint, "--insecure-skip-tls-verify=true", ...own];
}

/**
 * A sidecar gets the client variables that it connects with, but none of the member's credentials, which include those
 * for S3. The console gets no login, because its users log in themselves.
 */
function sidecarEnvironment(name: Sidecar["name"]): NodeJS.ProcessEnv {
  const login = name === "console" ? [] : ["user", "password", "auth-jwt-token"];
  const passed = ["cert", "key", "pki-dir", ...login].flatMap(variablesOf);
  // SRV discovery could select another cluster. With NOTIFY_SOCKET, the sidecar would become the unit's main process.
  const dropped = [...variablesOf("discovery-srv"), "NOTIFY_SOCKET"];
  const isWanted = ([variable]: [string, unknown]): boolean =>
    !variable.startsWith("AWS_") && !dropped.includes(variable);
  return Object.fromEntries(Object.entries(withoutCredentials(process.env, passed)).filter(isWanted));
}

export class SidecarProcess {
  readonly #sidecar: Sidecar;
  readonly #connection: readonly string[];
  readonly #clock: Clock;
  readonly #logger: Logger;
  /** Undefined while the sidecar waits for its restart. */
  #child: ChildProcess | undefined;
  #startedMs = 0;
  #restarts = 0;
  #timer: Timer | undefined;
  #isClosing = false;

  constructor(sidecar: Sidecar, connection: readonly string[], clock: Clock, logger: Logger) {
    this.#sidecar = sidecar;
    this.#connection = connection;
    this.#clock = clock;
    this.#logger = logger.child("cli/sidecars");
    this.#start();
  }

  async close(): Promise<void> {
    this.#isClosing = true;
    this.#timer?.cancel();
    const child = this.#child;
    if (child?.pid === undefined) return;
    const ended = new Promise((resolve) => child.once("exit", resolve));
    child.kill("SIGTERM");
    await ended;
  }

  /** A failure to start, as while the program is being replaced, is retried like an exit. */
  #start(): void {
    this.#startedMs = this.#clock.nowMs();
    try {
      this.#child = this.#fork();
    } catch (error) {
      this.#onExit((error as Error).message);
    }
  }

  #fork(): ChildProcess {
    const { name, flags } = this.#sidecar;
    // The IPC channel closes when this process exits for any reason, which stops the sidecar.
    // An empty --context keeps the sidecar from using the current context of the member's user.
    const child = fork(program, [...commandOf[name], "--context=", ...this.#connection, ...flags], {
      stdio: ["ignore", "inherit", "inherit", "ipc"],
      env: sidecarEnvironment(name),
    });
    child.unref();
    child.channel?.unref();
    child.once("exit", (status, signal) => this.#onExit(signal ?? status));
    child.on("error", (error) => {
      if (child.pid === undefined) this.#onExit(error.message);
      else this.#logger.log("error", `failed to signal the ${name} sidecar`, { error });
    });
    return child;
  }

  #onExit(status: number | string | null): void {
    this.#child = undefined;
    if (this.#isClosing) return;
    if (this.#clock.nowMs() - this.#startedMs > stableAfterMs) this.#restarts = 0;
    const delayMs = Math.round(backoffMs(restartBackoff, ++this.#restarts));
    const { name } = this.#sidecar;
    this.#logger.log("warn", `${name} sidecar exited; restarting`, { status, "after-ms": delayMs });
    this.#timer = this.#clock.setTimer(delayMs, () => this.#start());
  }
}
