// Log sampling: repeated entries are logged a few times and then counted.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { LogFields, StructuredLogger } from "../../lib/log/logger.ts";
import { createSampledLogger } from "../../lib/log/sampled-logger.ts";
import { VirtualClock } from "../support/virtual-clock.ts";

function open(): {
  readonly clock: VirtualClock;
  readonly logger: StructuredLogger;
  readonly lines: [string, LogFields][];
} {
  const lines: [string, LogFields][] = [];
  const write = (caller: string): StructuredLogger => ({
    log: (level, message, fields = {}) => lines.push([`${caller} ${level} ${message}`, fields]),
    child: write,
  });
  const clock = new VirtualClock();
  return { clock, logger: createSampledLogger(write("top"), clock), lines };
}

test("ten entries per second are sampled to about one per minute, and dropped ones are counted", async () => {
  const { clock, logger, lines } = open();
  const listener = logger.child("listener");
  for (let i = 0; i < 36_000; i++) {
    listener.log("warn", "rejected", { peer: i });
    if (i % 100 === 0) listener.log("info", "listening");
    await clock.advance(100);
  }
  await clock.advance(120_000);
  const rejected = lines.filter(([text]) => text === "listener warn rejected");
  assert(rejected.length < 85, `${rejected.length} lines`);
  const counted = rejected.reduce((sum, [, fields]) => sum + Number(fields["times-since-last-line"] ?? 1), 0);
  assert.equal(counted, 36_000);
});

test("infrequent, fatal and debug entries are never dropped", async () => {
  const { clock, logger, lines } = open();
  for (let i = 0; i < 100; i++) {
    logger.log("info", "leader changed", { i });
    await clock.advance(5_000);
  }
  assert.equal(lines.length, 100);
  for (let i = 0; i < 100; i++) {
    logger.log("debug", "closed");
    logger.log("fatal", "over");
  }
  assert.equal(lines.length, 300);
});

test("the limit resets after a quiet minute", async () => {
  const { clock, logger, lines } = open();
  for (let i = 0; i < 100; i++) logger.log("warn", "again");
  await clock.advance(200_000);
  const before = lines.length;
  assert.equal(before, 21);
  logger.log("warn", "again");
  assert.equal(lines.length, before + 1);
});

test("a frequent reason does not suppress a different one", () => {
  const { logger, lines } = open();
  for (let i = 0; i < 100; i++) logger.log("warn", "rejected", { reason: "no certificate" });
  logger.log("warn", "rejected", { reason: "revoked" });
  assert.equal(lines.at(-1)?.[1]["reason"], "revoked");
});
