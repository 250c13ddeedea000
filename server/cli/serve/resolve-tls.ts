// Resolves the TLS flags of the client or peer listeners. The files are validated later, when they are loaded.
import type { AutoTls, TlsConfig } from "../../config.ts";
import type { Problem } from "./setting.ts";
import type { SettingsTable } from "./settings-table.ts";

export type TlsSide = "client" | "peer";

/** Returns undefined if this side has neither a certificate nor auto-TLS, and therefore uses plaintext. */
export function resolveTls(table: SettingsTable, side: TlsSide, problems: Problem[]): TlsConfig | AutoTls | undefined {
  const prefix = side === "peer" ? "peer-" : "";
  const flag = (name: string): string => `${prefix}${name}`;
  const certFile = table.string(flag("cert-file"));
  const keyFile = table.string(flag("key-file"));
  checkUrls(table, side, certFile !== "" || table.boolean(flag("auto-tls")), problems);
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
      type: `--${missing}=FILE`,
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
        type: `--${prefix}cert-file=FILE --${prefix}key-file=FILE, or --${prefix}auto-tls`,
      });
    }
  }
}

function versionsOf(table: SettingsTable): Pick<TlsConfig, "minVersion" | "maxVersion" | "cipherSuites"> {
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
  const allowedCommonNames = isPeer ? table.list("peer-cert-allowed-cn") : [];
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
