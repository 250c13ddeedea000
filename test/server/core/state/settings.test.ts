// Cluster settings in the state machine, applied through their log encoding.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { SettingCommand } from "../../../../server/core/state/command.ts";
import { decodeEnvelope, encodeInternalCommand } from "../../../../server/core/state/command-codec.ts";
import { StateMachine } from "../../../../server/core/state/state-machine.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { MemoryStore } from "../../../../server/core/storage/memory-store.ts";

function open() {
  const backend = new BufferedBackend(new MemoryStore());
  const machine = new StateMachine(backend);
  const apply = (change: Omit<SettingCommand, "kind">) => {
    const entry = encodeInternalCommand({ proposer: 1, sequence: 1 }, undefined, { kind: "setting", ...change });
    const { result } = machine.apply(machine.appliedIndex + 1, 1, decodeEnvelope(entry).command);
    return result.kind === "rejected" ? result.error.code : result.kind === "setting" && result.isApplied;
  };
  return { backend, machine, apply };
}

test("settings are stored outside the key space, and an empty value differs from none", () => {
  const { backend, machine, apply } = open();
  for (const name of ["b/ü", "b/a", "a", "gone"]) apply({ name, value: name === "a" ? "" : name });
  apply({ name: "gone", value: undefined });
  assert.equal(machine.mvcc.currentRevision, 1);
  const { settings } = new StateMachine(backend);
  assert.deepEqual(settings.list("b/").flat(), ["b/a", "b/a", "b/ü", "b/ü"]);
  assert.deepEqual([settings.get("a"), settings.get("gone")], ["", undefined]);
});

test("a conditional change requires the expected value", () => {
  const { machine, apply } = open();
  assert.equal(apply({ name: "a", value: "1", expected: { value: "" } }), false);
  assert.equal(apply({ name: "a", value: "2", expected: { value: undefined } }), true);
  assert.equal(apply({ name: "a", value: "3", expected: { value: undefined } }), false);
  assert.equal(apply({ name: "a", value: "4", expected: { value: "2" } }), true);
  assert.equal(machine.settings.get("a"), "4");
});

test("the number and size of settings are limited, and a full table can still be changed", () => {
  const { apply } = open();
  assert.equal(apply({ name: "a", value: "x".repeat(8193) }), "settings-too-large");
  assert.equal(apply({ name: "x".repeat(1025), value: "" }), "settings-too-large");
  for (let i = 0; i < 10_000; i++) assert.equal(apply({ name: `${i}`, value: "" }), true);
  assert.equal(apply({ name: "a", value: "" }), "settings-too-large");
  assert.equal(apply({ name: "0", value: "changed" }), true);
  assert.equal(apply({ name: "0", value: undefined }), true);
  assert.equal(apply({ name: "a", value: "" }), true);
});
