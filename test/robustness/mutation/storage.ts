// Mutants of the storage backend, each named after the rule that it violates.
import type { Mutant } from "./mutant.ts";

export const storageMutants: readonly Mutant[] = [
  {
    name: "storage/layer-dropped-early",
    description: "Rows cannot be read while they are being flushed.",
    file: "server/core/storage/buffered-backend.ts",
    line: "await this.#store.write(this.#sealed.batch(), () => {",
    broken:
      "const sealed = this.#sealed;\n    this.#sealed = undefined;\n    await this.#store.write(sealed.batch(), () => {",
  },
  {
    name: "storage/failed-flush-forgotten",
    description: "Rows are dropped instead of retried after a flush fails.",
    file: "server/core/storage/buffered-backend.ts",
    line: "this.#deletedRanges[table].clear();\n    });",
    broken:
      "this.#deletedRanges[table].clear();\n    }).catch((error) => {\n      this.#sealed = undefined;\n      throw error;\n    });",
  },
  {
    name: "storage/load-keeps-buffer",
    description: "Buffered rows written before a snapshot was loaded shadow the snapshot.",
    file: "server/core/storage/buffered-backend.ts",
    line: "      this.#active = new Layer();\n      this.#sealed = undefined;",
    broken: "      this.#sealed = undefined;",
  },
  {
    name: "storage/oldest-files-count",
    description: "After a crash during defragmentation, the superseded store is reopened.",
    file: "server/core/storage/generations.ts",
    line: "Math.max(1, highest(storeDir, generationName))",
    broken: "1",
  },
  {
    name: "storage/commit-failure-ignored",
    description:
      "After a failed directory fsync, the member keeps writing to the store that defragmentation superseded.",
    file: "server/core/storage/generations.ts",
    line: 'throw new StorageError("io", `failed to commit',
    broken: 'throw new StorageError("rolled-back", `failed to commit',
  },
  {
    name: "storage/copy-truncates-values",
    description: "Defragmentation truncates large values.",
    file: "server/core/storage/lmdb-copy-worker.ts",
    line: "table.putSync(key, value, append);",
    broken: "table.putSync(key, value.subarray(0, 65536), append);",
  },
];
