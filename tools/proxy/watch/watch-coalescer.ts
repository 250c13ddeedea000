// Coalesces watches: one upstream watch serves all clients with the same credentials and range. A client that needs
// older events gets its own broadcast until it has caught up.

import { byteStringFrom } from "../../../lib/bytes/byte-string.ts";
import type { MemoryBudget } from "../../../lib/memory-budget.ts";
import type { Clock, Timer } from "../../../lib/time/clock.ts";
import { repeat } from "../../../lib/time/timers.ts";
import { streamBytes } from "../grpc/client-memory.ts";
import { UpstreamStream, type UpstreamStreamOptions, type UpstreamWatcher } from "./upstream-stream.ts";
import type { WatchSpec } from "./watch-broadcast.ts";
import { type Receiver, WatchBroadcast } from "./watch-broadcast.ts";
import type { UpstreamResponse } from "./watch-message.ts";

/** The broadcasts of one range. */
interface RangeBroadcasts {
  /** Runs on the upstream stream that all ranges share. */
  main: WatchBroadcast | undefined;
  /**
   * Broadcasts that are replaying history. Each has its own stream if one is available, so that it does not block
   * progress notifications on the shared one.
   */
  readonly behind: Set<WatchBroadcast>;
  /** When a member last authorized a watch of the range. */
  allowedMs: number;
  /** Watches that are waiting for the access check in progress. */
  awaitingAccess: Receiver[] | undefined;
}

/** How long a successful access check is cached. */
const allowedForMs = 1_000;
/** Interval of progress requests for broadcasts that are catching up. */
const progressIntervalMs = 250;
/**
 * Interval of progress requests on the shared stream. Without them, a compaction could pass the position of an idle
 * watch, which would then fail to resume after a reconnect.
 */
const mainProgressIntervalMs = 30_000;

export interface WatchCoalescerOptions extends UpstreamStreamOptions {
  readonly onShared: (events: number) => void;
  /** Limits the streams that replaying broadcasts have to themselves, for all coalescers together. */
  readonly replayStreams: MemoryBudget;
}

/** The watches of all clients that have the same credentials. */
export class WatchCoalescer {
  readonly #options: WatchCoalescerOptions;
  readonly #clock: Clock;
  readonly #groups = new Map<string, RangeBroadcasts>();
  readonly #stream: UpstreamStream;
  /** The broadcasts that have their own stream. */
  readonly #behind = new Set<WatchBroadcast>();
  #timer: Timer | undefined;
  readonly #mainTimer: Timer;

  constructor(options: WatchCoalescerOptions) {
    this.#options = options;
    this.#clock = options.clock;
    this.#stream = new UpstreamStream(options);
    this.#mainTimer = repeat(options.clock, mainProgressIntervalMs, () => this.#requestMainProgress());
  }

  /** Number of client watches that share another client's upstream watch. */
  get joinedCount(): number {
    let joined = 0;
    for (const { main, behind } of this.#groups.values()) {
      for (const { receivers } of main === undefined ? behind : [main, ...behind])
        joined += Math.max(0, receivers.size - 1);
    }
    return joined;
  }

  /** Serves a client's watch from revision `receiver.next`. */
  attach(receiver: Receiver): void {
    if (receiver.next < 0) {
      forwardInvalid(receiver, this.#stream);
      return;
    }
    const name = nameOf(receiver.spec);
    const group = this.#groups.getOrInsertComputed(name, () => newGroup());
    const { next } = receiver;
    const known = group.main === undefined ? [...group.behind] : [group.main, ...group.behind];
    const broadcast = known.find((candidate) => candidate.canServe(next));
    if (broadcast === undefined) this.#start(name, group, receiver).join(receiver);
    else if (broadcast.isCreated && this.#clock.nowMs() - group.allowedMs > allowedForMs)
      this.#attachAfterAccessCheck(group, receiver);
    else broadcast.join(receiver);
  }

  /** Attaches the watch after an access check succeeds. */
  #attachAfterAccessCheck(group: RangeBroadcasts, receiver: Receiver): void {
    if (group.awaitingAccess !== undefined) {
      group.awaitingAccess.push(receiver);
      return;
    }
    group.awaitingAccess = [receiver];
    checkAccess(receiver.spec, this.#stream, (rejection) => {
      const awaitingAccess = group.awaitingAccess ?? [];
      group.awaitingAccess = undefined;
      if (rejection === undefined) group.allowedMs = this.#clock.nowMs();
      for (const waiting of awaitingAccess) {
        if (waiting.isOver) continue;
        if (rejection === undefined) this.attach(waiting);
        else waiting.onCanceled(rejection);
      }
    });
  }

  close(): void {
    this.#timer?.cancel();
    this.#mainTimer.cancel();
    this.#stream.close();
    for (const broadcast of this.#behind) broadcast.stream.close();
  }

  #start(name: string, group: RangeBroadcasts, { spec, next }: Receiver): WatchBroadcast {
    const isMain = group.main === undefined;
    const isAlone = !isMain && this.#options.replayStreams.tryReserve(streamBytes);
    const broadcast: WatchBroadcast = new WatchBroadcast({
      spec,
      stream: isAlone ? new UpstreamStream(this.#options) : this.#stream,
      start: next,
      onChange: () => this.#onChange(name, group, broadcast),
      onLeft: (receiver) => this.attach(receiver),
      onShared: this.#options.onShared,
      onAllowed: () => {
        group.allowedMs = this.#clock.nowMs();
      },
    });
    if (isMain) group.main = broadcast;
    else group.behind.add(broadcast);
    if (isAlone) {
      this.#behind.add(broadcast);
      this.#scheduleProgress();
    }
    return broadcast;
  }

  #onChange(name: string, group: RangeBroadcasts, broadcast: WatchBroadcast): void {
    if (broadcast.isEnded) {
      if (group.main === broadcast) group.main = undefined;
      group.behind.delete(broadcast);
      if (this.#behind.delete(broadcast)) {
        this.#options.replayStreams.release(streamBytes);
        broadcast.stream.close();
      }
      const isDone = group.main === undefined && group.behind.size === 0;
      if (isDone && this.#groups.get(name) === group) this.#groups.delete(name);
      return;
    }
    const { main } = group;
    if (main === undefined || broadcast === main || !main.isCreated || !broadcast.isCreated) return;
    if (broadcast.level! >= main.level!) broadcast.mergeInto(main);
  }

  #scheduleProgress(): void {
    this.#timer ??= this.#clock.setTimer(progressIntervalMs, () => {
      this.#timer = undefined;
      for (const broadcast of this.#behind) broadcast.stream.requestProgress((revision) => broadcast.reach(revision));
      if (this.#behind.size > 0) this.#scheduleProgress();
    });
  }

  #requestMainProgress(): void {
    const broadcasts = [...this.#groups.values()]
      .flatMap(({ main, behind }) => (main === undefined ? [...behind] : [main, ...behind]))
      .filter(({ stream }) => stream === this.#stream);
    this.#stream.requestProgress((revision) => {
      for (const broadcast of broadcasts) broadcast.reach(revision);
    });
  }
}

const newGroup = (): RangeBroadcasts => ({
  main: undefined,
  behind: new Set(),
  allowedMs: Number.NEGATIVE_INFINITY,
  awaitingAccess: undefined,
});

const nameOf = ({ key, rangeEnd, filters, prevKv }: WatchSpec): string =>
  JSON.stringify([byteStringFrom(key), byteStringFrom(rangeEnd), [...filters].sort(), prevKv]);

/**
 * Forwards a create request with a negative start revision, and relays the rejection. The SDK probes its stream with such
 * a request, so the response must come from the stream that carries its events. Without `progressNotify`, the member
 * does not list the watches that are behind, whose IDs are not the client's.
 */
function forwardInvalid(receiver: Receiver, stream: UpstreamStream): void {
  const watcher: UpstreamWatcher = {
    createRequest: () => ({ ...receiver.spec, startRevision: BigInt(receiver.next), progressNotify: false }),
    onResponse(response) {
      stream.remove(watcher);
      // Old releases of etcd accept the request.
      const about = response.about.canceled ? response.about : { ...response.about, ...compacted };
      receiver.onCanceled({ about, events: [] });
    },
  };
  stream.add(watcher);
}

const compacted = { canceled: true, cancelReason: "etcdserver: mvcc: required revision has been compacted" };

/**
 * Checks that a range may still be watched, by creating a watch and cancelling it immediately. A client that joins an
 * existing watch is thereby authorized against current permissions.
 *
 * @param onChecked Called once, with the member's rejection or `undefined`.
 */
function checkAccess(spec: WatchSpec, stream: UpstreamStream, onChecked: (rejection?: UpstreamResponse) => void): void {
  const watcher: UpstreamWatcher = {
    createRequest: () => ({ ...spec, startRevision: 0n, progressNotify: false }),
    onResponse(response) {
      const { created, canceled } = response.about;
      if (!created && !canceled) return;
      stream.remove(watcher);
      onChecked(canceled ? response : undefined);
    },
  };
  stream.add(watcher);
}
