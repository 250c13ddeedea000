// Waits for the instances of a configuration.

import { isDeepStrictEqual } from "node:util";
import { sleep } from "../../../lib/time/timers.ts";
import { toMs } from "../../../sdk/for-recipes.ts";
import { TimeoutError } from "../../../sdk/index.ts";
import { warnFor } from "../../../sdk/internal/warn.ts";
import { reasonOf, waitTimeoutError } from "../../errors.ts";
import { callSafely } from "../../internal/callbacks.ts";
import { Condition } from "../../internal/condition.ts";
import { type WaitDeadline, waitForOthers } from "../../internal/waiting.ts";
import { follow } from "../../internal/watch-changes.ts";
import type { Publisher } from "./publisher.ts";
import type { Snapshot } from "./release-snapshot.ts";
import { listIds, statusOf } from "./release-status.ts";
import { ReleaseStore } from "./release-store.ts";
import type { PublishResult, ReleaseStatus, RolloutOptions } from "./release-types.ts";

/** Each read returns every report, so reads are spaced out in proportion to their number. */
const pauseMsPerInstance = 0.25;

/** Calls `step` with the status, and again after each change, until it returns a result. */
export async function watchStatus<T>(
  { client, keys }: Publisher,
  { timeout, signal, onProgress }: RolloutOptions,
  step: (store: ReleaseStore, snapshot: Snapshot, status: ReleaseStatus) => Promise<T | undefined>,
): Promise<T> {
  let shown: ReleaseStatus | undefined;
  const subject = `the rollout of ${keys.name}`;
  const done = new AbortController();
  const changed = new Condition();
  let isChanged = false;
  const onChange = (): void => {
    isChanged = true;
    changed.notifyAll();
  };
  const warn = warnFor(client, "QuorateConfigWarning");
  const onError = (error: unknown): void => warn(`failed to call onProgress for ${subject}: ${reasonOf(error)}`, error);
  void follow(
    client,
    { prefix: keys.prefix },
    { action: `watch ${subject}`, warn, signal: done.signal, onChange },
  ).then(onChange);
  const run = async (deadline: WaitDeadline): Promise<T> => {
    const store = new ReleaseStore(client, keys, deadline);
    for (;;) {
      isChanged = false;
      const snapshot = await store.read();
      const status = statusOf(keys.name, snapshot);
      if (!isDeepStrictEqual(status, shown)) callSafely(() => onProgress?.(status), onError);
      shown = status;
      const result = await step(store, snapshot, status);
      if (result !== undefined) return result;
      await sleep(client.clock, snapshot.reports.length * pauseMsPerInstance, deadline.signal);
      await changed.until(() => isChanged, deadline.signal);
    }
  };
  try {
    return await waitForOthers(client, subject, { timeout, signal }, run);
  } catch (error) {
    if (!(error instanceof TimeoutError) || error.cause !== undefined || shown === undefined) throw error;
    throw waitTimeoutError(subject, toMs(timeout ?? 0, "timeout"), shown.rollout?.reason ?? shown.summary);
  } finally {
    done.abort();
  }
}

/** Waits until no instance is pending, and adds to `result` which of them reject their release. */
export const waitForReports = (
  publisher: Publisher,
  options: RolloutOptions,
  result: PublishResult,
): Promise<PublishResult> =>
  watchStatus(publisher, options, async (_store, _snapshot, { instances }) => {
    if (instances.some(({ state }) => state === "pending")) return undefined;
    const rejecting = instances.filter(({ state }) => state === "rejected");
    const [first] = rejecting;
    if (first === undefined) return result;
    const ids = listIds(rejecting.map(({ id }) => id));
    return { ...result, rejection: `${ids} rejected version ${first.targetVersion}: ${first.reason}` };
  });
