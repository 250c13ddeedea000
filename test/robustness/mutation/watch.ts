// Mutants of watch delivery, each named after the rule that it violates.
import type { Mutant } from "./mutant.ts";

export const watchMutants: readonly Mutant[] = [
  {
    name: "watch/full-queue-drops",
    description: "A batch that a slow watcher's queue has no room for is passed over.",
    file: "server/watch/watch-hub.ts",
    line: "else notQueued.push([watcher, offered]);",
    broken: "else watcher.nextRevision = revision + 1;",
  },
  {
    name: "watch/compaction-skips",
    description: "A watcher whose history was compacted goes on behind the gap.",
    file: "server/watch/watch-hub.ts",
    line: "if (watcher.nextRevision >= compactRevision || this.#displaced?.watchers.has(watcher) === true) continue;",
    broken: "watcher.nextRevision = Math.max(watcher.nextRevision, compactRevision);\n      if (true) continue;",
  },
  {
    name: "watch/snapshot-skips",
    description: "Watchers go on behind a snapshot without what it has skipped.",
    file: "server/watch/watch-hub.ts",
    line: "watcher.nextRevision = Math.max(watcher.nextRevision, previous + 1);",
    broken: "watcher.nextRevision = this.#notifiedRevision + 1;",
  },
  {
    name: "watch/snapshot-repeats",
    description: "A snapshot makes watchers start again where they had been.",
    file: "server/watch/watch-hub.ts",
    line: "watcher.nextRevision = Math.max(watcher.nextRevision, previous + 1);",
    broken: "watcher.nextRevision = Math.max(1, previous - 5);",
  },
  {
    name: "watch/future-ignored",
    description: "A watcher that asked for later revisions gets those before as well.",
    file: "server/watch/watch-hub.ts",
    line: "if (watcher.nextRevision > revision) return;",
    broken: "",
  },
  {
    name: "watch/progress-ahead",
    description: "Progress is reported over watchers that are behind.",
    file: "server/watch/watch-hub.ts",
    line: 'if (watcher.state !== "synced" || watcher.nextRevision > revision + 1) return;',
    broken: "",
  },
  {
    name: "watch/progress-late",
    description: "Events from behind a progress notice are joined to a message in front of it.",
    file: "server/watch/watch-stream.ts",
    line: "if (open !== undefined && open.bytes < this.#limits.joinBytesMax && open.noticesBefore === this.#notices) {",
    broken: "if (open !== undefined && open.bytes < this.#limits.joinBytesMax) {",
  },
  {
    name: "watch/revision-split",
    description: "A revision is cut in two when its message is large.",
    file: "server/watch/watch-stream.ts",
    line: "this.#join(watcher, encoded, headerRevision);",
    broken:
      "for (const event of encoded.events) this.#join(watcher, { events: [event], bytes: event.length }, headerRevision);",
  },
  {
    name: "watch/displaced-cancelled",
    description: "Watchers that read a wide revision from history are cancelled by a compaction right behind it.",
    file: "server/watch/watch-hub.ts",
    line: "this.#displaced.watchers.add(watcher);",
    broken: "",
  },
];
