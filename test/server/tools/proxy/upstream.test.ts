import assert from "node:assert/strict";
import { test } from "node:test";
import { type ServerError, Status } from "nice-grpc-common";
import { CallFailure } from "../../../../sdk/internal.ts";
import { toServerError } from "../../../../server/tools/proxy/grpc/upstream.ts";

const forwarded = (status: Status, progress: CallFailure["progress"]): Status =>
  (toServerError(new CallFailure(status, "failed", progress)) as ServerError).code;

test("only a member's own status is forwarded as a rejection", () => {
  for (const status of [Status.RESOURCE_EXHAUSTED, Status.PERMISSION_DENIED, Status.UNIMPLEMENTED]) {
    assert.equal(forwarded(status, "answered"), status);
    assert.equal(forwarded(status, "sent"), Status.UNAVAILABLE);
  }
  assert.equal(forwarded(Status.DEADLINE_EXCEEDED, "sent"), Status.DEADLINE_EXCEEDED);
});
