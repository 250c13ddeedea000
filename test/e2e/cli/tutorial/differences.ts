// Intended differences from etcd 3.5 in the tutorial, with their reasons.
import type { Answered } from "../etcdctl-rows.ts";

interface Difference {
  readonly step: RegExp;
  readonly reason: string;
  /** Removes this difference from Quorate's result. */
  undone(ours: Answered): Answered;
}

const differences: readonly Difference[] = [
  {
    step: /curl \/version/,
    reason: "a member also says which version its data has, as etcd does from 3.6 on",
    undone: (ours) => ({ ...ours, stdout: ours.stdout.replace(/,"storage":"[\d.]+"/, "") }),
  },
  {
    step: /snapshot status/,
    reason: "a file of ours has no rows that speak of the old cluster's members: a restore would drop them",
    undone: (ours) => ({ ...ours, stdout: ours.stdout.replace(/23(, | │)28/, "23$134") }),
  },
  {
    step: /snapshot restore/,
    reason: "says how to start the member, where etcdutl writes a log",
    undone: (ours) => (ours.error.includes("\nStart the member with ") ? { ...ours, error: "" } : ours),
  },
  {
    step: /./,
    reason: "says what to type when the cluster has accounts and nobody said who asks",
    undone: (ours) => ({ ...ours, error: ours.error.replace(/\nAuthentication is enabled: .*/, "") }),
  },
];

/** Removes all intended differences from Quorate's result. */
export const withoutDifferences = (step: string, ours: Answered): Answered =>
  differences.filter((difference) => difference.step.test(step)).reduce((answer, { undone }) => undone(answer), ours);
