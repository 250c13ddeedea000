// Intended differences from etcdctl 3.5, with their reasons.
import type { CommandResult } from "./etcdctl-rows.ts";

interface Difference {
  readonly row: RegExp;
  readonly reason: string;
  /** Whether the two results differ only in the intended way. */
  matches(ours: CommandResult, theirs: CommandResult): boolean;
}

const differences: readonly Difference[] = [
  {
    row: /^-w fields endpoint status$/,
    reason: "prints RaftTerm only in the header, as 3.5.37 and 3.7 do; 3.5.30 repeats it after RaftIndex",
    matches: (ours, theirs) =>
      ours.error === theirs.error &&
      differsOnlyInStderr(ours, {
        ...theirs,
        stdout: theirs.stdout.replace('"RaftIndex" : 0\n"RaftTerm" : 0\n', '"RaftIndex" : 0\n'),
      }),
  },
  {
    row: /txn <<< "(\\nlease|foo|mod)/,
    reason: "explains the syntax error, whereas etcdctl prints the line or its usage",
    matches: (ours, theirs) => differsOnlyInStderr(ours, theirs) && ours.error.startsWith("Error: "),
  },
  {
    row: /--cacert/,
    reason: "reports the unreadable file with Node's error message",
    matches: (ours, theirs) => differsOnlyInStderr(ours, theirs) && ours.error.includes("/nonexistent"),
  },
  {
    row: /./,
    reason: "etcdctl also prints the gRPC status for errors that etcd does not define",
    matches: (ours, theirs) => differsOnlyInStderr(ours, theirs) && ours.error === theirs.error.replace(grpcStatus, ""),
  },
];

/** Only stderr may differ; stdout and the exit status must match. */
const differsOnlyInStderr = (ours: CommandResult, theirs: CommandResult): boolean =>
  ours.status === theirs.status && ours.stdout === theirs.stdout;

const grpcStatus = /rpc error: code = \w+ desc = /g;

export function allowed(row: string, ours: CommandResult, theirs: CommandResult): boolean {
  return differences.some((difference) => difference.row.test(row) && difference.matches(ours, theirs));
}
