// Lets client commands on a member's machine work without flags: the member's PKI directory supplies the endpoints, the CA
// and the root user's certificate. A member links its directory from the user's configuration directory.
import { existsSync, mkdirSync, readFileSync, realpathSync, rmSync, symlinkSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { configDirOf } from "../../../sdk/context.ts";
import { caFileOf, endpointsFileOf, leafFileOf } from "../../../server/pki/pki-paths.ts";
import type { Environment, FlagValues } from "../client/flag-values.ts";

/** These commands serve other clients, so they must not act as root by default. */
const servingCommands = ["console", "registry serve"];
/** These commands act on every endpoint, or accept only one, so they get only the local member. */
const localCommands = ["defrag", "snapshot save"];

function linkOf(environment: Environment): string | undefined {
  const configDir = configDirOf(environment);
  return configDir === undefined ? undefined : join(configDir, "pki");
}

/** Created by `quorate install`. Only root and the service user can read the directory that it points to. */
export const systemPkiLink = "/etc/quorate/pki";

/** Whether a member is installed on this machine, but its credentials are out of this user's reach. */
export const needsSudo = (): boolean =>
  process.getuid?.() !== 0 && existsSync(systemPkiLink) && readEndpoints(systemPkiLink).length === 0;

/** Returns --pki-dir, or else the linked directory if it exists. */
export function pkiDirOf(flags: FlagValues, environment: Environment): string | undefined {
  if (flags.isSet("pki-dir")) return flags.string("pki-dir") || undefined;
  return [linkOf(environment), systemPkiLink].find((link) => link !== undefined && existsSync(link));
}

/** Returns the client URLs that the member last recorded; none if it has not run or the file is unreadable. */
export function readEndpoints(dir: string): string[] {
  try {
    return readFileSync(endpointsFileOf(dir), "utf8").split("\n").filter(Boolean);
  } catch {
    return [];
  }
}

/**
 * Returns the environment variables that make `command` use the PKI directory, or undefined if it must not: a command line
 * that names other credentials or another cluster is left alone.
 */
export function localCredentials(
  command: string,
  flags: FlagValues,
  environment: Environment,
): Environment | undefined {
  const dir = pkiDirOf(flags, environment);
  if (dir === undefined || /^(cert (?!list|revoke)|context )/.test(command)) return undefined;
  const known = readEndpoints(dir);
  if (!flags.isSet("pki-dir")) {
    const others = ["cacert", "cert", "key", "discovery-srv", "insecure-skip-tls-verify", "insecure-transport"];
    const isKnown = (endpoint: string): boolean => known.includes(endpoint) || known.includes(`https://${endpoint}`);
    if (known.length === 0 || others.some((name) => flags.isSet(name))) return undefined;
    if (flags.isSet("endpoints") && !flags.list("endpoints").every(isKnown)) return undefined;
  }
  const isRoot = !servingCommands.includes(command) && !flags.isSet("user") && !flags.isSet("auth-jwt-token");
  // The server certificate names no user.
  const leaf = leafFileOf(dir, isRoot ? "root" : "server");
  const ownCertificate =
    flags.isSet("cert") || flags.isSet("key") ? {} : { QUORATECTL_CERT: leaf, QUORATECTL_KEY: leaf };
  return {
    ...(flags.isSet("endpoints") || known.length === 0
      ? {}
      : { QUORATECTL_ENDPOINTS: localCommands.includes(command) ? known[0] : known.join() }),
    ...(flags.isSet("cacert") ? {} : { QUORATECTL_CACERT: caFileOf(dir, "client") }),
    ...ownCertificate,
  };
}

/**
 * Makes `dir` the default of client commands, unless another directory already is: silently switching to another cluster
 * would be dangerous. Returns whether it is the default.
 */
export function linkPkiDir(dir: string, environment: Environment): boolean {
  const link = linkOf(environment);
  if (link === undefined) return false;
  try {
    if (!existsSync(link) && existsSync(systemPkiLink)) return realpathSync(systemPkiLink) === realpathSync(dir);
    if (existsSync(link)) return realpathSync(link) === realpathSync(dir);
    mkdirSync(dirname(link), { recursive: true, mode: 0o700 });
    rmSync(link, { force: true });
    symlinkSync(resolve(dir), link, "junction");
    return true;
  } catch {
    // A service often has no writable home directory. The caller then suggests --pki-dir.
    return false;
  }
}
