// Flags shared by all client commands, and their environment variables.
import { defaultServicePrefix } from "../../../sdk/internal/service-prefix.ts";
import { type Flag, flag } from "../flag.ts";

export const namespaceFlag = flag.string(
  "namespace",
  'Prefix of all keys, ending with a slash, such as staging/; "" for none',
);
export const allowUnterminatedFlag = flag.boolean(
  "allow-unterminated-namespace",
  "Accept a namespace without a final slash, to reach existing keys; prod then includes the keys of production/",
);
export const servicePrefixFlag = flag.string(
  "service-prefix",
  "Key prefix of the service registry, ending with a slash, or none",
  defaultServicePrefix,
);

export const globalFlags: readonly Flag[] = [
  flag.list("endpoints", "Comma-separated client URLs of the cluster", "127.0.0.1:2379"),
  flag.string("context", 'Name of a context, or the path of its file; "" for none. Defaults to the current context'),
  namespaceFlag,
  allowUnterminatedFlag,
  servicePrefixFlag,
  flag.string("write-out", "Output format: simple, json, table, fields or protobuf", "simple", { short: "w" }),
  flag.boolean("hex", "Print keys and values in hexadecimal"),
  flag.duration("dial-timeout", "Timeout for establishing a connection", "2s"),
  flag.duration("command-timeout", "Timeout for short-running commands, excluding the dial timeout", "5s"),
  flag.duration("keepalive-time", "Idle time after which the client sends a keepalive probe", "2s"),
  flag.duration("keepalive-timeout", "Timeout for the response to a keepalive probe", "6s"),
  flag.string("user", "Username or username:password; prompts for the password if it is omitted"),
  flag.string("password", "Password for --user"),
  flag.string("auth-jwt-token", "JWT to authenticate with, instead of --user"),
  flag.string("cacert", "CA bundle for verifying server certificates"),
  flag.string("cert", "Client certificate file"),
  flag.string("key", "Private key file for --cert"),
  flag.string(
    "pki-dir",
    "A member's PKI directory, for endpoints and root credentials; defaults to ~/.config/quorate/pki",
  ),
  flag.boolean("insecure-transport", "Use plaintext for endpoints that have no URL scheme", "true"),
  flag.boolean("insecure-skip-tls-verify", "Skip server certificate verification (for testing only)"),
  flag.string("discovery-srv", "Domain to query for SRV records of the cluster's endpoints", "", { short: "d" }),
  flag.string("discovery-srv-name", "Suffix of the SRV service name"),
  flag.boolean("insecure-discovery", "Also accept SRV records of plaintext endpoints", "true"),
  flag.integer("max-request-bytes", "Ignored (etcdctl compatibility); the server enforces the limit"),
  flag.size("max-recv-bytes", "Maximum response size in bytes; 0 for 256 MiB"),
  flag.boolean("debug", "Write client debug logs to stderr"),
  flag.boolean("help", "Show help for a command", "false", { short: "h" }),
];

/** Returns a flag's environment variables in order of precedence, such as QUORATECTL_USER and ETCDCTL_USER. */
export const variablesOf = (flag: string): readonly string[] => {
  const name = flag.toUpperCase().replaceAll("-", "_");
  // etcdctl ignores these, so an ETCDCTL_ variable would make the two programs act on different keys.
  if (["context", "namespace", allowUnterminatedFlag.name, "service-prefix"].includes(flag))
    return [`QUORATECTL_${name}`];
  return [`QUORATECTL_${name}`, `ETCDCTL_${name}`];
};
