// Preloaded into every Node.js process by `npm test -- --stalls`. Pauses the process at random, as on a shared machine.
// Background CPU load would slow all processes equally. Flaky tests usually fail when one process pauses while the
// others continue, so that its timers fire before it reads pending I/O.
import { setTimeout } from "node:timers";

const maxStallMs = 400;
const maxRunMs = 1_500;
const never = new Int32Array(new SharedArrayBuffer(4));

function stallLater(): void {
  setTimeout(() => {
    Atomics.wait(never, 0, 0, Math.random() * maxStallMs);
    stallLater();
  }, Math.random() * maxRunMs).unref();
}

stallLater();
