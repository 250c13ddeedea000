// Mutants of the WAL, each named after the rule that it violates.
import type { Mutant } from "./mutant.ts";

export const walMutants: readonly Mutant[] = [
  {
    name: "log/acknowledged-before-sync",
    description: "A save is reported as durable when it is only written.",
    file: "server/wal/wal.ts",
    line: "segment.file.writeDurably(bytes, offset)",
    broken: "segment.file.write(bytes, offset)",
  },
  {
    name: "log/failed-sync-forgotten",
    description: "A save that the disk failed to make durable is reported as durable.",
    file: "server/wal/wal.ts",
    line: "segment.file.writeDurably(bytes, offset)",
    broken: "segment.file.writeDurably(bytes, offset).catch(() => undefined)",
  },
  {
    name: "log/vote-not-saved",
    description: "A hard state without entries keeps its term and forgets whom it voted for.",
    file: "server/wal/wal.ts",
    line: "this.#unwritten.addHardState(save.hardState);",
    broken:
      "const vote = save.entries.length === 0 ? undefined : save.hardState.vote;\n    this.#unwritten.addHardState({ ...save.hardState, vote });",
  },
  {
    name: "log/damage-taken-for-torn",
    description: "Entries that were durable and are damaged are cut off as if they had never been.",
    file: "server/wal/recover.ts",
    line: 'if (frame.kind === "damaged" || !isLast || isFollowed) {',
    broken: 'if (isLast) return bytes.length - offset;\n  if (frame.kind === "damaged" || !isLast || isFollowed) {',
  },
  {
    name: "log/torn-tail-refused",
    description: "A write that a crash cut short is taken for damage.",
    file: "server/wal/recover.ts",
    line: 'if (frame.kind === "damaged" || !isLast || isFollowed) {',
    broken: "if (true) {",
  },
  {
    name: "log/releases-overtake",
    description: "A release of files goes on while an earlier one has not ended.",
    file: "server/wal/wal.ts",
    line: "this.#removing = this.#removing.then(() => this.#remove(gone));",
    broken: "this.#removing = this.#remove(gone);",
  },
  {
    name: "log/snapshot-digest-ignored",
    description: "A snapshot that was damaged on its way is installed.",
    file: "server/wal/snapshot-store.ts",
    line: 'if (!isWhole || !digest.equals(hash.digest())) throw damaged("the digest does not match");',
    broken: "",
  },
];
