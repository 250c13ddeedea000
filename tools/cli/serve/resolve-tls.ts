// Resolves the TLS flags of the client or peer listeners. The files are validated later, when they are loaded.

import type { AutoTls } from "../../../server/config.ts";
import {
  checkProtocolOptions,
  type ProtocolOptions,
  type TlsConfig,
} from "../../../server/transport/tls/tls-context.ts";
import type { Problem, Setting } from "./setting.ts";
import type { SettingsTable } from "./settings-table.ts";

export type TlsSide = "client" | "peer";

/** Returns undefined if this side has neither a certificate nor auto-TLS, and therefore uses plaintext. */
export function resolveTls(table: SettingsTable, side: TlsSide, problems: Problem[]): TlsConfig | AutoTls | undefined {
  const prefix = side === "peer" ? "peer-" : "";
  const flag = (name: string): string => `${prefix}${name}`;
  const certFile = table.string(flag("cert-file"));
  const keyFile = table.string(flag("key-file"));
  checkUrls(table, side, certFile !== "" || table.boolean(flag("auto-tls")), problems);
  checkDemands(table, side, problems);
  const versions = versionsOf(table);
  if (certFile === "" && keyFile === "") {
    if (!table.boolean(flag("auto-tls"))) return undefined;
    const validYears = Math.max(1, table.integer("self-signed-cert-validity"));
    // Unlike etcd, which accepts every client under auto-TLS, enforce `--client-cert-auth` and the related flags. Peers
    // cannot be verified, because their self-signed certificates have no common CA.
    const trust = side === "client" ? trustOf(table, side) : {};
    return { validYears, ...versions, ...trust };
  }
  if (certFile === "" || keyFile === "") {
    const missing = flag(certFile === "" ? "cert-file" : "key-file");
    const present = flag(certFile === "" ? "key-file" : "cert-file");
    problems.push({
      label: `--${missing}`,
      found: `not set, but --${present} is set`,
      expected: "both a certificate and a key",
      suggestion: `--${missing}=FILE`,
    });
  }
  return { certFile, keyFile, ...versions, ...trustOf(table, side), ...callerOf(table, side) };
}

/** Reports https and unixs listen URLs that have no certificate. */
function checkUrls(table: SettingsTable, side: TlsSide, hasTls: boolean, problems: Problem[]): void {
  const names =
    side === "peer" ? ["listen-peer-urls"] : ["listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"];
  for (const name of names) {
    for (const url of table.list(name)) {
      if (!/^(https|unixs):/.test(url) || hasTls) continue;
      const prefix = side === "peer" ? "peer-" : "";
      problems.push({
        label: table.label(name),
        found: url,
        expected:
          name === "listen-metrics-urls"
            ? "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url"
            : "a TLS certificate and key for this URL",
        suggestion: `--${prefix}cert-file=FILE --${prefix}key-file=FILE, or --${prefix}auto-tls`,
      });
    }
  }
}

/** Reports unusable TLS versions and cipher suites, which both sides share, before `init` creates any file. */
export function checkTlsProtocol(table: SettingsTable, problems: Problem[]): void {
  try {
    checkProtocolOptions(versionsOf(table));
  } catch (error) {
    problems.push({
      label: enabled(table, ["tls-min-version", "tls-max-version", "cipher-suites"]).join(", "),
      found: (error as Error).message,
      expected: "a range of TLS versions, and Go's names of cipher suites for TLS 1.2",
      suggestion: "--tls-min-version=TLS1.2 --cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256",
    });
  }
}

function versionsOf(table: SettingsTable): ProtocolOptions {
  const maxVersion = table.string("tls-max-version");
  const cipherSuites = table.list("cipher-suites");
  return {
    minVersion: table.string("tls-min-version"),
    ...(maxVersion === "" ? {} : { maxVersion }),
    ...(cipherSuites.length === 0 ? {} : { cipherSuites }),
  };
}

function trustOf(
  table: SettingsTable,
  side: TlsSide,
): Pick<TlsConfig, "trustedCaFile" | "clientCertAuth" | "crlFile" | "allowedCommonNames" | "allowedHostnames"> {
  const isPeer = side === "peer";
  const trustedCaFile = table.string(isPeer ? "peer-trusted-ca-file" : "trusted-ca-file");
  const crlFile = table.string(isPeer ? "peer-crl-file" : "client-crl-file");
  const allowedCommonNames = table.list(isPeer ? "peer-cert-allowed-cn" : "client-cert-allowed-cn");
  const allowedHostnames = table.list(isPeer ? "peer-cert-allowed-hostname" : "client-cert-allowed-hostname");
  return {
    clientCertAuth: table.boolean(isPeer ? "peer-client-cert-auth" : "client-cert-auth"),
    ...(trustedCaFile === "" ? {} : { trustedCaFile }),
    ...(crlFile === "" ? {} : { crlFile }),
    ...(allowedCommonNames.length === 0 ? {} : { allowedCommonNames }),
    ...(allowedHostnames.length === 0 ? {} : { allowedHostnames }),
  };
}

/** Returns the separate client certificate for outgoing peer connections, if one is configured. */
function callerOf(table: SettingsTable, side: TlsSide): Pick<TlsConfig, "clientCertFile" | "clientKeyFile"> {
  if (side !== "peer") return {};
  const clientCertFile = table.string("peer-client-cert-file");
  const clientKeyFile = table.string("peer-client-key-file");
  return clientCertFile === "" || clientKeyFile === "" ? {} : { clientCertFile, clientKeyFile };
}

// TLS settings that are valid but ineffective. etcd accepts them all, so they are warnings, unless the operator has
// demanded certificates and no listener would ask for one.

/** The TLS-related flag names of one side (client or peer). */
interface SideFlags {
  readonly listen: readonly string[];
  readonly advertise: string;
  readonly certFile: string;
  readonly autoTls: string;
  /** Either of these makes a TLS listener require client certificates. */
  readonly require: readonly string[];
  /** These restrict which certificates are accepted. */
  readonly restrict: readonly string[];
  /** These have no purpose but to keep callers out, unlike a CA file or a CRL, which may be shared with other programs. */
  readonly demand: readonly string[];
}

const sides: { readonly [S in TlsSide]: SideFlags } = {
  client: {
    listen: ["listen-client-urls", "listen-client-http-urls"],
    advertise: "advertise-client-urls",
    certFile: "cert-file",
    autoTls: "auto-tls",
    require: ["client-cert-auth", "trusted-ca-file"],
    restrict: ["client-crl-file", "client-cert-allowed-cn", "client-cert-allowed-hostname"],
    demand: ["client-cert-auth", "client-cert-allowed-cn", "client-cert-allowed-hostname"],
  },
  peer: {
    listen: ["listen-peer-urls"],
    advertise: "initial-advertise-peer-urls",
    certFile: "peer-cert-file",
    autoTls: "peer-auto-tls",
    require: ["peer-client-cert-auth", "peer-trusted-ca-file"],
    restrict: ["peer-crl-file", "peer-cert-allowed-cn", "peer-cert-allowed-hostname"],
    demand: ["peer-client-cert-auth", "peer-cert-allowed-cn", "peer-cert-allowed-hostname"],
  },
};

const isTlsUrl = (url: string): boolean => /^(https|unixs):/.test(url);

/** Returns the labels of the flags in `names` that are set to something other than "" or false. */
function enabled(table: SettingsTable, names: readonly string[]): readonly string[] {
  return names.flatMap((name) => {
    const setting = table.setting(name);
    const isOn = setting?.flag.type === "boolean" ? table.boolean(name) : table.string(name) !== "";
    return setting !== undefined && isOn ? [setting.label] : [];
  });
}

/**
 * Returns the image's default plaintext URLs for each side that has TLS settings. They must be dropped: the image
 * listens on all interfaces, so they would expose a member that is meant to use TLS.
 */
export function plaintextImageDefaults(table: SettingsTable): readonly Setting[] {
  return Object.values(sides).flatMap(({ listen, advertise, certFile, autoTls, require, restrict }) => {
    if (enabled(table, [certFile, autoTls, ...require, ...restrict]).length === 0) return [];
    return [...listen, advertise].flatMap((name) => {
      const setting = table.setting(name);
      return setting?.source === "image default" && !table.list(name).every(isTlsUrl) ? [setting] : [];
    });
  });
}

function hasTlsListener(table: SettingsTable, side: TlsSide): boolean {
  const names = [...sides[side].listen, ...(side === "client" ? ["listen-metrics-urls"] : [])];
  return names.some((name) => table.list(name).some(isTlsUrl));
}

/** Reports a demand for certificates that no listener would enforce. */
function checkDemands(table: SettingsTable, side: TlsSide, problems: Problem[]): void {
  const flags = sides[side];
  const label = enabled(table, flags.demand).join(", ");
  if (label === "") return;
  const report = (cause: string, remedy: string): void => {
    const expected = `a listener that verifies ${side} certificates`;
    problems.push({
      label,
      found: `not enforced, because ${cause}`,
      expected,
      suggestion: `${remedy}, or removing ${label}`,
    });
  };
  if (!hasTlsListener(table, side)) report(`no ${side} listener uses TLS`, `https:// in --${flags.listen[0]}`);
  else if (side === "peer" && table.string(flags.certFile) === "" && table.boolean(flags.autoTls))
    report("--peer-auto-tls does not verify peers", "--peer-cert-file=FILE --peer-key-file=FILE");
  else if (enabled(table, flags.require).length === 0)
    report("certificates are not required", `--${flags.require[1]}=FILE`);
}

/** Returns one warning for each group of TLS settings that is ineffective on some or all listeners. */
export function tlsWarnings(table: SettingsTable): readonly string[] {
  return [...warningsOf(table, "client"), ...warningsOf(table, "peer")];
}

function warningsOf(table: SettingsTable, side: TlsSide): readonly string[] {
  const flags = sides[side];
  const warnings: string[] = [];
  const warn = (labels: readonly string[], text: string): void => {
    if (labels.length > 0) warnings.push(`${labels.join(", ")}: ${text}`);
  };
  const certificate = enabled(table, [flags.certFile]);
  const autoTls = enabled(table, [flags.autoTls]);
  const required = enabled(table, flags.require);
  const restricted = enabled(table, flags.restrict);
  const plaintext = flags.listen.flatMap((name) => table.list(name)).filter((url) => !isTlsUrl(url));
  if (!hasTlsListener(table, side)) {
    warn(
      [...certificate, ...autoTls, ...required, ...restricted],
      `unused, because no ${side} listener uses TLS; serving plaintext on ${plaintext.join(", ")}. ` +
        `Use https:// in --${flags.listen[0]}`,
    );
  } else if (side === "peer" && certificate.length === 0) {
    warn([...required, ...restricted], "ignored, because --peer-auto-tls does not verify peers. Use --peer-cert-file");
  } else if (required.length === 0) {
    warn(restricted, `not enforced, because client certificates are not required. Set --${flags.require[1]}`);
  } else if (plaintext.length > 0) {
    warn(
      required,
      `not enforced on ${plaintext.join(", ")}, which accepts plaintext connections without a certificate`,
    );
  }
  if (certificate.length > 0) warn(autoTls, `ignored, because ${certificate[0]} is set`);
  if (side === "peer") {
    const outbound = enabled(table, ["peer-client-cert-file", "peer-client-key-file"]);
    if (outbound.length === 1 || certificate.length === 0) {
      warn(
        outbound,
        "unused, because --peer-client-cert-file, --peer-client-key-file and --peer-cert-file must all be set",
      );
    }
  }
  return warnings;
}
