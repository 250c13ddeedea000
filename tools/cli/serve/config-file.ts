// Parses etcd's YAML configuration file. Keys are the flag names, except that TLS, discovery and socket options are
// nested. Unknown keys are only warnings, because etcd's sample file contains some.
//
// etcd reads the file as YAML 1.1, converts it to JSON, and matches the keys regardless of case. Whatever that accepts
// means the same here.
import {
  type Document,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  lineAt,
  parseYaml,
  type Scalar,
  type YAMLMap,
} from "../../../recipes/for-tools.ts";
import { readTextFile } from "../client/read-input.ts";
import type { Flag } from "../flag.ts";
import { nearestName } from "../nearest-name.ts";
import { parseInteger } from "./flag-value.ts";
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

/** The durations that etcd reads as a number of nanoseconds. For any other, a number without a unit is a mistake. */
const nanosecondKeys =
  /^(experimental-)?(backend-batch-interval|compaction-sleep-interval|(compact-hash|corrupt|downgrade)-check-time|grpc-keepalive-.*|warning-.*-duration|watch-progress-notify-interval)$|^discovery-config\./;

/** Many times the size of a file that sets and explains every flag. */
const maxFileBytes = 256 * 1024;

export function readConfigFile(path: string, label: string): Settings {
  let text: string;
  try {
    text = readTextFile(path, maxFileBytes);
  } catch (error) {
    const found = (error as Error).message;
    const problem = { label, found, expected: "a readable YAML file", suggestion: `${label}=FILE` };
    return { settings: [], problems: [problem], warnings: [] };
  }
  return parseConfig(text, path);
}

export function parseConfig(text: string, path: string): Settings {
  const settings: Setting[] = [];
  const problems: Problem[] = [];
  const warnings: string[] = [];
  const refuse = (found: string, expected: string): Settings => ({
    settings: [],
    problems: [{ label: path, found, expected, suggestion: "name: default" }],
    warnings,
  });
  // Only YAML 1.1 ends a line at these, so a comment here could hide a setting that etcd reads.
  const unusualBreak = text.search(/[\u0085\u2028\u2029]/);
  if (unusualBreak >= 0) return refuse(`line ${lineAt(text, unusualBreak)}: a Unicode line separator`, "LF or CRLF");
  const parsed = parseYaml(text, {
    tolerated: ["DUPLICATE_KEY", "MULTIPLE_DOCS", "TAG_RESOLVE_FAILED", "NON_STRING_KEY"],
  });
  if ("problem" in parsed) return refuse(parsed.problem, parsed.isExcess ? "YAML within the limits" : "YAML");
  const { document } = parsed;
  if (document.errors.some(({ code }) => code === "MULTIPLE_DOCS"))
    warnings.push(`ignoring all but the first document in ${path}`);
  if (isUnset(document.contents)) return { settings, problems, warnings };
  if (!isMap(document.contents)) return refuse("a scalar or a sequence", "a YAML mapping");
  const resolve = resolverOf(document);
  const visit = (map: YAMLMap, above: string): void => {
    for (const [key, value] of foldCase(entriesOf(map, resolve))) {
      const at = above + key;
      const label = `${at} in ${path}`;
      if (key === mergeKey)
        problems.push({ label, found: "another value", expected: "mappings", suggestion: "<<: *name" });
      if (key === mergeKey || isUnset(value)) continue;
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
      const items = isSeq(value) ? value.items.map(resolve) : [value];
      if (items.every(isScalar)) {
        const found = items.map((item) => textOf(item, flag, nanosecondKeys.test(at))).join();
        settings.push({ flag, text: found, source: "file", label, fileKey: key });
      } else {
        const expected = "a scalar or a list of scalars";
        problems.push({ label, found: "a nested structure", expected, suggestion: `${key}: ...` });
      }
    }
  };
  visit(document.contents, "");
  return { settings, problems, warnings };
}

const isUnset = (node: unknown): boolean => node === null || (isScalar(node) && (node.value ?? "") === "");

type Resolve = (node: unknown) => unknown;

/** Returns a function that replaces an alias by its anchor's node. Each lookup walks the document, so it is kept. */
function resolverOf(document: Document): Resolve {
  const targets = new Map<unknown, unknown>();
  return (node) => {
    if (!isAlias(node)) return node;
    if (!targets.has(node)) targets.set(node, node.resolve(document));
    return targets.get(node);
  };
}

const mergeKey = "<<";

/** As in etcd, a later entry replaces an earlier one, even if it comes from a merge. In one merge, the first mapping wins. */
function entriesOf(map: YAMLMap, resolve: Resolve): ReadonlyMap<string, unknown> {
  const entries = new Map<string, unknown>();
  for (const pair of map.items) {
    const [keyNode, value] = [resolve(pair.key), resolve(pair.value)];
    const key = String(isScalar(keyNode) ? keyNode.source : keyNode);
    const merged = isSeq(value) ? value.items.map(resolve) : [value];
    if (key !== mergeKey || !merged.every(isMap)) entries.set(key, value);
    else for (const other of merged.toReversed()) for (const entry of entriesOf(other, resolve)) entries.set(...entry);
  }
  return entries;
}

/** Converts the keys to lower case. Of two that then collide, etcd takes the one that was in lower case. */
const foldCase = (entries: ReadonlyMap<string, unknown>): readonly (readonly [string, unknown])[] =>
  [...entries]
    .filter(([key]) => key === key.toLowerCase() || !entries.has(key.toLowerCase()))
    .map(([key, value]) => [key.toLowerCase(), value]);

/** Returns a value in command-line form. A string keeps its text, even if YAML would read `1e3` or `007` as a number. */
function textOf(scalar: Scalar, { type }: Flag, isNanoseconds: boolean): string {
  const text = scalar.source ?? String(scalar.value);
  if (type === "boolean" && /^(y|yes|on)$/i.test(text)) return "true";
  if (type === "boolean" && /^(n|no|off)$/i.test(text)) return "false";
  if (type !== "integer" && type !== "size" && !(type === "duration" && isNanoseconds)) return text;
  // A float, such as `8e9`, counts if it is whole.
  const count = parseInteger(text) ?? (Number.isSafeInteger(scalar.value) ? scalar.value : undefined);
  if (count === undefined) return text;
  return type === "duration" ? `${count}ns` : String(count);
}

/** Returns the valid keys under `above`, a path with a trailing dot or the empty string for the top level. */
function namesBelow(above: string): readonly string[] {
  if (above === "") return [...flagsByName.keys()].filter((name) => !notInFile.has(name));
  return [...nested.keys()].filter((path) => path.startsWith(above)).map((path) => path.slice(above.length));
}
