// Compares the mirror with the history of a store, for any division of that history into deltas, diffs and full states.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { WatchBatch, WatchEvent } from "../../../sdk/index.ts";
import { RangeMirror } from "../../../sdk/watch/range-mirror.ts";
import { fc } from "../../support/fast-check.ts";

/** `null` deletes the key, and the mirror takes 0 for a tombstone. */
const transaction = fc.dictionary(fc.constantFrom("a", "b", "c"), fc.constantFrom(null, 0, 1, 2), { minKeys: 1 });
const history = fc.array(
  fc.tuple(fc.constantFrom("delta", "diff", "full"), fc.array(transaction, { minLength: 1, maxLength: 4 })),
);

const eventOf = (key: string, value: number | null, modRevision: bigint) =>
  ({ key, modRevision, type: value === null ? "delete" : "put", kv: { key, value } }) as WatchEvent<number>;
const createMirror = () => new RangeMirror<number, number>(({ value }) => value || undefined);

test("the mirror shows each state of the store, and its changes lead from one to the next", async () => {
  const property = fc.property(history, (batches) => {
    const [whole, stepped] = [createMirror(), createMirror()];
    const store = new Map<string, number | null>();
    const replayed = new Map<string, number | undefined>();
    const visible = (map: Map<string, unknown>) => new Map([...map].filter(([, value]) => value));
    let revision = 0n;
    for (const [how, transactions] of batches) {
      const previous = new Map(store);
      const deltas: WatchEvent<number>[] = [];
      const states = transactions.map((writes) => {
        revision++;
        for (const [key, value] of Object.entries(writes)) {
          store.set(key, value);
          deltas.push(eventOf(key, value, revision));
        }
        return [revision, visible(store)];
      });
      const listed = [...store].filter(([key, value]) => value !== (how === "full" ? null : previous.get(key)));
      const batch: WatchBatch<number> = {
        kind: how === "delta" ? "delta" : "resync",
        events: how === "delta" ? deltas : listed.map(([key, value], at) => eventOf(key, value, BigInt(at))),
        isFullState: how === "full",
        revision,
        header: undefined,
      };
      const seen = Array.from(stepped.applyByRevision(batch), (at) => [at, new Map(stepped.entries)]);
      assert.deepEqual(seen, how === "delta" ? states : states.slice(-1));
      for (const { key, before, after } of whole.apply(batch)) {
        assert.equal(before, replayed.get(key));
        replayed.set(key, after);
      }
      assert.deepEqual([whole.entries, visible(replayed)], [visible(store), visible(store)]);
    }
  });
  await fc.assert(property, { numRuns: 300 });
});

test("an invalid value keeps the last valid one, also in a full state", () => {
  for (const isFullState of [false, true]) {
    const mirror = createMirror();
    for (const event of [eventOf("a", 1, 1n), { key: "a", type: "invalid" } as WatchEvent<number>]) {
      mirror.apply({ kind: "resync", revision: 1n, events: [event], isFullState, header: undefined });
    }
    assert.deepEqual([...mirror.entries], [["a", 1]]);
  }
});
