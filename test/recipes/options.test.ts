import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, connectService, Mutex, Queue, Registry } from "../../recipes/everything.ts";

test("recipes reject unknown options and suggest the right name", async () => {
  await using client = await connect({ endpoints: ["http://127.0.0.1:1"], lazy: true });
  const suggests = (name: string) => ({ code: "INVALID_ARGUMENT", message: new RegExp(`did you mean "${name}"`) });
  assert.throws(() => new Queue(client, "q", { maxAttempts: 1 } as never), suggests("retry"));
  assert.throws(() => new Registry(client, { cacheDirs: "." } as never), suggests("cacheDir"));
  await assert.rejects(connectService({ drainDelayMs: 0 } as never), suggests("drainDelay"));
  await assert.rejects(new Mutex(client, "m").acquire({ wait: "1s" } as never), suggests("timeout"));
  await assert.rejects(new Registry(client).resolve("s", { maxStaleMs: 1 } as never), suggests("maxStale"));
});
