// Runs a member until a signal or a fatal error stops it. The server code is imported only after the settings are
// validated.

import { arch, platform } from "node:process";
import type { MemberConfig } from "../../config.ts";
import { currentFormat } from "../../datadir/identity.ts";
import { type Logger, MutableLogLevel } from "../../lib/logger.ts";
import { systemClock } from "../../lib/system-clock.ts";
import { createSystemLogger } from "../../lib/system-logger.ts";
import { SystemTimer } from "../../lib/system-timer.ts";
import type { Member } from "../../server.ts";
import { supportedFeatureVersions } from "../../state/feature-version.ts";
import { gitSha, productVersion } from "../../version.ts";
import { announce, chooseFormat, minLevel, settingsOf } from "./announce.ts";
import { openLogOutputs, type WriteLine } from "./log-output.ts";
import { notifyReady } from "./notify.ts";
import { apiVersionOf, resolveConfig, type ServeConfig } from "./resolve-config.ts";
import { formatProblems } from "./setting.ts";
import { type SidecarProcess, startSidecars } from "./sidecars.ts";
import { exitBySignal, killProcess, onStopSignal, switchLevelOnSignal } from "./signals.ts";
import type { explainFailure as ExplainFailure } from "./start-failure.ts";

/**
 * Time limit for graceful shutdown. Shutdown takes under 1.5 s, plus up to 5 s for in-flight requests. Acknowledged
 * writes are durable even if it does not complete.
 */
const stopMsMax = 6400;

const usageStatus = 2;
const failureStatus = 1;

/**
 * Runs `quorate serve`. Resolves with an exit status, or with undefined once the member is running.
 *
 * @param isNamed Whether the `serve` word was given. If not, --help also lists the client commands.
 */
export async function serve(args: readonly string[], isNamed: boolean): Promise<number | undefined> {
  const resolved = await resolveConfig(args, process.env);
  switch (resolved.kind) {
    case "help": {
      const { serveHelp } = await import("./help.ts");
      process.stdout.write(await serveHelp(!isNamed));
      return 0;
    }
    case "version":
      process.stdout.write(versionText(apiVersionOf(process.env)));
      return 0;
    case "problems":
      process.stderr.write(formatProblems(resolved.problems));
      return usageStatus;
    case "config":
      return runMember(resolved.config);
  }
}

async function runMember(config: ServeConfig): Promise<number | undefined> {
  let write: WriteLine;
  try {
    write = openLogOutputs(config.log);
  } catch (error) {
    process.stderr.write(`quorate: failed to open the log output: ${(error as Error).message}\n`);
    return failureStatus;
  }
  const format = chooseFormat(config.log, process.stderr.isTTY === true);
  const logLevel = new MutableLogLevel(minLevel(config.log, format));
  const logger = createSystemLogger({
    get level() {
      return logLevel.level;
    },
    format,
    write,
  });
  const own = logger.child("cli/serve");
  switchLevelOnSignal(logLevel, own);
  for (const warning of config.warnings) own.log("warn", warning);

  own.log("info", "starting a member", settingsOf(config.member));

  const report = (error: unknown, what: string): void => {
    const { message, advice } = explain(error, config.member);
    const words = `quorate: ${message}\n${advice === "" ? "" : `${advice}\n`}`;
    if (format === "friendly") write(words);
    else own.log("fatal", `${what}: ${message}`, { ...(advice === "" ? {} : { advice }), error });
    // Also report on stderr when the log goes elsewhere, so that the user sees the failure.
    if (!config.log.outputs.includes("stderr")) process.stderr.write(words);
  };
  const crash: (error: unknown, what?: string) => never = (error, what = "fatal error") => {
    try {
      report(error, what);
    } finally {
      killProcess();
    }
  };
  process.on("uncaughtException", (error) => crash(error));
  process.on("unhandledRejection", (error) => crash(error));

  let explain: typeof ExplainFailure = (error) => ({ message: String(error), advice: "" });
  let member: Member | undefined;
  let sidecars: SidecarProcess[] = [];
  onStopSignal((signal) => {
    own.log("info", "received signal, stopping", { signal });
    // A member that is still starting has acknowledged nothing and its startup is crash-safe, so there is nothing to
    // wait for.
    const stopped = Promise.all([...sidecars.map((sidecar) => sidecar.close()), member?.close()]);
    const onLate = (): void => {
      own.log("warn", "graceful shutdown timed out; acknowledged writes are durable", { "limit-ms": stopMsMax });
      exitBySignal(signal);
    };
    new SystemTimer(stopMsMax, onLate, { keepsProcessAlive: true });
    stopped.then(
      () => {
        own.log("info", "stopped", { signal });
        exitBySignal(signal);
      },
      (error: unknown) => crash(error, "failed to shut down"),
    );
  });

  // Import this before starting the member: after a disk failure the import itself could fail.
  const { explainFailure } = await import("./start-failure.ts");
  explain = explainFailure;
  const { startMember } = await import("../../server.ts");
  const onRemoved = (): void => {
    own.log("info", "member was removed from the cluster, stopping");
    (member?.close() ?? Promise.resolve()).then(
      () => process.exit(0),
      (error: unknown) => crash(error, "failed to shut down"),
    );
  };
  try {
    const found = await withCluster(config, own);
    member = await startMember(found, { logger, logLevel, onFailed: crash, onRemoved });
    announce(member, found, { logger: own, format, write });
    sidecars = startSidecars(config.sidecars, member.clientUrls, found, systemClock, logger);
    notifyReady(own);
  } catch (error) {
    report(error, "failed to start member");
    process.exit(failureStatus);
  }
  return undefined;
}

/** Returns the member configuration, after running peer discovery if it is configured. */
async function withCluster({ member, discovery }: ServeConfig, logger: Logger): Promise<MemberConfig> {
  if (discovery === undefined) return member;
  // Imported lazily, because discovery depends on the SDK.
  const { discover } = await import("../discovery/discover.ts");
  return discover(member, discovery, logger);
}

// The output of `--version`.

/** One `Name: value` per line, as in etcd. */
function versionText(apiVersion: string): string {
  return [
    `Quorate Version: ${productVersion}`,
    `etcd Version: ${apiVersion}`,
    `Git SHA: ${gitSha()}`,
    `Feature Versions: ${supportedFeatureVersions.min} to ${supportedFeatureVersions.max}`,
    `Storage Schema Version: ${currentFormat}`,
    `Node.js Version: ${process.version}`,
    `OS/Arch: ${platform}/${arch}`,
    "",
  ].join("\n");
}
