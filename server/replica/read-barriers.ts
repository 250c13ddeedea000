// The two barriers that a request can wait for: a linearizable state, or only confirmed leadership.
import type { ReadState } from "../raft/ready.ts";
import { ReadIndex, type ReadIndexOptions } from "./read-index.ts";

export class ReadBarriers {
  readonly linearizable: ReadIndex;
  /** Resolves as soon as a quorum has confirmed the leader, without waiting for apply. */
  readonly leadership: ReadIndex;

  constructor(options: ReadIndexOptions) {
    this.linearizable = new ReadIndex(options);
    this.leadership = new ReadIndex({ ...options, appliedIndex: () => Number.POSITIVE_INFINITY });
  }

  request(): void {
    this.linearizable.request();
    this.leadership.request();
  }

  onReadStates(states: readonly ReadState[]): void {
    this.linearizable.onReadStates(states);
    this.leadership.onReadStates(states);
  }

  onApplied(index: number): void {
    this.linearizable.onApplied(index);
  }

  close(): void {
    this.linearizable.close();
    this.leadership.close();
  }
}
