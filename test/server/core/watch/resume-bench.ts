// A state machine that restarts, installs snapshots and compacts as a member does, and watches that resume on it.
import assert from "node:assert/strict";
import { byteStringFrom, endOfPrefix } from "../../../../lib/bytes/byte-string.ts";
import { Event } from "../../../../proto/gen/mvccpb/kv.ts";
import type { Command } from "../../../../server/core/state/command.ts";
import type { KeyRange } from "../../../../server/core/state/key-range.ts";
import { StateMachine } from "../../../../server/core/state/state-machine.ts";
import { BufferedBackend } from "../../../../server/core/storage/buffered-backend.ts";
import { createMemoryImage, MemoryStore } from "../../../../server/core/storage/memory-store.ts";
import { WatchHub } from "../../../../server/core/watch/watch-hub.ts";
import type { WatchStream } from "../../../../server/core/watch/watch-stream.ts";
import { putOf } from "../state/store-bench.ts";

export interface Resume {
  readonly range: KeyRange;
  readonly startRevision: number;
  readonly wantsPuts?: boolean;
  readonly wantsDeletes?: boolean;
  readonly wantsPrevious?: boolean;
}

/** What a watch has received. Each event is `revision kind key`. */
export interface Received {
  readonly events: readonly string[];
  readonly isCancelled: boolean;
}

export const prefixRange = (from: string): KeyRange => ({ kind: "interval", from, to: endOfPrefix(from) });

export class ResumeBench {
  readonly #image = createMemoryImage();
  readonly #maxSummaryBytes: number | undefined;
  backend = new BufferedBackend(new MemoryStore({ image: this.#image }));
  machine: StateMachine;
  hub: WatchHub;

  constructor(maxSummaryBytes?: number) {
    this.#maxSummaryBytes = maxSummaryBytes;
    this.machine = new StateMachine(this.backend, undefined, maxSummaryBytes);
    this.hub = new WatchHub(this.machine.mvcc, () => undefined);
  }

  get revision(): number {
    return this.machine.mvcc.currentRevision;
  }

  apply(command: Command): void {
    const { events } = this.machine.apply(this.machine.appliedIndex + 1, 1, command);
    if (events !== undefined) this.hub.notify(events);
  }

  put(key: string): void {
    this.apply(putOf(key));
  }

  delete(key: string): void {
    this.apply({ kind: "delete-range", range: { kind: "key", key }, wantsPrevious: false });
  }

  /** Compacts as the retention does, and removes the rows. */
  compact(): void {
    this.apply({ kind: "compact", revision: this.revision, isPhysical: false, reason: "retention" });
    while (!this.machine.mvcc.sweep(250));
  }

  flush(): Promise<void> {
    return this.backend.flush(() => this.machine.recordPosition());
  }

  /** Loses what was not flushed. */
  async reopen(): Promise<void> {
    await this.backend.close();
    this.backend = new BufferedBackend(new MemoryStore({ image: this.#image }));
    this.machine = new StateMachine(this.backend, undefined, this.#maxSummaryBytes);
    this.hub = new WatchHub(this.machine.mvcc, () => undefined);
  }

  async installSnapshotOf(other: ResumeBench): Promise<void> {
    const dump = await other.backend.dump(() => other.machine.recordPosition());
    await this.backend.load(dump.chunks(), () => {
      this.machine.reload();
      this.hub.onStateReplaced();
    });
    await dump.close();
  }

  begin({ wantsPuts = true, wantsDeletes = true, wantsPrevious = false, ...rest }: Resume): WatchStream {
    const stream = this.hub.openStream(() => undefined);
    const options = { wantsPuts, wantsDeletes, wantsPrevious, wantsProgress: false, allowsFragments: false };
    this.hub.create(stream, { ...rest, ...options, watchId: 0n });
    return stream;
  }

  /** Lets the stream's watch catch up, and closes it. */
  end(stream: WatchStream): Received {
    while (this.hub.catchUp());
    const events: string[] = [];
    let isCancelled = false;
    for (let message = stream.take(); message !== undefined; message = stream.take()) {
      if (message.kind === "canceled") {
        assert(message.compactRevision > 0, message.reason);
        isCancelled = true;
      }
      for (const { type, kv } of message.kind === "events" ? message.events.map((bytes) => Event.decode(bytes)) : [])
        events.push(`${kv!.modRevision} ${type === 0 ? "put" : "delete"} ${byteStringFrom(kv!.key)}`);
    }
    this.hub.closeStream(stream);
    return { events, isCancelled };
  }

  resume(request: Resume): Received {
    return this.end(this.begin(request));
  }
}
