// Validates incoming messages. They arrive from the network, so anything that could violate an invariant must be
// rejected before it reaches an assertion.
import type { AppendMessage, Message } from "./message.ts";
import type { EntryId } from "./types.ts";

/** Returns false if a term or index is not a non-negative safe integer, or if entries are not consecutive. */
export function isWellFormed(message: Message): boolean {
  if (!isCounter(message.term)) return false;
  switch (message.type) {
    case "append":
      return isCounter(message.commit) && isEntryId(message.previous) && hasContiguousEntries(message);
    case "append-accepted":
      return isCounter(message.index) && isCounter(message.commit);
    case "append-rejected":
      return isCounter(message.index) && isEntryId(message.hint) && message.hint.index <= message.index;
    case "heartbeat":
    case "heartbeat-response":
      return isCounter(message.commit) && isCounter(message.round);
    case "snapshot":
      return isEntryId(message.snapshot) && message.snapshot.index > 0 && message.snapshot.term <= message.term;
    case "vote-request":
    case "pre-vote-request":
      return isEntryId(message.last) && message.last.term <= message.term;
    case "propose":
      return isCounter(message.session) && isCounter(message.sequence) && message.proposals.length > 0;
    case "propose-rejected":
      return isCounter(message.session) && isCounter(message.sequence) && isCounter(message.count);
    case "read-request":
      return isCounter(message.session) && isCounter(message.id);
    case "read-response":
      return isCounter(message.session) && isCounter(message.id) && isCounter(message.index);
    case "commit-request":
    case "commit-offer":
      return isCounter(message.index);
    case "vote-response":
    case "pre-vote-response":
      return isEntryId(message.committed);
    case "timeout-now":
    case "newer-term":
      return true;
    default:
      message satisfies never;
      return false;
  }
}

function isCounter(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0;
}

function isEntryId(id: EntryId): boolean {
  return isCounter(id.index) && isCounter(id.term);
}

function hasContiguousEntries({ term: messageTerm, previous, entries }: AppendMessage): boolean {
  let { index, term } = previous;
  for (const entry of entries) {
    if (entry.index !== ++index || entry.term < term || !Number.isSafeInteger(entry.term)) return false;
    term = entry.term;
  }
  return term <= messageTerm && Number.isSafeInteger(index);
}
