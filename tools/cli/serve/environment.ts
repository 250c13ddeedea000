// Reads flags from environment variables: `--data-dir` is QUORATE_DATA_DIR or ETCD_DATA_DIR. Container images set their
// defaults with QUORATE_DEFAULT_ variables, which have the lowest precedence.

import type { Environment } from "../client/flag-values.ts";
import { nearestName } from "../nearest-name.ts";
import { flagsByName } from "./flags-table.ts";
import type { Setting, Settings, Source } from "./setting.ts";

// Known variables that do not correspond to a flag.
const others = new Set([
  "QUORATE_API_VERSION",
  "ETCD_UNSUPPORTED_ARCH",
  "ETCD_VERIFY",
  "ETCD_CLIENT_DEBUG",
  "ETCDCTL_API",
]);

/** Order matters: the first matching prefix wins. */
const prefixes: readonly { readonly prefix: string; readonly source: Source }[] = [
  { prefix: "QUORATE_DEFAULT_", source: "image default" },
  { prefix: "QUORATE_", source: "QUORATE_ environment" },
  { prefix: "ETCD_", source: "ETCD_ environment" },
];

const prefixOf = (name: string): string | undefined => prefixes.find(({ prefix }) => name.startsWith(prefix))?.prefix;

export const variableOf = (prefix: string, name: string): string => prefix + name.toUpperCase().replaceAll("-", "_");

/** Empty variables are treated as unset. */
export function parseEnvironment(environment: Environment): Settings {
  const settings: Setting[] = [];
  const warnings: string[] = [];
  for (const { prefix, source } of prefixes) {
    const flags = new Map(
      [...flagsByName.values()]
        .filter((flag) => flag.isCommandLineOnly !== true && flag.effect.kind !== "ignored")
        .map((flag) => [variableOf(prefix, flag.name), flag]),
    );
    for (const label of Object.keys(environment).filter((name) => prefixOf(name) === prefix)) {
      const text = environment[label] ?? "";
      const flag = flags.get(label);
      if (flag !== undefined && text.trim() !== "") settings.push({ flag, text, source, label });
      else if (flag === undefined && !others.has(label)) {
        const near = nearestName(label, [...flags.keys()]);
        warnings.push(
          `unrecognized environment variable ${label}${near === undefined ? "" : `; did you mean ${near}?`}`,
        );
      }
    }
  }
  return { settings, problems: [], warnings };
}
