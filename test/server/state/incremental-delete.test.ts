// Incremental deletes with concurrent and blocked commands.
import assert from "node:assert/strict";
import { test } from "node:test";
import { StateMachine } from "../../../server/state/state-machine.ts";
import type { RowCursor } from "../../../server/storage/backend.ts";
import { BufferedBackend } from "../../../server/storage/buffered-backend.ts";
import { MemoryStore } from "../../../server/storage/memory-store.ts";
import { putOf } from "../../bench/micro/store.ts";

class CountingBackend extends BufferedBackend {
  scans = 0;

  override cursor(...range: Parameters<BufferedBackend["cursor"]>): RowCursor {
    this.scans++;
    return super.cursor(...range);
  }
}

test("a command blocked by an incremental delete is checked once, not on every retry", () => {
  const backend = new CountingBackend(new MemoryStore());
  const machine = new StateMachine(backend);
  for (let i = 1; i <= 1000; i++) machine.apply(i, 1, putOf(`key ${i}`, "value"));
  const deletion = {
    kind: "delete-range",
    range: { kind: "interval", from: "key", to: "kez" },
    wantsPrevious: false,
  } as const;
  assert.equal(machine.begin(1001, 1, deletion), "deleting");
  assert.equal(machine.begin(1002, 1, deletion), "blocked");
  backend.scans = 0;
  for (let turn = 0; turn < 100; turn++) assert.equal(machine.begin(1002, 1, deletion), "blocked");
  assert.equal(backend.scans, 0);
  while (machine.stepDeletion() === undefined);
  const again = machine.begin(1002, 1, deletion);
  assert(typeof again === "object" && again.result.kind === "delete-range" && again.result.deleted === 0);
});
