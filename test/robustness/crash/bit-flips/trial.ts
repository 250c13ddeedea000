// Runs trials of the sweep in a process of its own, because LMDB may crash or hang on a damaged file.
import { closeSync, cpSync, openSync, readSync, rmSync, writeSync } from "node:fs";
import { join } from "node:path";
import { CorruptRecordError } from "../../../../server/core/state/errors.ts";
import { KeyValueBlocks } from "../../../../server/core/state/mvcc/key-value-blocks.ts";
import { StateMachine } from "../../../../server/core/state/state-machine.ts";
import { StorageError } from "../../../../server/core/storage/backend.ts";
import { openBackend, queriesOf, writeMore } from "./sample-store.ts";

export interface Trial {
  /** Undefined for the intact store, whose answers are the expected ones. */
  readonly bit: number | undefined;
  /** The bit flips in a closed store, in one whose rows have all been read, or before a flush. */
  readonly when: "closed" | "read" | "flush";
}

/** `unnamed` is an error that does not identify corruption. Only `done` ends a trial. */
export interface Report {
  readonly kind: "wrong" | "detected" | "unnamed" | "done";
  readonly detail: string;
}

const [pristine, dir] = process.argv.slice(2) as [string, string];
const expected = new Map<string, string>();
/** Synchronous, so that a crash cannot hide an earlier wrong answer. */
const report = (kind: Report["kind"], detail = ""): void => void writeSync(1, `${JSON.stringify({ kind, detail })}\n`);

function reportError(error: unknown): void {
  const isNamed = error instanceof CorruptRecordError || (error instanceof StorageError && error.code === "corrupt");
  report(isNamed ? "detected" : "unnamed", String(error));
}

function flip(bit: number | undefined): void {
  if (bit === undefined) return;
  const descriptor = openSync(join(dir, "store", "gen-1", "data.mdb"), "r+");
  const byte = Buffer.alloc(1);
  readSync(descriptor, byte, 0, 1, bit >>> 3);
  writeSync(descriptor, Buffer.of(byte[0]! ^ (1 << (bit & 7))), 0, 1, bit >>> 3);
  closeSync(descriptor);
}

function serialize(this: Record<string, unknown>, name: string, value: unknown): unknown {
  const original = this[name];
  if (original instanceof KeyValueBlocks) return [...original];
  if (original instanceof Uint8Array) return Buffer.from(original).toString("latin1");
  return typeof value === "bigint" ? String(value) : value;
}

function ask(machine: StateMachine, { bit, when }: Trial): void {
  const errors = new Map<string, unknown>();
  for (const [name, query] of queriesOf(machine)) {
    try {
      const answer = JSON.stringify(query(), serialize);
      if (bit === undefined) expected.set(`${when} ${name}`, answer);
      else if (answer !== expected.get(`${when} ${name}`)) report("wrong", name);
    } catch (error) {
      errors.set((error as Error).name, error);
    }
  }
  for (const error of errors.values()) reportError(error);
}

async function run(trial: Trial): Promise<void> {
  rmSync(dir, { recursive: true, force: true });
  cpSync(pristine, dir, { recursive: true });
  if (trial.when !== "read") flip(trial.bit);
  const backend = await openBackend(dir);
  try {
    const machine = new StateMachine(backend);
    if (trial.when === "flush") await writeMore(machine, backend);
    if (trial.when === "read") {
      for (const [, query] of queriesOf(machine)) query();
      flip(trial.bit);
    }
    ask(machine, trial);
  } finally {
    await backend.close();
  }
}

process.on("message", (trial: Trial) => {
  void run(trial)
    .catch(reportError)
    .then(() => report("done"));
});
