// What repeats itself is said some times, then counted.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { LogFields, Logger } from "../../../server/lib/logger.ts";
import { createSampledLogger } from "../../../server/lib/sampled-logger.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";

function open(): { readonly clock: VirtualClock; readonly logger: Logger; readonly lines: [string, LogFields][] } {
  const lines: [string, LogFields][] = [];
  const write = (caller: string): Logger => ({
    log: (level, message, fields = {}) => lines.push([`${caller} ${level} ${message}`, fields]),
    child: write,
  });
  const clock = new VirtualClock();
  return { clock, logger: createSampledLogger(write("top"), clock), lines };
}

test("ten lines a second for an hour are about one a minute, and none is forgotten", async () => {
  const { clock, logger, lines } = open();
  const door = logger.child("door");
  for (let i = 0; i < 36_000; i++) {
    door.log("warn", "rejected", { peer: i });
    if (i % 100 === 0) door.log("info", "listening");
    await clock.advance(100);
  }
  await clock.advance(120_000);
  const rejected = lines.filter(([text]) => text === "door warn rejected");
  assert(rejected.length < 85, `${rejected.length} lines`);
  const counted = rejected.reduce((sum, [, fields]) => sum + Number(fields["times-since-last-line"] ?? 1), 0);
  assert.equal(counted, 36_000);
});

test("what comes now and then is said each time; what is fatal, or for debugging, always", async () => {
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

test("after a quiet minute everything is said again", async () => {
  const { clock, logger, lines } = open();
  for (let i = 0; i < 100; i++) logger.log("warn", "again");
  await clock.advance(200_000);
  const before = lines.length;
  assert.equal(before, 21);
  logger.log("warn", "again");
  assert.equal(lines.length, before + 1);
});

test("one reason that repeats itself does not hide the next", () => {
  const { logger, lines } = open();
  for (let i = 0; i < 100; i++) logger.log("warn", "rejected", { reason: "no certificate" });
  logger.log("warn", "rejected", { reason: "revoked" });
  assert.equal(lines.at(-1)?.[1]["reason"], "revoked");
});
