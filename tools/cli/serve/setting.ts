// A flag value with its source, and the errors found while validating settings.

import { redactUrl } from "../../../lib/text/redact-url.ts";
import type { Flag } from "../flag.ts";

/** Sources of settings, from highest to lowest precedence. */
export const sources = ["command line", "QUORATE_ environment", "ETCD_ environment", "file", "image default"] as const;
export type Source = (typeof sources)[number];

export interface Setting {
  readonly flag: Flag;
  readonly text: string;
  readonly source: Source;
  /** The setting's name in its source: `--name`, `QUORATE_NAME` or `name in etcd.conf.yml`. */
  readonly label: string;
  /** The YAML key of a setting from a configuration file, without the keys of the mappings around it. */
  readonly fileKey?: string;
}

export type SettingName = Pick<Setting, "label" | "fileKey">;

/** Formats an assignment of `value` to a setting, in the syntax of its source. */
export const formatAssignment = ({ label, fileKey }: SettingName, value: string): string =>
  fileKey === undefined ? `${label}=${value}` : `${fileKey}: ${value}`;

/** A configuration error that prevents the member from starting. */
export interface Problem {
  readonly label: string;
  readonly found: string;
  readonly expected: string;
  /** What to try, usually a corrected setting. */
  readonly suggestion: string;
}

/** The result of parsing one source. Warnings do not prevent startup. */
export interface Settings {
  readonly settings: readonly Setting[];
  readonly problems: readonly Problem[];
  readonly warnings: readonly string[];
}

/** Formats configuration errors for stderr. A warning may explain an error, as that of a mistyped key does. */
export function formatProblems(problems: readonly Problem[], warnings: readonly string[] = []): string {
  const count = problems.length === 1 ? "1 error" : `${problems.length} errors`;
  const blocks = problems.map(
    ({ label, found, expected, suggestion }) =>
      `\n  ${label}\n    found:     ${found}\n    expected:  ${expected}\n    try:       ${suggestion}\n`,
  );
  // A misplaced join token ends up here as an argument or a path.
  const report = [...blocks, ...warnings.map((warning) => `\n  warning: ${warning}\n`)]
    .join("")
    .replace(/\w*:\S*@\S*/g, redactUrl)
    .replace(/(qrt1\.\w+\.)[\w.-]+/g, "$1(hidden)");
  return `quorate: invalid configuration (${count})\n${report}\nRun 'quorate serve --help' for a list of flags.\n`;
}
