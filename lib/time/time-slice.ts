// Awaiting a promise does not yield to the event loop. A large snapshot or a backlog of watch events would therefore
// delay keepalives and the application's requests until all of it has been processed.

import { isPromiseLike } from "../async/maybe-promise.ts";
import type { Clock } from "./clock.ts";
import { globalClock, nextIoTurn } from "./global-clock.ts";

const sliceMs = 10;
/** The number of items between two readings of the clock. It also limits the concurrency of an asynchronous codec. */
const chunkSize = 64;

/** Lasts from the first work in an iteration of the event loop to its end. All watches of the process share it. */
let slice: { readonly startMs: number; readonly ended: Promise<void> } | undefined;

/** Await this before each unit of work. It waits for pending I/O once the current slice is used up. */
export function yieldIfBusy(clock: Clock): Promise<void> | undefined {
  // Virtual time must not depend on how long the work really takes.
  if (clock !== globalClock) return undefined;
  slice ??= {
    startMs: clock.nowMs(),
    ended: new Promise<void>((resolve) => nextIoTurn(resolve)).then(() => {
      slice = undefined;
    }),
  };
  return clock.nowMs() - slice.startMs < sliceMs ? undefined : slice.ended.then(() => yieldIfBusy(clock));
}

/** Like `Promise.all(items.map(map))`, but yields to the event loop. Returns a promise only if it has to wait. */
export function mapInSlices<A, B>(
  clock: Clock,
  items: readonly A[],
  map: (item: A) => B | Promise<B>,
): B[] | Promise<B[]> {
  const results: B[] = [];
  const resume = (done: readonly B[]): B[] | Promise<B[]> => {
    results.push(...done);
    while (results.length < items.length) {
      // No await may separate the check from the work, or concurrent watches would all pass the check first.
      const pause = yieldIfBusy(clock);
      if (pause !== undefined) return pause.then(() => resume([]));
      const chunk = items.slice(results.length, results.length + chunkSize).map(map);
      if (chunk.some(isPromiseLike)) return Promise.all(chunk).then(resume);
      results.push(...(chunk as B[]));
    }
    return results;
  };
  return resume([]);
}
