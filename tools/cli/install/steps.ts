// Compares this host with a plan, and returns the changes that are needed. Only applying a step changes anything.
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  statSync,
  symlinkSync,
} from "node:fs";
import { dirname } from "node:path";
import { writePrivateFile } from "../../../server/pki/pki-dir.ts";
import { CommandError } from "../client/command-error.ts";
import { systemPkiLink } from "../credentials/local-credentials.ts";
import type { Plan } from "./plan.ts";
import { runTool, type UnitState } from "./systemd.ts";
import {
  defaultPkiDir,
  environmentText,
  initFile,
  marker,
  parseEnvironmentText,
  recordedDirsOf,
  serviceUser,
  settingsFile,
  stateDir,
  tokenFile,
  unitFile,
  unitName,
} from "./unit.ts";

export interface Step {
  readonly description: string;
  apply(): unknown;
}

const tool = (...command: [string, ...string[]]): Step => ({
  description: `run ${command.join(" ")}`,
  apply: () => runTool(...command),
});

const remove = (path: string): Step => ({ description: `delete ${path}`, apply: () => rmSync(path, { force: true }) });

const write = (path: string, text: string, mode = 0o600): Step => ({
  description: `write ${path}`,
  async apply() {
    // The service user follows the link to the PKI directory, and may have certificates there too.
    if (mkdirSync(dirname(path), { recursive: true }) !== undefined) chmodSync(dirname(path), 0o755);
    await writePrivateFile(path, text);
    chmodSync(path, mode);
  },
});

const exists = (path: string): boolean => lstatSync(path, { throwIfNoEntry: false }) !== undefined;

/** Returns undefined if the file does not exist. @throws CommandError if `quorate install` has not written it. */
function readOwn(path: string): string | undefined {
  if (!exists(path)) return undefined;
  const text = readFileSync(path, "utf8");
  if (text.startsWith(marker)) return text;
  throw new CommandError(
    `failed to change ${path}: it was not written by \`quorate install\`; stop the service and move the file away`,
  );
}

/** Returns the flags that the installed member has and the plan lacks. @throws CommandError if the plan moves its data. */
export function droppedFlags({ settings }: Plan): string[] {
  const installed = readOwn(settingsFile);
  if (installed === undefined) return [];
  const [before, after] = [parseEnvironmentText(installed), parseEnvironmentText(settings)];
  const flagOf = (variable: string): string =>
    `--${variable
      .replace(/^QUORATE_/, "")
      .toLowerCase()
      .replaceAll("_", "-")}`;
  const [had, has] = [recordedDirsOf(installed), recordedDirsOf(settings)];
  const moved = Object.keys({ ...had, ...has }).find((name) => had[name] !== has[name]);
  if (moved !== undefined) {
    throw new CommandError(
      `failed to change --${moved}: the installed member has ${had[moved] ?? "none"}, and would start without its files. ` +
        "Repeat that setting, or run `quorate uninstall` and move the files first",
    );
  }
  return Object.keys(before)
    .filter((name) => after[name] === undefined && !name.startsWith("QUORATE_DEFAULT_"))
    .map(flagOf);
}

/** Whether `dir` is shared, as /tmp is, or has files that the service user does not own. */
function hasOtherOwners(dir: string, uid: number | undefined): boolean {
  if (!existsSync(dir)) return false;
  const names = readdirSync(dir).filter((name) => name !== "lost+found");
  return names.some((name) => lstatSync(`${dir}/${name}`).uid !== uid) || (statSync(dir).mode & 0o1000) !== 0;
}

/** @throws CommandError if giving `dir` to the service user would take it from others, or leave its files unreadable. */
function checkOwner(dir: string, uid: number | undefined): void {
  // The unit changes the owner as root. The owner of a parent directory could redirect that change with a link.
  for (let parent = dirname(dir); parent !== "/"; parent = dirname(parent)) {
    if (!exists(parent) || (lstatSync(parent).uid === 0 && statSync(parent).uid === 0)) continue;
    throw new CommandError(`failed to use ${dir}: its parent ${parent} does not belong to root; choose another path`);
  }
  if (!hasOtherOwners(dir, uid)) return;
  const create = uid === undefined ? `useradd --system --user-group ${serviceUser} && ` : "";
  throw new CommandError(
    `failed to use ${dir}: it is shared, or has files of another user. Choose a directory for the member alone; if these ` +
      `are the member's files, stop it and run: ${create}chown -R ${serviceUser}: ${dir}`,
  );
}

/** Returns `path` or the nearest of its parents that a user other than root can change, if any. */
export function findUnprotected(path: string): string | undefined {
  const { uid, gid, mode } = statSync(path);
  const writeBits = gid === 0 ? 0o002 : 0o022;
  if (uid !== 0 || (mode & writeBits) !== 0) return path;
  return path === dirname(path) ? undefined : findUnprotected(dirname(path));
}

function backupDirStep(dir: string): Step {
  if (!existsSync(dir)) return tool("install", "-d", "-m", "0700", "-o", serviceUser, "-g", serviceUser, dir);
  const asUser = [`--reuid=${serviceUser}`, `--regid=${serviceUser}`, "--init-groups"];
  return {
    description: `check that the user ${serviceUser} can write to ${dir}`,
    apply: () =>
      runTool("setpriv", ...asUser, "test", "-w", dir).catch((cause: unknown) => {
        const remedy = `grant it access, as with: chown ${serviceUser} ${dir}`;
        throw new CommandError(`failed to use ${dir}: the user ${serviceUser} cannot write to it; ${remedy}`, 1, {
          cause,
        });
      }),
  };
}

/** Returns no steps if the member already runs as planned. @throws CommandError */
export async function installSteps(plan: Plan, state: UnitState): Promise<{ steps: Step[]; starts: boolean }> {
  if (state.FragmentPath !== "") readOwn(state.FragmentPath);
  // `id` fails if the user does not exist.
  const uid = await runTool("id", "-u", serviceUser).then(Number, () => undefined);
  for (const dir of plan.dirs) checkOwner(dir, uid);
  const [hasUnit, hasSettings] = [readOwn(unitFile) === plan.unit, readOwn(settingsFile) === plan.settings];
  const starts = !hasUnit || !hasSettings || state.ActiveState !== "active";
  const steps: Step[] = [];
  if (uid === undefined) {
    steps.push(
      tool("useradd", "--system", "--user-group", `--home-dir=${stateDir}`, "--shell=/usr/sbin/nologin", serviceUser),
    );
  }
  if (starts && plan.backupDir !== undefined) steps.push(backupDirStep(plan.backupDir));
  // Stop first, so that an interrupted run leaves a stopped unit, which the next run starts.
  if (starts && state.FragmentPath !== "") steps.push(tool("systemctl", "stop", unitName));
  // The default directories are the member's by their names. Root leaves files there when it restores a snapshot.
  for (const dir of [stateDir, defaultPkiDir].filter((each) => starts && hasOtherOwners(each, uid))) {
    steps.push(tool("chown", "-R", `${serviceUser}:`, dir));
  }
  if (!hasSettings) steps.push(write(settingsFile, plan.settings));
  if (starts && plan.token !== undefined) steps.push(write(tokenFile, plan.token));
  else if (exists(tokenFile)) steps.push(remove(tokenFile));
  if (starts && plan.config.member.pki?.isInit)
    steps.push(write(initFile, environmentText({ MEMBER_COMMAND: "init" })));
  else if (exists(initFile)) steps.push(remove(initFile));
  const pkiDir = plan.config.member.pki?.dir;
  if (pkiDir !== undefined && !(exists(systemPkiLink) && readlinkSync(systemPkiLink) === pkiDir)) {
    if (exists(systemPkiLink)) steps.push(remove(systemPkiLink));
    steps.push({ description: `link ${systemPkiLink} to ${pkiDir}`, apply: () => symlinkSync(pkiDir, systemPkiLink) });
  }
  if (!hasUnit) steps.push(write(unitFile, plan.unit, 0o644));
  if (starts) steps.push(tool("systemctl", "daemon-reload"));
  if (state.UnitFileState !== "enabled") steps.push(tool("systemctl", "enable", unitName));
  if (starts) steps.push(tool("systemctl", "start", "--no-block", unitName));
  return { steps, starts };
}

/** The user stays, because it owns the data. @throws CommandError */
export function uninstallSteps(): Step[] {
  const hasUnit = readOwn(unitFile) !== undefined;
  const files = [unitFile, settingsFile, tokenFile, initFile].filter((path) => readOwn(path) !== undefined);
  const isLinked = lstatSync(systemPkiLink, { throwIfNoEntry: false })?.isSymbolicLink() === true;
  return [
    ...(hasUnit ? [tool("systemctl", "disable", "--now", unitName)] : []),
    ...[...files, ...(isLinked ? [systemPkiLink] : [])].map(remove),
    ...(hasUnit ? [tool("systemctl", "daemon-reload")] : []),
  ];
}
