// Startup output of a member: log format selection, the settings and ready log lines, and the welcome banner.
import type { MemberConfig } from "../../config.ts";
import type { Logger } from "../../lib/logger.ts";
import type { LogFormat } from "../../lib/system-logger.ts";
import type { Member } from "../../server.ts";
import { programName } from "../program-name.ts";
import type { LogSettings, WriteLine } from "./log-output.ts";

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
export function settingsOf(member: MemberConfig): { readonly [flag: string]: unknown } {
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
    "initial-cluster-state": member.initialClusterState,
    "initial-cluster-token": member.initialClusterToken,
    "heartbeat-interval": `${member.heartbeatIntervalMs}ms`,
    "election-timeout": `${member.electionTimeoutMs}ms`,
    "snapshot-catchup-entries": member.snapshotCatchUpEntries,
    "quota-backend-bytes": member.quotaBytes,
    "memory-budget-bytes": member.memoryBudgetBytes,
    "max-request-bytes": member.maxRequestBytes,
    "max-learners": member.maxLearners,
    "pre-vote": member.preVote,
  };
}

export interface LogTarget {
  readonly logger: Logger;
  readonly format: LogFormat;
  readonly write: WriteLine;
}

/** Reports that the member is ready. Tools wait for "ready to serve client requests", so every format includes it. */
export function announce(member: Member, { name, dataDir }: MemberConfig, { logger, format, write }: LogTarget): void {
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
  if (format === "friendly") write(welcome({ name, dataDir, ...member }, programName()));
  // `npm start` is interactive even if its output is piped. The banner goes to stdout, apart from the log.
  else if (process.env["npm_lifecycle_event"] === "start") {
    process.stdout.write(welcome({ name, dataDir, ...member }, programName()));
  }
}

type WelcomeInfo = Pick<MemberConfig, "name" | "dataDir"> & Pick<Member, "clientUrls" | "metricsUrls">;

/** Returns the welcome banner, with the listen URLs and example commands that start with `program`. */
export function welcome({ name, dataDir, clientUrls, metricsUrls }: WelcomeInfo, program: string): string {
  const [url = ""] = clientUrls;
  const isUsual = /^http:\/\/(localhost|127\.0\.0\.1):2379\/?$/.test(url);
  const command = isUsual ? program : `${program} --endpoints=${url.replace("0.0.0.0", "127.0.0.1")}`;
  const metrics = metricsUrls.length === 0 ? "" : `\n  metrics    ${metricsUrls.join(", ")}`;
  return `
Quorate member "${name}" is ready to serve client requests.

  clients    ${clientUrls.join(", ")}${metrics}
  data       ${dataDir}

Try it from another terminal:

  ${command} put greeting hello
  ${command} get greeting
  ${command} watch greeting

Ctrl-C stops it; the data stays. ${program} --help tells more.

`;
}
