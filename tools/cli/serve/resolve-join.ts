// Resolves the flags for joining a cluster and for automatic membership changes.

import { createHash } from "node:crypto";
import { userInfo } from "node:os";
import { isAbsolute, join, relative, resolve, sep } from "node:path";
import { BackupLocationError, parseLocation } from "../../../server/backup/location.ts";
import type { MemberConfig } from "../../../server/config.ts";
import { isValidPeerUrl } from "../../../server/core/replica/membership/peer-urls.ts";
import { ordinalOf } from "../../../server/core/replica/membership/scale-down.ts";
import type { Environment } from "../client/flag-values.ts";
import { readTextFile } from "../client/read-input.ts";
import { clusterOf } from "./initial-cluster.ts";
import type { Problem } from "./setting.ts";
import type { SettingsTable } from "./settings-table.ts";

type JoinSettings = Pick<
  MemberConfig,
  "join" | "rejoinFile" | "defaultRejoinFile" | "autoRemoveAfterMs" | "movedMembers" | "initialSnapshot" | "statefulSet"
>;

export function resolveJoin(
  table: SettingsTable,
  dataDir: string,
  environment: Environment,
  problems: Problem[],
): JoinSettings {
  const report = (name: string, found: string, expected: string, example: string): void => {
    problems.push(table.problem(name, expected, example, found));
  };
  const urls = table.list("join");
  for (const url of urls.filter((each) => !isValidPeerUrl(each)))
    report("join", url, "the peer URL of a running member", "http://10.0.0.1:2380");
  for (const name of ["discovery-srv", "discovery-endpoints"]) {
    if (urls.length === 0 || table.string(name) === "") continue;
    const label = `${table.label("join")} and ${table.label(name)}`;
    problems.push({
      label,
      found: "conflicting bootstrap flags",
      expected: "only one",
      suggestion: "removing one of them",
    });
  }

  let token = table.string("token");
  const tokenFile = table.string("token-file");
  if (token !== "" && tokenFile !== "") report("token-file", "both a token and a token file", "only one", "FILE");
  try {
    if (tokenFile !== "") token = readTextFile(tokenFile).trim();
  } catch (error) {
    report("token-file", (error as Error).message, "a readable file", "/etc/quorate/token");
  }

  const path = table.string("rejoin-file");
  if (path !== "" && path !== "none" && isInside(dataDir, path))
    report("rejoin-file", path, "a path outside the data directory", "/etc/quorate/rejoin.json");
  const defaultRejoinFile = path === "" ? defaultRejoinFileOf(dataDir, environment) : undefined;

  const autoRemoveAfterMs = table.durationMs("auto-remove-members-after");
  const minMs = 5 * table.integer("election-timeout");
  if (autoRemoveAfterMs !== 0 && autoRemoveAfterMs < minMs) {
    const name = "auto-remove-members-after";
    report(name, `"${table.string(name)}"`, `0, or at least ${minMs}ms (five times --election-timeout)`, "10m");
  }

  const moved = clusterOf(table.list("moved-members"));
  const areMovesValid = moved.every(
    ({ name, peerUrls }) => /^[\da-f]{1,16}$/.test(name) && peerUrls.every(isValidPeerUrl),
  );
  if (!areMovesValid) {
    const found = table.list("moved-members").join();
    report("moved-members", found, "pairs of a member ID and a peer URL", "8e9e05c52164694d=http://10.0.0.1:2380");
  }
  return {
    ...resolveInitialSnapshot(table, problems),
    ...resolveStatefulSet(table, environment, problems),
    ...(moved.length > 0 &&
      areMovesValid && { movedMembers: moved.map(({ name, peerUrls }) => ({ id: BigInt(`0x${name}`), peerUrls })) }),
    ...(urls.length > 0 && { join: { urls, token: token === "" ? undefined : token } }),
    ...(path !== "" && path !== "none" && { rejoinFile: resolve(path) }),
    ...(defaultRejoinFile !== undefined && { defaultRejoinFile }),
    ...(autoRemoveAfterMs > 0 && { autoRemoveAfterMs }),
  };
}

function resolveInitialSnapshot(table: SettingsTable, problems: Problem[]): JoinSettings {
  const initialSnapshot = table.string("initial-snapshot");
  if (initialSnapshot === "") return {};
  const label = table.label("initial-snapshot");
  // Otherwise removing the flag before the restore has succeeded would create an empty cluster.
  if (table.string("initial-cluster-state") !== "existing") {
    const suggestion = table.assignment("initial-cluster-state", "existing");
    problems.push({ label, found: "set for a new cluster", expected: "--initial-cluster-state=existing", suggestion });
  }
  if (table.list("join").length > 0 !== clusterOf(table.list("initial-cluster")).length > 1) {
    const expected = "all members in both --initial-cluster and --join, or a single member without --join";
    problems.push({ label, found: "set without the other members", expected, suggestion: "setting both flags" });
  }
  try {
    parseLocation(initialSnapshot);
  } catch (error) {
    if (!(error instanceof BackupLocationError)) throw error;
    // The value is not repeated, because it may contain credentials.
    problems.push(table.problem("initial-snapshot", "a path or an s3:// URL", "s3://bucket/prefix", error.message));
  }
  return { initialSnapshot };
}

/** Omits the default, which rises to the longest TTL of a lock in the data. */
export function resolveMaxSessionTtl(table: SettingsTable, problems: Problem[]): Pick<MemberConfig, "maxSessionTtlMs"> {
  const name = "max-session-ttl";
  if (table.setting(name) === undefined) return {};
  const maxSessionTtlMs = table.durationMs(name);
  if (maxSessionTtlMs < 0) problems.push(table.problem(name, "0 or more", "60s"));
  return { maxSessionTtlMs };
}

function resolveStatefulSet(table: SettingsTable, environment: Environment, problems: Problem[]): JoinSettings {
  const statefulSet = table.string("kubernetes-statefulset");
  if (statefulSet === "") return {};
  const [label, suggestion] = [table.label("kubernetes-statefulset"), "removing it"];
  if (!environment["KUBERNETES_SERVICE_HOST"])
    problems.push({ label, found: "set outside Kubernetes", expected: "KUBERNETES_SERVICE_HOST", suggestion });
  if (ordinalOf(statefulSet, table.list("initial-advertise-peer-urls")) === undefined) {
    const expected = "the StatefulSet whose pod's host name is in the advertised peer URL";
    problems.push({ label, found: `"${statefulSet}"`, expected, suggestion });
  }
  if (table.boolean("force-new-cluster")) {
    problems.push({
      label: table.label("force-new-cluster"),
      found: "set for every pod of a StatefulSet",
      expected: "a file that forces one member once",
      suggestion: "creating the file member/force-new-cluster in its data directory",
    });
  }
  return { statefulSet };
}

/** In the user's state directory (XDG Base Directory Specification), named after the data directory's path. */
function defaultRejoinFileOf(dataDir: string, environment: Environment): string {
  const base = environment["XDG_STATE_HOME"] || join(environment["HOME"] || accountHome(), ".local", "state");
  const hash = createHash("sha256").update(resolve(dataDir)).digest("hex").slice(0, 16);
  const path = resolve(base, "quorate", `rejoin-${hash}.json`);
  // The rejoin file must survive a wipe of the data directory, which is often a service account's home.
  return isInside(dataDir, path) ? `${resolve(dataDir)}.rejoin.json` : path;
}

export function isInside(dir: string, path: string): boolean {
  const route = relative(dir, path);
  return route.split(sep)[0] !== ".." && !isAbsolute(route);
}

function accountHome(): string {
  try {
    return userInfo().homedir;
  } catch {
    // A container may run under a user ID that has no account.
    return "/";
  }
}
