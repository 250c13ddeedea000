// Detects that this member has lost acknowledged entries, for example because its disk was restored from an older copy.
import type { HeartbeatMessage } from "./message.ts";
import type { RaftState } from "./raft-state.ts";

/** The member must never vote or acknowledge again. Unlike an `InvariantError`, this is not a bug. */
export class LostEntriesError extends Error {
  override readonly name = "LostEntriesError";
}

/**
 * A heartbeat's commit index never exceeds what this member acknowledged to that leader in that term, and an
 * acknowledgement is sent only after the entries and the term are durable. Call this before adopting the heartbeat's
 * term.
 *
 * @throws LostEntriesError if the heartbeat contradicts this member's log or term.
 */
export function checkAcknowledged({ log, term: savedTerm }: RaftState, { commit, term }: HeartbeatMessage): void {
  if (term < savedTerm || commit <= log.committed) return;
  // With an older term, the log may be long enough but end in a former leader's entries, which must not be committed.
  if (commit <= log.lastIndex && term === savedTerm) return;
  throw new LostEntriesError(
    `it acknowledged index ${commit} in term ${term}, but its log ends at ${log.lastIndex} and its term is ${savedTerm}`,
  );
}
