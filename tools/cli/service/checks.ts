// The --check-* flags of `run`, `service register` and `service add-persistent`.

import {
  checkedChecks,
  createProbe,
  type HealthCheck,
  needsRunOn,
  type PersistentCheck,
  toPersistentCheck,
} from "../../../recipes/for-tools.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import type { FlagValues } from "../client/flag-values.ts";
import { flag } from "../flag.ts";
import { programEnvironment } from "../process/environment.ts";
import { startShellCommand } from "../process/program.ts";

export const probeFlags = [
  flag.string("check-http", "Health check: URL that must return a status from 200 to 299, or 429, after redirects"),
  flag.string("check-tcp", "Health check: host:port that must accept TCP connections"),
  flag.string("check-grpc", "Health check: host:port[/SERVICE] that must report SERVING (grpc.health.v1)"),
  flag.duration("check-interval", "Interval between health checks", "5s"),
  flag.duration("check-timeout", "Timeout of each health check", "2s"),
];

/** The flags that {@link readCheck} reads, besides --pass-env. */
export const checkFlags = [
  ...probeFlags,
  flag.string("check-command", "Health check: shell command that must exit with status 0"),
];

const probeTypes = ["http", "tcp", "grpc"] as const;

const timingOf = (flags: FlagValues) => ({
  interval: flags.durationMs("check-interval"),
  timeout: flags.durationMs("check-timeout"),
});

/** Returns the probes that the flags configure. */
function readProbes(flags: FlagValues, more: PersistentCheck = {}): readonly PersistentCheck[] {
  const given = probeTypes.filter((type) => flags.string(`check-${type}`) !== "");
  try {
    return checkedChecks(
      given.map((type) => ({ [type]: flags.string(`check-${type}`), ...timingOf(flags), ...more })),
    ).map(toPersistentCheck);
  } catch (error) {
    throw badArguments(
      (error as Error).message.replace("invalid check.", "invalid --check-").replace("runOn", "run-on"),
    );
  }
}

/** Returns the probes of a persistent instance, which a checker on any host may run. */
export function readPersistentProbes(flags: FlagValues, address: string): readonly PersistentCheck[] {
  const runOn = flags.string("check-run-on") || undefined;
  const probes = readProbes(flags, { runOn });
  if (runOn !== undefined && probes.length === 0) throw badArguments("--check-run-on requires a check");
  if (probes.some((probe) => needsRunOn(probe, address))) {
    throw badArguments(
      "a check of localhost would probe the host of whichever checker is elected; name the host with --check-run-on",
    );
  }
  return probes;
}

/** Returns the health check that this process runs itself, or `undefined` if there is none. */
export function readCheck(context: CommandContext): HealthCheck | undefined {
  const { flags } = context;
  const given = [...probeTypes, "command"].filter((type) => flags.string(`check-${type}`) !== "");
  if (given.length === 0) return undefined;
  if (given.length > 1) {
    const names = given.map((type) => `--check-${type}`).join(" and ");
    throw badArguments(`${names} are mutually exclusive: use one, or combine them in a --check-command`);
  }
  const [probe] = readProbes(flags);
  const run = probe === undefined ? checkCommand(context) : createProbe(probe, "any");
  return { run, ...timingOf(flags) };
}

/** Number of trailing stderr characters kept for the failure message. */
const maxReasonLength = 300;

function checkCommand(context: CommandContext): HealthCheck["run"] {
  return async ({ signal }) => {
    const { child, ended } = await startShellCommand(context.flags.string("check-command"), signal, {
      environment: programEnvironment(context),
      // Stop the processes that a check leaves running, or they would accumulate with every check.
      leftovers: "stop",
      stdio: ["ignore", "ignore", "pipe"],
      warn: (text) => context.warn(text),
    });
    let result = "";
    child.stderr!.on("data", (chunk: Buffer) => {
      result = (result + chunk.toString()).slice(-maxReasonLength);
    });
    await ended;
    child.stderr!.destroy();
    if (child.exitCode === 0) return;
    const reason = result.trim().split("\n").at(-1) ?? "";
    const status =
      child.exitCode === null ? `signal ${child.signalCode ?? "SIGKILL"}` : `exit status ${child.exitCode}`;
    throw new Error(reason === "" ? status : `${status}: ${reason}`);
  };
}
