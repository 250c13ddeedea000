// Estimates, before a log entry is committed, whether it concerns a watcher.
import type { Command, Operation } from "../state/command.ts";
import { canChangeKeys, decodeEnvelope } from "../state/command-codec.ts";
import type { Event } from "../state/mvcc/events.ts";
import type { WatcherIndex } from "./watcher-index.ts";

/** Never false for an entry that will create an event for one of `watchers`. */
export function isWatchedEntry(watchers: WatcherIndex, data: Uint8Array): boolean {
  return canChangeKeys(data) && isWatched(watchers, decodeEnvelope(data).command);
}

function isWatched(watchers: WatcherIndex, command: Command | Operation): boolean {
  switch (command.kind) {
    case "put":
      return hasWatcher(watchers, { kind: "put", key: command.key });
    case "delete-range":
      // The keys of a range, like those of a lease, are known only when the entry is applied.
      return command.range.kind !== "key" || hasWatcher(watchers, { kind: "delete", key: command.range.key });
    case "lease-revoke":
      return true;
    case "txn":
      return [...command.success, ...command.failure].some((operation) => isWatched(watchers, operation));
    default:
      return false;
  }
}

function hasWatcher(watchers: WatcherIndex, event: Pick<Event, "kind" | "key">): boolean {
  let isFound = false;
  watchers.visitMatching(event, () => {
    isFound = true;
  });
  return isFound;
}
