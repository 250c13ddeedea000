// Parses etcd's YAML configuration file. Keys are the flag names, except that TLS, discovery and socket options are
// nested, and durations may be integers in nanoseconds. Unknown keys are only warnings, because etcd's sample file
// contains some.
import { CST, isMap, isScalar, isSeq, Lexer, type Node, Parser, parseDocument, type YAMLMap } from "yaml";
import { describeYamlExcess } from "../../../recipes/config/yaml-limits.ts";
import { readLimitedFile } from "../client/read-input.ts";
import { nearestName } from "../nearest-name.ts";
import { flagsByName } from "./flags-table.ts";
import type { Problem, Setting, Settings } from "./setting.ts";

/** Maps each of `keys` in the mapping at `path` to the flag `prefix + key`. */
const section = (path: string, prefix: string, keys: readonly string[]): [string, string][] =>
  keys.map((key) => [`${path}.${key}`, prefix + key]);

const certificateKeys = ["cert-file", "key-file", "client-cert-file", "client-key-file"];
const tlsKeys = [...certificateKeys, "client-cert-auth", "trusted-ca-file", "auto-tls", "skip-client-san-verification"];
const clientKeys = ["endpoints", "dial-timeout", "request-timeout", "keepalive-time", "keepalive-timeout"];
const secureKeys = ["cert", "key", "cacert", "insecure-transport", "insecure-skip-tls-verify"];

/** Maps the dotted paths of nested keys to flag names. */
const nested: ReadonlyMap<string, string> = new Map([
  ...section("client-transport-security", "", tlsKeys),
  ...section("client-transport-security", "client-cert-", ["allowed-cn", "allowed-hostname"]),
  ...section("peer-transport-security", "peer-", tlsKeys),
  ...section("peer-transport-security", "peer-cert-", ["allowed-cn", "allowed-hostname"]),
  ...section("socket-options", "socket-", ["reuse-port", "reuse-address"]),
  ["discovery-config.token", "discovery-token"],
  ...section("discovery-config.client", "discovery-", clientKeys),
  ...section("discovery-config.client.secure", "discovery-", secureKeys),
  ["discovery-config.client.auth.username", "discovery-user"],
  ["discovery-config.client.auth.password", "discovery-password"],
  ["experimental-snapshot-catch-up-entries", "experimental-snapshot-catchup-entries"],
]);
const mapNames = new Set(
  [...nested.keys()].flatMap((path) => path.split(".").map((_, at, all) => all.slice(0, at).join("."))),
);

/** Flags that the file cannot set. */
const notInFile = new Set([
  "config-file",
  "client-crl-file",
  "peer-crl-file",
  "raft-read-timeout",
  "raft-write-timeout",
]);

/** Many times the size of a file that sets and explains every flag. */
const maxFileBytes = 256 * 1024;

export function readConfigFile(path: string, label: string): Settings {
  let text: string;
  try {
    text = new TextDecoder("utf-8", { fatal: true }).decode(readLimitedFile(path, maxFileBytes));
  } catch (error) {
    const found = `${path}: ${(error as Error).message}`;
    const problem = { label, found, expected: "a readable YAML file", suggestion: `${label}=FILE` };
    return { settings: [], problems: [problem], warnings: [] };
  }
  return parseConfig(text, path);
}

export function parseConfig(text: string, path: string): Settings {
  const settings: Setting[] = [];
  const problems: Problem[] = [];
  const warnings: string[] = [];
  const excess = describeYamlExcess({ CST, Lexer, Parser }, text);
  if (excess !== undefined) {
    problems.push({ label: path, found: excess, expected: "YAML within the limits", suggestion: "name: default" });
    return { settings, problems, warnings };
  }
  const document = parseDocument(text);
  for (const { message } of document.errors) {
    problems.push({ label: path, found: message.split("\n")[0] ?? "", expected: "YAML", suggestion: "name: default" });
  }
  const root = document.contents;
  if (problems.length > 0 || root === null) return { settings, problems, warnings };
  if (!isMap(root)) {
    problems.push({
      label: path,
      found: "a scalar or a sequence",
      expected: "a YAML mapping",
      suggestion: "name: default",
    });
    return { settings, problems, warnings };
  }
  const visit = (map: YAMLMap, above: string): void => {
    for (const pair of map.items) {
      const key = String(isScalar(pair.key) ? pair.key.value : pair.key);
      const at = above + key;
      const label = `${at} in ${path}`;
      const value = pair.value as Node | null;
      if (value === null || (isScalar(value) && (value.value === null || value.value === ""))) continue;
      if (mapNames.has(at) && isMap(value)) {
        visit(value, `${at}.`);
        continue;
      }
      const flag = flagsByName.get(nested.get(at) ?? (above === "" ? key : ""));
      if (flag === undefined || flag.isCommandLineOnly || notInFile.has(flag.name)) {
        const near = notInFile.has(at) ? undefined : nearestName(key, namesBelow(above));
        warnings.push(
          `ignoring unknown configuration key ${label}${near === undefined ? "" : `; did you mean ${near}?`}`,
        );
        continue;
      }
      const found = textOf(value, flag.type === "duration");
      if (found !== undefined) settings.push({ flag, text: found, source: "file", label, fileKey: key });
      else
        problems.push({
          label,
          found: "a nested structure",
          expected: "a scalar or a list of scalars",
          suggestion: `${key}: ...`,
        });
    }
  };
  visit(root, "");
  return { settings, problems, warnings };
}

/** Returns a value's source text in command-line form, so that YAML does not convert `1e3` or `007` to a number. */
function textOf(value: Node, isDuration: boolean): string | undefined {
  if (isSeq(value)) {
    const parts = value.items.map((item) => (isScalar(item) ? (item.source ?? String(item.value)) : undefined));
    return parts.includes(undefined) ? undefined : parts.join(",");
  }
  if (!isScalar(value)) return undefined;
  const text = value.source ?? String(value.value);
  return isDuration && typeof value.value === "number" ? `${text}ns` : text;
}

/** Returns the valid keys under `above`, a path with a trailing dot or the empty string for the top level. */
function namesBelow(above: string): readonly string[] {
  if (above === "") return [...flagsByName.keys()].filter((name) => !notInFile.has(name));
  return [...nested.keys()].filter((path) => path.startsWith(above)).map((path) => path.slice(above.length));
}
