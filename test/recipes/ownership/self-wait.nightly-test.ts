// A caller that waits for a lock that its own client holds is told so.
// `AsyncLocalStorage` is not used to detect nesting, because it cannot see `acquire`.
import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { Mutex, ReadWriteLock, Semaphore } from "../../../recipes/index.ts";
import { eachTarget } from "../support.ts";

const explanation = /this process holds it; locks are not reentrant/;
const brief = { timeout: 50 };

eachTarget((world) => {
  test("a nested acquisition emits a warning", async () => {
    const mutex = new Mutex(await world.connect(), `${world.prefix()}nested`);
    const cancel = new AbortController();
    const nested = mutex.runExclusive(() => mutex.acquire({ signal: cancel.signal }));
    const signal = AbortSignal.timeout(60_000);
    let message = "";
    while (!message.includes(mutex.name)) message = (await once(process, "warning", { signal }))[0].message;
    assert.match(message, explanation);
    cancel.abort();
    await assert.rejects(nested, { name: "AbortError" });
  });

  test("a timeout names the own holder of any kind of lock, and no other holder", async () => {
    const [client, other, prefix] = [await world.connect(), await world.connect(), world.prefix()];
    await using _held = await new Mutex(client, `${prefix}mutex`).acquire();
    await assert.rejects(new Mutex(client, `${prefix}mutex`).acquire(brief), explanation);
    const shared = new ReadWriteLock(client, `${prefix}shared`);
    await using _reading = await shared.read.acquire();
    await assert.rejects(shared.write.acquire(brief), explanation);

    const [own, foreign] = [client, other].map((by) => new Semaphore(by, `${prefix}pool`, { permits: 2 }));
    await using _first = await own!.acquire();
    const second = await foreign!.acquire();
    await assert.rejects(
      own!.acquire(brief),
      ({ message }: Error) => /timed out/.test(message) && !explanation.test(message),
    );
    await second.release();
    await using _third = await own!.acquire();
    await assert.rejects(own!.acquire(brief), explanation);
  });
});
