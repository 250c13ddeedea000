// Mutants of the WAL, each named after the rule that it violates.
import type { Mutant } from "./mutant.ts";

export const walMutants: readonly Mutant[] = [
  {
    name: "log/acknowledged-before-sync",
    description: "A save is reported as durable without an fsync.",
    file: "server/core/wal/wal.ts",
    line: "segment.file.writeDurably(bytes, offset)",
    broken: "segment.file.write(bytes, offset)",
  },
  {
    name: "log/failed-sync-forgotten",
    description: "A save is reported as durable although its fsync failed.",
    file: "server/core/wal/wal.ts",
    line: "segment.file.writeDurably(bytes, offset)",
    broken: "segment.file.writeDurably(bytes, offset).catch(() => undefined)",
  },
  {
    name: "log/vote-not-saved",
    description: "A hard state that is saved without entries loses its vote.",
    file: "server/core/wal/wal.ts",
    line: "this.#unwritten.addHardState(save.hardState);",
    broken:
      "const vote = save.entries.length === 0 ? undefined : save.hardState.vote;\n    this.#unwritten.addHardState({ ...save.hardState, vote });",
  },
  {
    name: "log/short-segment-accepted",
    description: "A truncated segment is taken for the end of the log.",
    file: "server/core/wal/recover.ts",
    line: "if (file.sizeBytes() < segmentBytes) throw",
    broken: "if (false) throw",
  },
  {
    name: "log/lost-segment-unseen",
    description: "A WAL without its last segment is taken for complete.",
    file: "server/core/wal/recover.ts",
    line: "else if (hasSuccessor(file))",
    broken: "else if (false)",
  },
  {
    name: "log/damage-taken-for-torn",
    description: "Corrupt durable entries are truncated as if they were a torn write.",
    file: "server/core/wal/recover.ts",
    line: 'if (frame.kind === "damaged" || !isLast || hasDataAfter) {',
    broken: 'if (isLast) return bytes.length - offset;\n  if (frame.kind === "damaged" || !isLast || hasDataAfter) {',
  },
  {
    name: "log/torn-tail-refused",
    description: "A torn write is reported as corruption.",
    file: "server/core/wal/recover.ts",
    line: 'if (frame.kind === "damaged" || !isLast || hasDataAfter) {',
    broken: "if (true) {",
  },
  {
    name: "log/releases-overtake",
    description: "A segment release starts before the previous one has finished.",
    file: "server/core/wal/wal.ts",
    line: "this.#removing = this.#removing.then(() => this.#remove(gone));",
    broken: "this.#removing = this.#remove(gone);",
  },
  {
    name: "log/snapshot-digest-ignored",
    description: "A snapshot that was corrupted in transit is installed.",
    file: "server/core/wal/snapshot-store.ts",
    line: "if (!this.#tail.equals(this.#hash.digest())) throw",
    broken: "if (false) throw",
  },
];
