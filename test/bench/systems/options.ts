// The command line that `jobs` and `features` share.
import { numberOf, type parseFlags, selectionOf } from "../options.ts";
import { targetFlags } from "../target.ts";
import type { SystemName } from "./systems.ts";

export const comparisonUsage = (systems: readonly SystemName[]): string => `\
  --rows A,B      default all
  --systems A,B   default ${systems.join(",").toLowerCase()}
  --baseline DIR  adds the server and packaged client of another built checkout
  --etcd DIR      the directory of etcd; default that of scripts/get-etcd 3.7
  --runs N        default 3; the systems take turns, and medians are shown
  --warm-up N     the minimum seconds of load on each new cluster, which continues until its speed is steady; default 5
  --out FILE      also writes the samples as JSON
  --help
`;

const text = { type: "string" } as const;
export const comparisonFlags = { ...targetFlags, rows: text, systems: text, "warm-up": text, out: text };

export function comparisonOf<Flags extends ReturnType<typeof parseFlags<typeof comparisonFlags>>>(
  flags: Flags,
  choices: readonly SystemName[],
) {
  const systems = selectionOf("systems", flags.systems, choices);
  if (flags.baseline !== undefined) systems.push("baseline");
  return {
    ...flags,
    systems,
    runs: numberOf("runs", flags.runs ?? "3", 1),
    warmUpMs: 1000 * numberOf("warm-up", flags["warm-up"] ?? "5", 0),
  };
}
