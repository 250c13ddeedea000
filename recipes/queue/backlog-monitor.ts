// Reports items that wait for long, because the workers are gone, hung or too slow, or a higher priority keeps them busy.
//
// Ready items carry no time, and Go's producers could not write one. A monitor therefore notes the store's revision at
// each check: an item was stored no later than the first check that saw its create revision.

import { type Client, ClosedError, type KeyInfo, op, QuorateError } from "../../sdk/index.ts";
import { runDetached } from "../../sdk/internal/async-context.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import { reasonOf } from "../errors.ts";
import { publishJobEvent } from "../internal/run-monitor.ts";
import { isRetryable, WaitDeadline } from "../internal/waiting.ts";
import type { QueueContext } from "./context.ts";
import { readAbandoned } from "./isolation.ts";
import { dueImmediately, type QueueLayout } from "./layout.ts";

/** How long an item may wait for a worker before it is reported. */
export const longWaitMs = 5 * 60_000;
export const checkIntervalMs = 60_000;
/** The interval between warnings doubles up to this. */
const maxWarningIntervalMs = 60 * 60_000;
/** The number of priorities whose first item is read. */
const maxPriorities = 20;
/** A day of checks. */
const maxSamples = 1440;
const maxSharedMonitors = 1000;

export interface WaitingItems {
  readonly revision: bigint;
  /** The earliest of the items that have been available since they were stored, or whose worker has crashed. */
  readonly oldest: KeyInfo | undefined;
  /** The earliest due time of the other items, in Unix milliseconds. It may be in the future. */
  readonly dueMs: number;
  readonly isPaused: boolean;
}

/** Reads the first items of the queue's ranges, without values. */
export async function readWaitingItems(
  client: Client,
  layout: QueueLayout,
  signal: AbortSignal | undefined,
): Promise<WaitingItems> {
  const { delayedStart } = layout;
  const read = client
    .txn()
    .then(
      op.keys({ prefix: delayedStart(dueImmediately) }, { limit: 1 }),
      op.keys(layout.notDueAt(dueImmediately), { limit: 1 }),
      op.keys(layout.pause),
    );
  const { responses, revision } = await read.commit({ signal });
  const [immediate = [], later = [], pauses = []] = responses;
  // Only a worker that asks for an item requeues these, and there may be none.
  const available = [...immediate, ...(await readAbandoned(client, layout, signal)).slice(0, 1)];
  let { from } = layout.ready;
  for (let reads = 0; reads < maxPriorities && from < layout.ready.to; reads++) {
    const [first] = await client.kv.keys({ from, to: layout.ready.to }, { limit: 1, signal });
    if (first === undefined) break;
    const record = layout.recordOf(first);
    if (record !== undefined) available.push(first);
    from = record === undefined ? layout.afterReady(first.key) : layout.readyFrom(record.priority, 0n).to;
  }
  const [oldest] = available.sort((a, b) => Number(a.createRevision - b.createRevision));
  const dueMs = Math.min(...later.map(({ key }) => layout.dueMsOf(key)));
  return { revision, oldest, dueMs, isPaused: pauses.length > 0 };
}

export class BacklogMonitor {
  readonly #context: QueueContext;
  /** The checks since the oldest item was stored, with their monotonic times. */
  #samples: { readonly revision: bigint; readonly atMs: number }[] = [];
  #checkedAtMs: number;
  #warning: { readonly nextAtMs: number; readonly intervalMs: number } | undefined;

  constructor(context: QueueContext) {
    this.#context = context;
    this.#checkedAtMs = context.client.clock.nowMs();
  }

  /** Returns the monitor that the `Queue` objects of a client share, because they may be created per request. */
  static shared(context: QueueContext): BacklogMonitor {
    const monitors = sharedState(context.client, "queue-monitors", () => new Map<string, BacklogMonitor>());
    const monitor = monitors.get(context.name) ?? new BacklogMonitor(context);
    monitors.delete(context.name);
    monitors.set(context.name, monitor);
    if (monitors.size > maxSharedMonitors) monitors.delete(monitors.keys().next().value!);
    return monitor;
  }

  /** Starts a check in the background, unless there was one recently. */
  checkIfDue(): void {
    if (this.#context.client.clock.nowMs() - this.#checkedAtMs >= checkIntervalMs) void runDetached(() => this.check());
  }

  /** Never rejects. */
  async check(signal?: AbortSignal): Promise<void> {
    const { client, name, layout } = this.#context;
    this.#checkedAtMs = client.clock.nowMs();
    using deadline = new WaitDeadline(client, `queue ${name}`, { signal, timeout: checkIntervalMs / 2 });
    try {
      const waiting = await readWaitingItems(client, await layout.get("read", deadline), deadline.signal);
      const waitMs = this.#longestWaitMs(waiting);
      // The items of a paused queue wait on purpose.
      this.#report(waiting.isPaused ? 0 : waitMs);
    } catch (error) {
      // The calls of the queue report an outage, and the next check follows soon.
      if (deadline.isOver || isRetryable(error) || error instanceof ClosedError) return;
      this.#context.warn(`failed to check the backlog of queue ${name}: ${reasonOf(error)}`, error);
    }
  }

  /** Returns a lower bound. */
  #longestWaitMs({ revision, oldest, dueMs }: WaitingItems): number {
    const { clock } = this.#context.client;
    const nowMs = clock.nowMs();
    this.#samples = this.#samples.filter((sample) => oldest !== undefined && sample.revision >= oldest.createRevision);
    if (this.#samples.length < maxSamples) this.#samples.push({ revision, atMs: nowMs });
    return Math.max(nowMs - this.#samples[0]!.atMs, clock.wallMs() - dueMs);
  }

  #report(waitMs: number): void {
    const { client, name } = this.#context;
    if (waitMs < longWaitMs) {
      this.#warning = undefined;
      return;
    }
    publishJobEvent({ kind: "queue", name, event: "waiting", count: 1 });
    const nowMs = client.clock.nowMs();
    if (this.#warning !== undefined && nowMs < this.#warning.nextAtMs) return;
    const intervalMs = Math.min(2 * (this.#warning?.intervalMs ?? longWaitMs), maxWarningIntervalMs);
    this.#warning = { nextAtMs: nowMs + intervalMs, intervalMs };
    const text =
      `an item of queue ${name} has waited for a worker for at least ${Math.floor(waitMs / 1000)} s. ` +
      "Check that the consumers are running and that their handlers return, or add workers";
    this.#context.warn(text, new QuorateError("RUN_OVERDUE", text));
  }
}
