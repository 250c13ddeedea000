// Warns about TLS settings that are valid but ineffective. They are not errors, because etcd accepts them.
import type { TlsSide } from "./resolve-tls.ts";
import type { Setting } from "./setting.ts";
import type { SettingsTable } from "./settings-table.ts";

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
}

const sides: { readonly [S in TlsSide]: SideFlags } = {
  client: {
    listen: ["listen-client-urls", "listen-client-http-urls"],
    advertise: "advertise-client-urls",
    certFile: "cert-file",
    autoTls: "auto-tls",
    require: ["client-cert-auth", "trusted-ca-file"],
    restrict: ["client-crl-file", "client-cert-allowed-hostname"],
  },
  peer: {
    listen: ["listen-peer-urls"],
    advertise: "initial-advertise-peer-urls",
    certFile: "peer-cert-file",
    autoTls: "peer-auto-tls",
    require: ["peer-client-cert-auth", "peer-trusted-ca-file"],
    restrict: ["peer-crl-file", "peer-cert-allowed-cn", "peer-cert-allowed-hostname"],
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
  const listen = side === "client" ? [...flags.listen, "listen-metrics-urls"] : flags.listen;
  if (!listen.some((name) => table.list(name).some(isTlsUrl))) {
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
