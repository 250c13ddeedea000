// Resolves the flags for joining a cluster and for automatic membership changes.
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { userInfo } from "node:os";
import { isAbsolute, join, relative, resolve, sep } from "node:path";
import type { MemberConfig } from "../../config.ts";
import { isValidPeerUrl } from "../../core/replica/membership/peer-urls.ts";
import type { Environment } from "../client/flag-values.ts";
import { clusterOf } from "./initial-cluster.ts";
import type { Problem } from "./setting.ts";
import type { SettingsTable } from "./settings-table.ts";

type JoinSettings = Pick<
  MemberConfig,
  "join" | "rejoinFile" | "defaultRejoinFile" | "autoRemoveAfterMs" | "movedMembers"
>;

export function resolveJoin(
  table: SettingsTable,
  dataDir: string,
  environment: Environment,
  problems: Problem[],
): JoinSettings {
  const report = (name: string, found: string, expected: string, example: string): void => {
    problems.push({ label: table.label(name), found, expected, suggestion: table.assignment(name, example) });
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
    if (tokenFile !== "") token = readFileSync(tokenFile, "utf8").trim();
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
    ...(moved.length > 0 &&
      areMovesValid && { movedMembers: moved.map(({ name, peerUrls }) => ({ id: BigInt(`0x${name}`), peerUrls })) }),
    ...(urls.length > 0 && { join: { urls, token: token === "" ? undefined : token } }),
    ...(path !== "" && path !== "none" && { rejoinFile: resolve(path) }),
    ...(defaultRejoinFile !== undefined && { defaultRejoinFile }),
    ...(autoRemoveAfterMs > 0 && { autoRemoveAfterMs }),
  };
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
