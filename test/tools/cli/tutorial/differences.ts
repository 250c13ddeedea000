// Intended differences from etcd 3.5 in the tutorial, with their reasons.
import type { CommandResult } from "../commands/etcdctl-rows.ts";

interface Difference {
  readonly step: RegExp;
  readonly reason: string;
  /** Removes this difference from Quorate's result. */
  normalize(ours: CommandResult): CommandResult;
}

const differences: readonly Difference[] = [
  {
    step: /curl \/version/,
    reason: "also reports the storage version, as etcd does since 3.6",
    normalize: (ours) => ({ ...ours, stdout: ours.stdout.replace(/,"storage":"[\d.]+"/, "") }),
  },
  {
    step: /snapshot status/,
    reason: "counts keys instead of database rows and adds the storage version, as etcdutl does since 3.6",
    normalize: (ours) => ({
      ...ours,
      stdout: ours.stdout
        .replace(/^[0-9a-f]+, 23, 3, SIZE, $/m, "HASH, 23, 34, SIZE")
        .replace(/23 │3 │SIZE │ ?│/, "23 │34 │SIZE │")
        .replace("VERSION │", "")
        .replace(/─[┬┼┴](?=─[┐┤┘])/g, ""),
    }),
  },
  {
    step: /snapshot restore/,
    reason: "prints how to start the member, whereas etcdutl prints log lines",
    normalize: (ours) => (ours.error.includes("\nStart the member with ") ? { ...ours, error: "" } : ours),
  },
  {
    step: /./,
    reason: "prints a hint when auth is enabled and no user is given",
    normalize: (ours) => ({ ...ours, error: ours.error.replace(/\nAuthentication is enabled: .*/, "") }),
  },
  {
    step: /./,
    reason: "names the permissions that a denied request needs",
    normalize: (ours) => ({ ...ours, error: ours.error.replace(/\nThe request needs .*/, "") }),
  },
];

/** Removes all intended differences from Quorate's result. */
export const withoutDifferences = (step: string, ours: CommandResult): CommandResult =>
  differences
    .filter((difference) => difference.step.test(step))
    .reduce((result, { normalize }) => normalize(result), ours);
