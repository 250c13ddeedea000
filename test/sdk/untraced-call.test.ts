// Repeats the tests of the transport with every call on the path that a traced process uses for background calls.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { Client } from "@grpc/grpc-js";
import { detachedWork } from "../../sdk/internal/async-context.ts";

function wrapper(): never {
  assert.fail("a call has reached the tracer");
}
Object.assign(Client.prototype, { makeUnaryRequest: wrapper, makeBidiStreamRequest: wrapper });
detachedWork.storage = Object.assign(new AsyncLocalStorage<true>(), { getStore: () => true });

await import("./transport.test.ts");
await import("./lost-responses.test.ts");
