// Intended differences from etcdctl 3.5, with their reasons.
import type { Answered } from "./etcdctl-rows.ts";

interface Difference {
  readonly row: RegExp;
  readonly reason: string;
  /** Whether the two results differ only in the intended way. */
  isMeant(ours: Answered, theirs: Answered): boolean;
}

const differences: readonly Difference[] = [
  {
    row: /^-w fields endpoint status$/,
    reason: "repeats RaftTerm after RaftIndex, as 3.5.30 does; 3.5.37 prints it only in the header",
    isMeant: (ours, theirs) =>
      ours.error === theirs.error &&
      isAlikeButErrors(ours, { ...theirs, stdout: theirs.stdout.replace('"RaftIndex" : 0\n', '$&"RaftTerm" : 0\n') }),
  },
  {
    row: /txn <<< "(\\nlease|foo|mod)/,
    reason: "says what is wrong with the line, where etcdctl repeats it or its usage",
    isMeant: (ours, theirs) => isAlikeButErrors(ours, theirs) && ours.error.startsWith("Error: "),
  },
  {
    row: /--cacert/,
    reason: "says which file cannot be read in Node's words",
    isMeant: (ours, theirs) => isAlikeButErrors(ours, theirs) && ours.error.includes("/nonexistent"),
  },
  {
    row: /./,
    reason: "of an error that is none of etcd's own, etcdctl shows the gRPC status, too",
    isMeant: (ours, theirs) => isAlikeButErrors(ours, theirs) && ours.error === theirs.error.replace(grpcStatus, ""),
  },
];

/** Only stderr may differ; stdout and the exit status must match. */
const isAlikeButErrors = (ours: Answered, theirs: Answered): boolean =>
  ours.status === theirs.status && ours.stdout === theirs.stdout;

const grpcStatus = /rpc error: code = \w+ desc = /g;

export function allowed(row: string, ours: Answered, theirs: Answered): boolean {
  return differences.some((difference) => difference.row.test(row) && difference.isMeant(ours, theirs));
}
