// Runs a member until a signal or a fatal error stops it. The server code is imported only after the settings are
// validated.

import { arch, platform } from "node:process";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { MutableLogLevel } from "../../../lib/log/logger.ts";
import type { LogFormat } from "../../../lib/log/system-logger.ts";
import { createSystemLogger } from "../../../lib/log/system-logger.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import type { MemberConfig } from "../../../server/config.ts";
import { maxRemovalWaitMs } from "../../../server/core/replica/membership/scale-down.ts";
import { supportedFeatureVersions } from "../../../server/core/state/feature-version.ts";
import { currentFormat } from "../../../server/lifecycle/datadir/identity.ts";
import type { RunningMember } from "../../../server/server.ts";
import { gitSha, productVersion } from "../../../server/version.ts";
import { programName } from "../program-name.ts";
import type { LogSettings, WriteLine } from "./log-output.ts";
import { openLogOutputs } from "./log-output.ts";
import { notifyReady } from "./notify.ts";
import { apiVersionOf, resolveConfig, type ServeConfig } from "./resolve-config.ts";
import { formatProblems } from "./setting.ts";
import { type SidecarProcess, startSidecars } from "./sidecar-process.ts";
import { exitBySignal, killProcess, onStopSignal, reopenLogsOnSignal, switchLevelOnSignal } from "./signals.ts";
import type { explainFailure as ExplainFailure } from "./start-failure.ts";

/**
 * Time limit for graceful shutdown. Shutdown takes under 1.5 s, plus up to 5 s for in-flight requests. Acknowledged
 * writes are durable even if it does not complete.
 */
const maxStopMs = 6400;

const usageStatus = 2;
const failureStatus = 1;

/**
 * Runs `quorate serve`. Resolves with an exit status, or with undefined once the member is running.
 *
 * @param command The command word. Without one, --help lists the commands instead of the flags.
 */
export async function serve(
  args: readonly string[],
  command: "serve" | "init" | undefined,
): Promise<number | undefined> {
  const resolved = await resolveConfig(args, process.env, command === "init");
  switch (resolved.kind) {
    case "help": {
      const [{ helpText }, { serveHelp }] = await Promise.all([import("../client/help.ts"), import("./help.ts")]);
      process.stdout.write(await (command === undefined ? helpText([]) : serveHelp(command)));
      return 0;
    }
    case "version":
      process.stdout.write(versionText(apiVersionOf(process.env)));
      return 0;
    case "problems":
      process.stderr.write(formatProblems(resolved.problems, resolved.warnings));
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
  const logger = createSystemLogger(
    {
      get level() {
        return logLevel.level;
      },
      format,
      write,
    },
    "quorate",
  );
  const own = logger.child("cli/serve");
  switchLevelOnSignal(logLevel, own);
  reopenLogsOnSignal((message) => own.log("info", message));
  for (const warning of config.warnings) own.log("warn", warning);

  own.log("info", "starting a member", settingsOf(config.member));

  const report = (error: unknown, what: string): void => {
    const { message, advice, isExpected } = explain(error, config.member);
    const words = `quorate: ${message}\n${advice === "" ? "" : `${advice}\n`}`;
    if (format === "friendly") write(words);
    else
      own.log("fatal", `${what}: ${message}`, {
        ...(advice === "" ? {} : { advice }),
        error: isExpected ? message : error,
      });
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
  let member: RunningMember | undefined;
  let sidecars: SidecarProcess[] = [];
  onStopSignal((signal) => {
    own.log("info", "received signal, stopping", { signal });
    // A member that is still starting has acknowledged nothing and its startup is crash-safe, so there is nothing to
    // wait for.
    const stopped = Promise.all([...sidecars.map((sidecar) => sidecar.close()), member?.close()]);
    const limitMs = maxStopMs + (config.member.statefulSet === undefined ? 0 : maxRemovalWaitMs);
    const onLate = (): void => {
      own.log("warn", "graceful shutdown timed out; acknowledged writes are durable", { "limit-ms": limitMs });
      exitBySignal(signal);
    };
    systemClock.setTimer(limitMs, onLate, { ref: true });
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
  const { startMember } = await import("../../../server/server.ts");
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
    await announce(member, found, { logger: own, format, write });
    sidecars = startSidecars(config.sidecars, member.clientUrls, found, systemClock, logger);
    notifyReady(own);
  } catch (error) {
    report(error, "failed to start member");
    process.exit(failureStatus);
  }
  return undefined;
}

/** Returns the member configuration, after running peer discovery if it is configured. */
async function withCluster({ member, discovery }: ServeConfig, logger: StructuredLogger): Promise<MemberConfig> {
  if (discovery === undefined) return member;
  // Imported lazily, because discovery depends on the SDK.
  const { discover } = await import("./peer-discovery/discover.ts");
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

// Startup output of a member: log format selection, the settings and ready log lines, and the welcome banner.

/**
 * Returns --log-format if set. Otherwise: human-readable when logging only to a terminal, and JSON in all other cases.
 */
export function chooseFormat({ format, outputs }: LogSettings, isTerminal: boolean): LogFormat {
  if (format !== undefined) return format;
  return isTerminal && outputs.join() === "stderr" ? "friendly" : "json";
}

/** The human-readable format raises the default level from info to warn. `--log-level=debug` shows everything. */
export const minLevel = ({ level }: LogSettings, format: LogFormat): LogSettings["level"] =>
  format === "friendly" && level === "info" ? "warn" : level;

/** Returns the member's main settings as log fields, keyed by flag name. */
function settingsOf(member: MemberConfig): { readonly [flag: string]: unknown } {
  return {
    name: member.name,
    "data-dir": member.dataDir,
    ...(member.walDir === undefined ? {} : { "wal-dir": member.walDir }),
    "initial-advertise-peer-urls": member.initialAdvertisePeerUrls,
    "listen-peer-urls": member.listenPeerUrls,
    "advertise-client-urls": member.advertiseClientUrls,
    "listen-client-urls": member.listenClientUrls,
    "listen-metrics-urls": member.listenMetricsUrls,
    "initial-cluster": member.initialCluster
      .flatMap(({ name, peerUrls }) => peerUrls.map((url) => `${name}=${url}`))
      .join(),
    ...(member.join === undefined ? {} : { join: member.join.urls }),
    "initial-cluster-state": member.initialClusterState,
    "initial-cluster-token": member.initialClusterToken,
    "heartbeat-interval": `${member.heartbeatIntervalMs}ms`,
    "election-timeout": `${member.electionTimeoutMs}ms`,
    "snapshot-catchup-entries": member.snapshotCatchUpEntries,
    "quota-backend-bytes": member.quotaBytes,
    "auto-compaction-mode": member.autoCompaction?.mode ?? "disabled",
    "backup-location": member.backup?.location ?? "",
    "memory-budget-bytes": member.memoryBudgetBytes,
    "max-request-bytes": member.maxRequestBytes,
    "max-learners": member.maxLearners,
    "pre-vote": member.preVote,
  };
}

interface LogTarget {
  readonly logger: StructuredLogger;
  readonly format: LogFormat;
  readonly write: WriteLine;
}

/** Reports that the member is ready. Tools wait for "ready to serve client requests", so every format includes it. */
async function announce(
  member: RunningMember,
  config: MemberConfig,
  { logger, format, write }: LogTarget,
): Promise<void> {
  const { name, dataDir, pki } = config;
  const managed = pki && (await (await import("./announce-pki.ts")).announcePki(config, member.joinToken));
  const client = managed?.clientCommand;
  logger.log("info", "ready to serve client requests", {
    name,
    "data-dir": dataDir,
    "local-member-id": member.memberId.toString(16),
    "cluster-id": member.clusterId.toString(16),
    "client-urls": member.clientUrls,
    ...(member.httpUrls.length === 0 ? {} : { "client-http-urls": member.httpUrls }),
    "metrics-urls": member.metricsUrls,
    pid: process.pid,
  });
  if (managed?.banner !== undefined) process.stdout.write(managed.banner);
  else if (format === "friendly") write(welcome({ name, dataDir, ...member }, programName(), client));
  // `npm start` is interactive even if its output is piped. The banner goes to stdout, apart from the log.
  else if (process.env["npm_lifecycle_event"] === "start") {
    process.stdout.write(welcome({ name, dataDir, ...member }, programName(), client));
  }
}

type WelcomeInfo = Pick<MemberConfig, "name" | "dataDir"> & Pick<RunningMember, "clientUrls" | "metricsUrls">;

/** Returns the welcome banner, with the listen URLs and example commands that start with `client` or `program`. */
export function welcome(
  { name, dataDir, clientUrls, metricsUrls }: WelcomeInfo,
  program: string,
  client?: string,
): string {
  const [url = ""] = clientUrls;
  const isUsual = /^http:\/\/(localhost|127\.0\.0\.1):2379\/?$/.test(url);
  const command = client ?? (isUsual ? program : `${program} --endpoints=${url.replace("0.0.0.0", "127.0.0.1")}`);
  const metrics = metricsUrls.length === 0 ? "" : `\n  metrics    ${metricsUrls.join(", ")}`;
  return `
Quorate member "${name}" is ready to serve client requests.

  clients    ${clientUrls.join(", ")}${metrics}
  data       ${dataDir}

Try it from another terminal:

  ${command} put greeting hello
  ${command} get greeting
  ${command} watch greeting

Press Ctrl-C to stop; the data is kept. Run ${program} --help for all commands.

`;
}
