// The variables of /debug/vars. The names follow Go's expvar and etcd where Node.js has an equivalent.
import { getHeapStatistics } from "node:v8";
import { maxDescriptors } from "../../../lib/process/system-descriptors.ts";
import type { Replica } from "../../core/replica/replica.ts";
import { redactedArguments } from "./debug-handler.ts";

const hex = (id: bigint | undefined): string => (id ?? 0n).toString(16);
const roles = {
  leader: "StateLeader",
  follower: "StateFollower",
  candidate: "StateCandidate",
  "pre-candidate": "StatePreCandidate",
} as const;
const progressStates = { probe: "StateProbe", replicate: "StateReplicate", snapshot: "StateSnapshot" } as const;

export function debugVariables(replica: Pick<Replica, "raftStatus">): { readonly [name: string]: unknown } {
  const limit = maxDescriptors();
  const { id, term, vote, commit, leader, role, applied, progress, transferee } = replica.raftStatus();
  return {
    cmdline: redactedArguments(),
    file_descriptor_limit: Number.isFinite(limit) ? limit : 0,
    memstats: memoryStatistics(),
    "raft.status": {
      id: hex(id),
      term,
      vote: hex(vote),
      commit,
      lead: hex(leader),
      raftState: roles[role],
      applied,
      progress: Object.fromEntries(
        progress.map(({ id: member, match, next, state }) => [
          hex(member),
          { match, next, state: progressStates[state] },
        ]),
      ),
      leadtransferee: hex(transferee),
    },
  };
}

function memoryStatistics(): { readonly [name: string]: number } {
  const { rss, heapTotal, heapUsed, external } = process.memoryUsage();
  const { malloced_memory: malloced } = getHeapStatistics();
  return {
    Alloc: heapUsed,
    Sys: rss,
    HeapAlloc: heapUsed,
    HeapSys: heapTotal,
    HeapInuse: heapUsed,
    HeapIdle: heapTotal - heapUsed,
    OtherSys: external + malloced,
  };
}
