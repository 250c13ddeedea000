// Log outputs: stderr, stdout and files, with optional size-based rotation.

import type { LogLevel } from "../../../lib/log/logger.ts";
import { type LogRotation, openLogFile, standardStream } from "../../../lib/log/system-log-file.ts";

export interface LogSettings {
  readonly level: LogLevel;
  /** `undefined` selects human-readable output on a terminal and JSON otherwise. */
  readonly format: "json" | "console" | undefined;
  /** `stderr`, `stdout` or file paths. */
  readonly outputs: readonly string[];
  readonly rotation: LogRotation | undefined;
}

export type WriteLine = (line: string) => void;

/** Opens all outputs. @throws Error if a file cannot be opened for writing. */
export function openLogOutputs({ outputs, rotation }: LogSettings): WriteLine {
  const writers = outputs.map((output): WriteLine => {
    if (output === "stderr" || output === "stdout") return standardStream(output);
    return logFile(output, rotation);
  });
  return (line) => {
    for (const write of writers) write(line);
  };
}

/** The returned writer never throws, because a log failure must not stop the member. It reports failures on stderr. */
function logFile(path: string, rotation: LogRotation | undefined): WriteLine {
  const writeStderr = standardStream("stderr");
  const file = openLogFile(path, { rotation }, (action, error) =>
    writeStderr(`failed to ${action}: ${(error as Error).message}\n`),
  );
  return (line) => {
    if (!file.write(line)) writeStderr(line);
  };
}
