// Mutants of watch delivery, each named after the rule that it violates.
import type { Mutant } from "./mutant.ts";

export const watchMutants: readonly Mutant[] = [
  {
    name: "watch/full-queue-drops",
    description: "A batch is dropped when a slow watcher's queue is full.",
    file: "server/core/watch/watch-hub.ts",
    line: "else notQueued.push([watcher, offered]);",
    broken: "else watcher.nextRevision = revision + 1;",
  },
  {
    name: "watch/compaction-skips",
    description: "A watcher skips compacted revisions instead of being cancelled.",
    file: "server/core/watch/watch-hub.ts",
    line: "if (watcher.nextRevision >= compactRevision) continue;",
    broken: "watcher.nextRevision = Math.max(watcher.nextRevision, compactRevision);\n      if (true) continue;",
  },
  {
    name: "watch/snapshot-skips",
    description: "Watchers miss the revisions that an installed snapshot covers.",
    file: "server/core/watch/watch-hub.ts",
    line: "watcher.nextRevision = Math.max(watcher.nextRevision, previous + 1);",
    broken: "watcher.nextRevision = this.#notifiedRevision + 1;",
  },
  {
    name: "watch/snapshot-repeats",
    description: "Watchers receive duplicate events after a snapshot is installed.",
    file: "server/core/watch/watch-hub.ts",
    line: "watcher.nextRevision = Math.max(watcher.nextRevision, previous + 1);",
    broken: "watcher.nextRevision = Math.max(1, previous - 5);",
  },
  {
    name: "watch/future-ignored",
    description: "A watcher with a future start revision receives earlier events.",
    file: "server/core/watch/watch-hub.ts",
    line: "if (watcher.nextRevision > revision) return;",
    broken: "",
  },
  {
    name: "watch/progress-ahead",
    description: "A progress notification is sent while watchers are unsynced.",
    file: "server/core/watch/watch-hub.ts",
    line: 'if (watcher.state !== "synced" || watcher.nextRevision > revision + 1) return;',
    broken: "",
  },
  {
    name: "watch/progress-late",
    description: "Events that follow a progress notification are merged into a response that precedes it.",
    file: "server/core/watch/watch-stream.ts",
    line: "if (open !== undefined && open.bytes < this.#limits.maxJoinBytes && open.noticesBefore === this.#notices) {",
    broken: "if (open !== undefined && open.bytes < this.#limits.maxJoinBytes) {",
  },
  {
    name: "watch/revision-split",
    description: "A large revision is split across responses.",
    file: "server/core/watch/watch-stream.ts",
    line: "this.#join(watcher, encoded, headerRevision);",
    broken:
      "for (const event of encoded.events) this.#join(watcher, { events: [event], bytes: event.length }, headerRevision);",
  },
  {
    name: "watch/replay-skips-start",
    description: "A watcher of one key misses a change at its start revision.",
    file: "server/core/watch/watch-hub.ts",
    line: "version.modRevision < startRevision",
    broken: "version.modRevision <= startRevision",
  },
  {
    name: "watch/displaced-cancelled",
    description: "Watchers that replay a large revision from history are cancelled by a compaction right after it.",
    file: "server/core/watch/watch-hub.ts",
    line: "this.#displaced.watchers.add(watcher);",
    broken: "this.#addUnsynced(watcher);",
  },
];
