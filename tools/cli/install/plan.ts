// Turns the server flags of `quorate install` into the contents of its files. It changes nothing.
import { realpathSync } from "node:fs";
import { dirname, normalize } from "node:path";
import type { MemberConfig } from "../../../server/config.ts";
import { badArguments } from "../client/command-error.ts";
import type { Environment } from "../client/flag-values.ts";
import { isSingleExecutable } from "../program-name.ts";
import { parseEnvironment, variableOf } from "../serve/environment.ts";
import { parseFlags } from "../serve/parse-flags.ts";
import { resolveConfig, type ServeConfig } from "../serve/resolve-config.ts";
import { isInside } from "../serve/resolve-join.ts";
import { formatProblems, type Setting } from "../serve/setting.ts";
import { defaultDataDir, defaultPkiDir, environmentText, localFile, recordDirs, stateDir, unitText } from "./unit.ts";

export interface Plan {
  readonly config: ServeConfig;
  /** The given flags by name, without the join token. */
  readonly flags: ReadonlyMap<string, string>;
  /** The real paths of the executable and the script that the unit runs. */
  readonly program: readonly string[];
  readonly unit: string;
  readonly settings: string;
  /** The join token as an `EnvironmentFile`, if one was given. */
  readonly token: string | undefined;
  /** The directories that will belong to the service user, besides the two defaults. */
  readonly dirs: readonly string[];
  /** The backup location, if it is a directory outside all of those. */
  readonly backupDir: string | undefined;
}

const defaults = { QUORATE_DEFAULT_DATA_DIR: defaultDataDir, QUORATE_DEFAULT_PKI_DIR: defaultPkiDir };

/**
 * @param args Server flags. Server variables in `environment` are installed too.
 * @throws CommandError if a member would reject the settings, or could not use them under systemd.
 */
export async function planInstall(
  command: "init" | "serve",
  args: readonly string[],
  environment: Environment,
): Promise<Plan> {
  const resolved = await resolveConfig(args, { ...environment, ...defaults }, command === "init");
  if (resolved.kind === "problems")
    throw badArguments(formatProblems(resolved.problems, resolved.warnings).replace(/^quorate: |\n$/g, ""));
  if (resolved.kind !== "config") throw badArguments(`install does not accept --${resolved.kind}`);
  const { config } = resolved;
  const { member } = config;
  if (member.forceNewCluster) {
    throw badArguments(
      "install does not accept --force-new-cluster, because every restart would remove the other members",
    );
  }
  if (config.sidecars.length > 0 && environment["QUORATECTL_NAMESPACE"]) {
    throw badArguments(
      `install does not store QUORATECTL_NAMESPACE: unset it, and use --registry-namespace, --console-namespace or ${localFile}`,
    );
  }
  if (config.sidecars.length > 0 && environment["QUORATECTL_SERVICE_PREFIX"]) {
    throw badArguments("install does not store QUORATECTL_SERVICE_PREFIX: unset it, and use --service-prefix");
  }
  const variables = parseEnvironment(environment).settings.filter(({ source }) => source !== "image default");
  // From the lowest precedence to the highest.
  const given = [...variables.reverse(), ...parseFlags(args).settings];
  const isToken = ({ flag }: Setting): boolean => flag.name === "token" || flag.name === "token-file";
  const kept = given.filter((setting) => !isToken(setting));
  for (const { label, text, flag } of kept) {
    if (/\p{Cc}/u.test(text)) throw badArguments(`invalid ${label}: it contains a control character`);
    if (text !== "" && text !== "none" && /-file$|^discovery-(ca)?cert$|^discovery-key$/.test(flag.name))
      checkPath(text);
  }
  const flags = new Map(kept.map(({ flag, text }) => [flag.name, text]));
  const program = isSingleExecutable ? [process.execPath] : [process.execPath, realpathSync(process.argv[1]!)];
  const remedy = isSingleExecutable
    ? "copy it to /usr/local/bin/quorate, and run that"
    : "install Node.js and Quorate for all users, as with `sudo npm install --global`";
  for (const path of program) checkPath(path, remedy);
  const dirs = writableDirs(config);
  const backupDir = separateBackupDir(member.backup?.location, dirs);
  const token = given.some(isToken) ? member.join?.token : undefined;
  return {
    config,
    flags,
    program,
    unit: unitText({
      program,
      dirs,
      backupDir,
      hasPrivilegedPorts: hasPrivilegedPorts(member, flags),
    }),
    settings:
      environmentText({
        ...defaults,
        // With managed certificates, the rejoin file is in the PKI directory, wherever that is.
        // Naming that directory makes a member fail, instead of running without TLS, if the directory is lost.
        ...(member.pki === undefined
          ? { QUORATE_DEFAULT_REJOIN_FILE: `${defaultPkiDir}/rejoin.json` }
          : { QUORATE_PKI_DIR: member.pki.dir }),
        ...Object.fromEntries([...flags].map(([name, text]) => [variableOf("QUORATE_", name), text])),
      }) +
      recordDirs({ "data-dir": member.dataDir, "wal-dir": member.walDir, "pki-dir": member.pki?.dir ?? defaultPkiDir }),
    token: token === undefined ? undefined : environmentText({ QUORATE_TOKEN: token }),
    dirs,
    backupDir,
  };
}

/** Returns the directories that the member writes to, except those inside another or inside the defaults. */
function writableDirs({ member, log }: ServeConfig): string[] {
  const { dataDir, walDir, pki, rejoinFile, auditLog } = member;
  const files = [rejoinFile, auditLog, ...log.outputs].filter(
    (path) => !/^(default|off|stdout|stderr)$/.test(path ?? "off"),
  );
  const dirs = [dataDir, walDir, pki?.dir].filter((path) => path !== undefined);
  for (const path of [...dirs, ...files]) checkPath(path!);
  const shallow = files.find((file) => dirname(dirname(file!)) === "/");
  if (shallow !== undefined) {
    throw badArguments(
      `failed to use ${shallow}: the member would own ${dirname(shallow)}; put the file in a directory of its own`,
    );
  }
  const all = new Set(
    [...dirs, ...files.map((file) => dirname(file!))].map((dir) => normalize(dir).replace(/(?<=.)\/$/, "")),
  );
  const parents = [stateDir, defaultPkiDir];
  return [...all].filter(
    (dir) =>
      !parents.some((parent) => isInside(parent, dir)) &&
      ![...all].some((other) => other !== dir && isInside(other, dir)),
  );
}

function checkPath(path: string, remedy = "use a path such as /srv/quorate or /etc/quorate"): void {
  const fail = (cause: string) => badArguments(`failed to use ${path} in a service: ${cause}; ${remedy}`);
  if (!path.startsWith("/")) throw fail("it is relative");
  if (!/^[\w@+./-]+$/.test(path)) throw fail("it contains a space or a special character");
  // ProtectHome and PrivateTmp hide these.
  const hidden = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"].find((dir) => isInside(dir, path));
  if (hidden !== undefined) throw fail(`the service has no access to ${hidden}`);
}

function hasPrivilegedPorts(member: MemberConfig, flags: ReadonlyMap<string, string>): boolean {
  const { listenClientUrls, listenClientHttpUrls, listenMetricsUrls, listenPeerUrls } = member;
  const sidecars = [...flags].filter(([name]) => name.endsWith("-addr")).map(([, address]) => address);
  return [...listenClientUrls, ...listenClientHttpUrls, ...listenMetricsUrls, ...listenPeerUrls, ...sidecars].some(
    (address) => Number(/:(\d+)\/?$/.exec(address)?.[1]) < 1024,
  );
}

/**
 * Returns the backup directory, unless the backups go to S3 or into a directory that the service can write anyway.
 *
 * @param dirs The member's own writable directories.
 */
function separateBackupDir(location: string | undefined, dirs: readonly string[]): string | undefined {
  if (location === undefined || location.startsWith("s3://")) return undefined;
  checkPath(location);
  if ([stateDir, defaultPkiDir, ...dirs].some((dir) => isInside(dir, location))) return undefined;
  const nested = dirs.find((dir) => isInside(location, dir));
  if (nested !== undefined)
    throw badArguments(`failed to use ${nested}: it is inside --backup-location; choose another path`);
  return location;
}
