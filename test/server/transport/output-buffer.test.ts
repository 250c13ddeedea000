// Tests that the output buffer preserves order and never overwrites bytes that a socket still references.
import assert from "node:assert/strict";
import { test } from "node:test";
import { MemoryBudget } from "../../../lib/memory-budget.ts";
import { createRandom } from "../../../lib/seeded-random.ts";
import { OutputBuffer, SlabPool } from "../../../server/transport/output-buffer.ts";

test("bytes are written in order and are not modified after being passed to the socket", (t) => {
  const seed = Number(process.env["QUORATE_SEED"] ?? 99);
  t.diagnostic(`QUORATE_SEED=${seed}`);
  const random = createRandom(seed);
  const pool = new SlabPool();
  // Several connections share one slab pool.
  const connections = Array.from({ length: 5 }, () => ({
    output: new OutputBuffer(pool),
    handedOver: [] as Uint8Array[],
    expected: [] as number[],
  }));
  for (let step = 0; step < 6_000; step++) {
    const { output, handedOver, expected } = connections[random.below(connections.length)]!;
    const size = [1, 9, 100, 3_000, 5_000, 20_000][random.below(6)]!;
    const value = 1 + random.below(255);
    switch (random.below(4)) {
      case 0:
        output.append(Buffer.alloc(size, value));
        for (let i = 0; i < size; i++) expected.push(value);
        break;
      case 1:
        output.flush((pieces) => takeOver(handedOver, pieces, random.below(2) === 0));
        assert.equal(output.waitingBytes, 0);
        break;
      default: {
        // Reserve more than is used, as encoders do.
        const at = output.reserve(size + 50);
        const used = size - random.below(Math.min(size, 20));
        output.bytes.fill(value, at, at + used);
        output.endAt(at + used);
        for (let i = 0; i < used; i++) expected.push(value);
      }
    }
  }
  for (const { output, handedOver, expected } of connections) {
    output.flush((pieces) => takeOver(handedOver, pieces, false));
    assert.deepEqual(Buffer.concat(handedOver), Buffer.from(expected));
  }
});

/** Simulates a socket that either copies the chunks immediately or keeps references to them. */
function takeOver(handedOver: Uint8Array[], pieces: readonly Uint8Array[], isAtOnce: boolean): boolean {
  handedOver.push(...(isAtOnce ? pieces.map((piece) => Buffer.from(piece)) : pieces));
  return isAtOnce;
}

test("slabs are reused when sockets accept writes immediately", () => {
  const pool = new SlabPool();
  const outputs = Array.from({ length: 100 }, () => new OutputBuffer(pool));
  const seen = new Set<ArrayBufferLike>();
  for (let turn = 0; turn < 50; turn++) {
    for (const output of outputs) {
      // Small at first, then more than a small slab holds.
      for (let i = 0; i < turn; i++) output.reserve(500);
      if (turn > 0) seen.add(output.bytes.buffer);
    }
    for (const output of outputs) output.flush(() => true);
  }
  assert(seen.size <= 200, `${seen.size} slabs for 100 connections`);
});

test("a discarded reservation leaves no output", () => {
  const output = new OutputBuffer(new SlabPool());
  const at = output.reserve(100);
  output.endAt(at);
  assert.equal(output.waitingBytes, 0);
  output.flush(() => assert.fail("there is nothing to hand over"));
  const again = output.reserve(10);
  assert.throws(() => output.endAt(again + 11), /outside the reservation/);
});

test("budget reservations are atomic and respect the parent budget", () => {
  const server = new MemoryBudget(100);
  const one = new MemoryBudget(80, server);
  const two = new MemoryBudget(80, server);
  assert(one.tryReserve(80));
  assert(!one.tryReserve(1));
  assert(!two.tryReserve(21));
  assert.deepEqual([one.usedBytes, two.usedBytes, server.usedBytes], [80, 0, 80]);
  assert(two.tryReserve(20));
  one.release(80);
  two.reserve(200);
  assert.equal(server.usedBytes, 220);
  assert(!one.tryReserve(1));
  two.release(220);
  assert.equal(server.usedBytes, 0);
  assert.throws(() => one.release(1), /released more bytes than were reserved/);
});
