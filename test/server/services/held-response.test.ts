import assert from "node:assert/strict";
import { test } from "node:test";
import { HeldResponse } from "../../../server/services/held-response.ts";
import type { ClientSendQuota } from "../../../server/transport/send-quota.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";

test("a response that is not read is aborted only when others need its memory", async () => {
  const clock = new VirtualClock();
  const calls: string[] = [];
  let isContended = false;
  const charge = () => ({ isContended: () => isContended, release: () => calls.push("release") });
  const sendQuota = { charge } as unknown as ClientSendQuota;
  const abortResponse = () => calls.push("abort");
  const held = new HeldResponse("content", 1000, {
    sendQuota,
    signal: new AbortController().signal,
    abortResponse,
    clock,
  });
  await clock.advance(60_000);
  assert.equal(held.content, "content");
  assert.equal(calls.length, 0);
  isContended = true;
  await clock.advance(5000);
  assert.deepEqual(calls, ["release", "abort"]);
});
