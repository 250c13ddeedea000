import assert from "node:assert/strict";
import { test } from "node:test";
import { Canceler, onAbort } from "../../lib/async/abort.ts";
import { TransientMap } from "../../lib/collections/transient-map.ts";
import { fc } from "../support/fast-check.ts";

/** Long enough for several copies. `null` deletes the key. */
const changes = fc.array(fc.tuple(fc.nat(40), fc.option(fc.nat(), { freq: 2 })), { minLength: 600, maxLength: 1000 });

test("a TransientMap has the entries and the order of a Map", async () => {
  await fc.assert(
    fc.property(changes, (steps) => {
      const [actual, expected] = [new TransientMap<number, number>(), new Map<number, number>()];
      for (const [key, value] of steps) {
        if (value === null) assert.equal(actual.delete(key), expected.delete(key));
        else for (const map of [actual, expected]) map.set(key, value);
        assert.equal(actual.size, expected.size);
      }
      const entries = [...actual.keys()].map((key) => [key, actual.get(key)]);
      assert.deepEqual(entries, [...expected]);
    }),
  );
});

for (const create of [() => new Canceler(), () => new AbortController()]) {
  test(`${create().constructor.name}: an abort runs each callback once, unless an earlier one has removed it`, () => {
    const controller = create();
    const signal = controller instanceof Canceler ? controller : controller.signal;
    const indexes = Array.from({ length: 500 }, (_, index) => index);
    const called: number[] = [];
    const removals: (() => void)[] = indexes.map((index) =>
      onAbort(signal, () => {
        called.push(index);
        removals[index + 1]!();
      }),
    );
    controller.abort();
    assert.deepEqual(
      called,
      indexes.filter((index) => index % 2 === 0),
    );
  });
}
