// Connects the audit log to its sources, which are RPCs and tagged log entries, and to its destination.

import { auditCaller, type LogFields, type StructuredLogger } from "../../lib/log/logger.ts";
import { createSampledLogger } from "../../lib/log/sampled-logger.ts";
import { type LogFile, type LogRotation, openLogFile, standardStream } from "../../lib/log/system-log-file.ts";
import { printable } from "../../lib/log/system-logger.ts";
import type { Metrics } from "../../lib/metrics.ts";
import { escapeControls } from "../../lib/text/escape-controls.ts";
import type { Clock } from "../../lib/time/clock.ts";
import type { AuditConfig, MemberConfig } from "../config.ts";
import { StartError } from "../lifecycle/datadir/identity.ts";
import { auditCalls } from "../services/audit/audit-calls.ts";
import { AuditLog, withAuditFields } from "../services/audit/audit-log.ts";
import { reportSlowCalls } from "../services/audit/slow-calls.ts";
import type { CallObserver } from "../transport/grpc/call-observer.ts";

export interface MemberAudit {
  /** The member's logger. It is sampled, and copies entries with an `audit` field to the audit log. */
  readonly logger: StructuredLogger;
  /** Wraps `observer` to also audit RPCs and log slow ones. */
  observe(observer: CallObserver): CallObserver;
  close(): void;
}

const rotation: LogRotation = {
  maxSizeBytes: 100 * 1024 * 1024,
  maxBackups: 9,
  maxAgeDays: 0,
  isLocalTime: false,
  compresses: false,
};

function streamAsFile(name: "stdout" | "stderr"): LogFile {
  const writeLine = standardStream(name);
  return {
    write(line) {
      writeLine(line);
      return true;
    },
    close: () => undefined,
  };
}

/**
 * @param serverLog The unsampled logger.
 * @throws StartError if the audit log file cannot be opened.
 */
export function openAudit(
  config: AuditConfig & Pick<MemberConfig, "name">,
  serverLog: StructuredLogger,
  clock: Clock,
  metrics: Metrics,
): MemberAudit {
  const { auditLog = "default", auditLogWrites = false } = config;
  const sampled = createSampledLogger(serverLog, clock);
  const own = sampled.child("member/audit");
  const eventLog = serverLog.child(auditCaller);
  const unwritten = metrics.counter("quorate_audit_events_dropped_total", { reason: "write_error" });
  let file: LogFile | undefined;
  try {
    if (auditLog === "stdout" || auditLog === "stderr") file = streamAsFile(auditLog);
    else if (auditLog !== "default" && auditLog !== "off") {
      file = openLogFile(auditLog, { rotation, mode: 0o600 }, (action, error) =>
        own.log("error", "failed to write the audit log", { action, error: (error as Error).message }),
      );
    }
  } catch (cause) {
    const remedy = "Create its directory and make it writable, or change --audit-log.";
    throw new StartError(`failed to open the audit log: ${(cause as Error).message}. ${remedy}`, { cause });
  }
  let isClosed = false;
  const write = (event: LogFields): void => {
    if (file === undefined || isClosed) {
      eventLog.log("info", "audit event", event);
      return;
    }
    const line = { ts: new Date(clock.wallMs()).toISOString(), member: config.name, ...event };
    if (file.write(`${escapeControls(JSON.stringify(line, printable))}\n`)) return;
    // Rejecting requests instead would let a full disk block the commands that free space.
    unwritten.add(1);
    eventLog.log("error", "audit event", event);
  };
  const log = new AuditLog({ write, clock, metrics });
  const record = log.record.bind(log);
  const isOff = auditLog === "off";
  return {
    logger: isOff ? sampled : withAuditFields(sampled, record),
    observe(observer) {
      const timed = reportSlowCalls(observer, config.slowCallMs, sampled.child("services/slow-calls"));
      return isOff ? timed : auditCalls(timed, record, auditLogWrites);
    },
    close() {
      log.flush();
      isClosed = true;
      file?.close();
    },
  };
}
