// Formats log entries as lines of text. The JSON format uses etcd's keys, so existing log tooling works. Lines are
// passed to the caller's `write`, which must not throw.
import { escapeControls } from "../text/escape-controls.ts";
import { auditCaller, type LogFields, type LogLevel, logLevelRank, type StructuredLogger } from "./logger.ts";

/**
 * - `json`: one object per line, `{"level","ts","caller","msg",...}`.
 * - `console`: the same values separated by tabs, like etcd's console format.
 * - `friendly`: for interactive terminals; omits the timestamp and the caller.
 */
export type LogFormat = "json" | "console" | "friendly";

export interface SystemLoggerOptions {
  /** Minimum level. Read for every entry, so a getter can change it at run time. */
  readonly level: LogLevel;
  readonly format: LogFormat;
  /** Receives one line, including the trailing newline. */
  readonly write: (line: string) => void;
}

/** Creates a logger. `caller` is the source reported in entries; `child` overrides it. */
export function createSystemLogger(options: SystemLoggerOptions, caller: string): StructuredLogger {
  const { format, write } = options;
  const toLine = formats[format];
  // Only --audit-log may turn the audit log off. A terminal keeps no record, so the level applies there.
  const ignoresLevel = caller === auditCaller && format !== "friendly";
  return {
    log(level, message, fields = {}) {
      if (!ignoresLevel && logLevelRank[level] < logLevelRank[options.level]) return;
      write(`${toLine(level, caller, message, fields)}\n`);
    },
    child: (name) => createSystemLogger(options, name),
  };
}

type ToLine = (level: LogLevel, caller: string, message: string, fields: LogFields) => string;

const toJson = (fields: LogFields): string => escapeControls(JSON.stringify(fields, printable));

/** Messages and fields may contain text from clients, so each format escapes its control characters. */
const formats: { readonly [F in LogFormat]: ToLine } = {
  json: (level, caller, message, fields) => {
    const { level: _l, ts: _t, caller: _c, msg: _m, ...rest } = fields;
    return toJson({ level, ts: new Date().toISOString(), caller, msg: message, ...rest });
  },
  console: (level, caller, message, fields) => {
    const rest = Object.keys(fields).length === 0 ? "" : `\t${toJson(fields)}`;
    return `${new Date().toISOString()}\t${level}\t${caller}\t${escapeControls(message)}${rest}`;
  },
  friendly: (level, _caller, message, fields) => {
    const rest = Object.entries(fields)
      .filter(([, value]) => value !== undefined)
      .map(([name, value]) => ` ${name}=${friendlyValue(value)}`);
    return escapeControls(`${level === "info" ? "" : `${level}: `}${message}${rest.join("")}`);
  },
};

function friendlyValue(value: unknown): string {
  if (value instanceof Error) return value.message;
  if (typeof value === "string") return value;
  return JSON.stringify(value, printable) ?? "undefined";
}

/** JSON replacer that prints a bigint in decimal and an Error with its stack and causes. */
export function printable(_: string, value: unknown): unknown {
  if (typeof value === "bigint") return value.toString();
  if (!(value instanceof Error)) return value;
  const text = value.stack ?? value.message;
  return value.cause === undefined ? text : `${text}\ncaused by: ${String(printable("", value.cause))}`;
}
