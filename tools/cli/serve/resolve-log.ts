// Resolves the logging flags: outputs, level, format and rotation.

import type { LogLevel } from "../../../lib/log/logger.ts";
import type { LogRotation } from "../../../lib/log/system-log-file.ts";
import { isObject } from "../../../lib/text/json-fields.ts";
import type { LogSettings } from "./log-output.ts";
import type { Problem } from "./setting.ts";
import type { SettingsTable } from "./settings-table.ts";

const mebibyte = 1024 * 1024;
const rotationKeys = ["maxsize", "maxage", "maxbackups", "localtime", "compress"] as const;

export function resolveLog(table: SettingsTable, problems: Problem[]): LogSettings {
  // systemd forwards stderr to the journal.
  const stderrNames = ["default", "systemd/journal"];
  const outputs = table.list("log-outputs").map((output) => (stderrNames.includes(output) ? "stderr" : output));
  if (outputs.length === 0) problems.push(table.problem("log-outputs", "at least one output", "default", "no output"));
  const level = table.string("log-level");
  const formatSetting = table.setting("log-format");
  return {
    level: level === "panic" ? "fatal" : (level as LogLevel),
    format: formatSetting === undefined ? undefined : (formatSetting.text as "json" | "console"),
    outputs: [...new Set(outputs)],
    rotation: table.boolean("enable-log-rotation") ? resolveRotation(table, outputs, problems) : undefined,
  };
}

function resolveRotation(
  table: SettingsTable,
  outputs: readonly string[],
  problems: Problem[],
): LogRotation | undefined {
  const files = outputs.filter((output) => output !== "stderr" && output !== "stdout");
  if (outputs.length !== 1 || files.length !== 1) {
    problems.push({
      label: table.label("enable-log-rotation"),
      found: `log outputs ${outputs.join(", ")}`,
      expected: "a single file in --log-outputs",
      suggestion: "--log-outputs=quorate.log",
    });
  }
  const name = "log-rotation-config-json";
  const fail = (found: string, expected: string): undefined => {
    problems.push(table.problem(name, expected, `'{"maxsize": 100, "maxbackups": 5}'`, found));
  };
  let values: unknown;
  try {
    values = JSON.parse(table.string(name));
  } catch (error) {
    return fail((error as Error).message, "a JSON object");
  }
  if (!isObject(values)) return fail(table.string(name), "a JSON object");
  const numberOf = (key: (typeof rotationKeys)[number]): number => {
    const value = values[key] ?? 0;
    if (typeof value === "number" && Number.isSafeInteger(value) && value >= 0) return value;
    fail(`${key}: ${JSON.stringify(value)}`, "a non-negative integer");
    return 0;
  };
  for (const key of Object.keys(values)) {
    if (!rotationKeys.some((known) => known === key)) fail(`unknown key ${key}`, `one of ${rotationKeys.join(", ")}`);
  }
  const megabytes = numberOf("maxsize");
  return {
    maxSizeBytes: (megabytes === 0 ? 100 : megabytes) * mebibyte,
    maxAgeDays: numberOf("maxage"),
    maxBackups: numberOf("maxbackups"),
    isLocalTime: values["localtime"] === true,
    compresses: values["compress"] === true,
  };
}
