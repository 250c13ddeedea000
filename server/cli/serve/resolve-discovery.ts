// Resolves the flags for discovering peers at bootstrap.
import type { Discovery } from "../discovery/settings.ts";
import type { Problem } from "./setting.ts";
import { type SettingsTable, typedAs } from "./settings-table.ts";

/** Returns undefined if no discovery method is configured. */
export function resolveDiscovery(table: SettingsTable, problems: Problem[]): Discovery | undefined {
  const endpoints = table.list("discovery-endpoints");
  const [domain, token] = [table.string("discovery-srv"), table.string("discovery-token")];
  const ways = [
    ...(table.string("initial-cluster") === "" || table.setting("initial-cluster") === undefined
      ? []
      : ["initial-cluster"]),
    ...(endpoints.length === 0 ? [] : ["discovery-endpoints"]),
    ...(domain === "" ? [] : ["discovery-srv"]),
  ];
  if (ways.length > 1) {
    const label = ways.map(table.label).join(" and ");
    const expected = "only one of --initial-cluster, --discovery-endpoints and --discovery-srv";
    problems.push({ label, found: "conflicting bootstrap flags", expected, type: "removing all but one of them" });
  }
  if ((endpoints.length === 0) !== (token === "")) {
    const missing = token === "" ? "discovery-token" : "discovery-endpoints";
    const present = token === "" ? "discovery-endpoints" : "discovery-token";
    const type = typedAs(`--${missing}`, token === "" ? "$(uuidgen)" : "http://127.0.0.1:2379");
    const found = `not set, but ${table.label(present)} is set`;
    problems.push({ label: `--${missing}`, found, expected: "both --discovery-endpoints and --discovery-token", type });
  }
  if (domain !== "") return { kind: "srv", domain, suffix: table.string("discovery-srv-name") };
  if (endpoints.length === 0) return undefined;
  const [certFile, keyFile, caFile] = ["discovery-cert", "discovery-key", "discovery-cacert"].map(table.string);
  if ((certFile === "") !== (keyFile === "")) {
    const missing = certFile === "" ? "--discovery-cert" : "--discovery-key";
    const expected = "both a certificate and a key";
    problems.push({ label: missing, found: "not set", expected, type: `${missing}=FILE` });
  }
  // As in etcdctl, the password is given either as `user:password` or in its own flag.
  const [user = "", ...rest] = table.string("discovery-user").split(":");
  return {
    kind: "registry",
    token,
    endpoints,
    connectTimeoutMs: table.durationMs("discovery-dial-timeout"),
    requestTimeoutMs: table.durationMs("discovery-request-timeout"),
    keepaliveMs: table.durationMs("discovery-keepalive-time"),
    keepaliveTimeoutMs: table.durationMs("discovery-keepalive-timeout"),
    usesTls: !table.boolean("discovery-insecure-transport"),
    skipsVerification: table.boolean("discovery-insecure-skip-tls-verify"),
    certFile: certFile ?? "",
    keyFile: keyFile ?? "",
    caFile: caFile ?? "",
    user,
    password: table.string("discovery-password") === "" ? rest.join(":") : table.string("discovery-password"),
  };
}
