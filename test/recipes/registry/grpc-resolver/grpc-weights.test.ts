// Tests of weight emulation by repeated entries.
// A custom load balancer would depend on interfaces that change between minor versions of grpc-js.
import assert from "node:assert/strict";
import { test } from "node:test";
import { repeatByWeight } from "../../../../recipes/registry/grpc-resolver/grpc-weights.ts";
import { fc } from "../../../support/fast-check.ts";

const repeated = (...weights: readonly number[]): string =>
  repeatByWeight(weights.map((weight, index) => ({ entry: "abcdefg"[index]!, weight }))).join("");

test("entries are as few as the weights allow, and evenly spread", () => {
  assert.equal(repeated(1, 1, 1), "abc");
  assert.equal(repeated(0.1, 0.1), "ab");
  assert.equal(repeated(0, 0), "ab");
  assert.equal(repeated(0, 7), "b");
  assert.equal(repeated(3, 1), "aaba");
  assert.equal(repeated(1.5, 1), "ababa");
  assert.equal(repeated(), "");
});

test("shares are accurate to 10% if the lightest weight is at least 1%, and never zero", async () => {
  const weights = fc.array(fc.double({ min: 1, max: 1000, noNaN: true }), { minLength: 1, maxLength: 50 });
  await fc.assert(
    fc.property(weights, (drawn) => {
      const entries = repeatByWeight(drawn.map((weight, entry) => ({ entry, weight })));
      assert(entries.length <= 1250);
      const total = drawn.reduce((sum, weight) => sum + weight, 0);
      const isPromised = Math.min(...drawn) >= total / 100;
      for (const [entry, weight] of drawn.entries()) {
        const count = entries.filter((other) => other === entry).length;
        assert(count >= 1);
        if (isPromised) assert(Math.abs(count / entries.length / (weight / total) - 1) <= 0.1);
      }
    }),
  );
});
