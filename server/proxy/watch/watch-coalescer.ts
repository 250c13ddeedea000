// Joins watches: all clients with the same rights that watch the same range are served by one watch at a member. A client
// that asks for older events gets a source of its own, until that has caught up with the others'.
import type { Clock, Timer } from "../../lib/clock.ts";
import { AccessCheck } from "./access-check.ts";
import { UpstreamStream, type UpstreamStreamOptions } from "./upstream-stream.ts";
import { type Receiver, Source, type WatchSpec } from "./watch-broadcast.ts";

/** Sources of one range. */
interface Line {
  /** On the stream that all ranges have in common. */
  main: Source | undefined;
  /** Still reading history, each on a stream of its own, so that the common one can say how far it is. */
  readonly behind: Set<Source>;
  /** When a member last allowed a watch of the range. */
  allowedMs: number;
  /** Clients that may join if they are still allowed to, while that is asked. */
  asking: Receiver[] | undefined;
}

/** For so long nobody is asked again whether a range may be watched. */
const allowedForMs = 1_000;
/** How often the member is asked how far those are that are behind. */
const askMs = 250;
/**
 * How often it is asked for all others. Where nothing happens for long, a compaction could otherwise pass the last event,
 * and a watch that then has to begin anew at another member would seem to have missed something.
 */
const askMainMs = 30_000;

export interface WatchSharesOptions extends UpstreamStreamOptions {
  readonly onShared: (events: number) => void;
}

/** The watches of all clients that have the same rights. */
export class WatchShares {
  readonly #options: WatchSharesOptions;
  readonly #clock: Clock;
  readonly #lines = new Map<string, Line>();
  readonly #stream: UpstreamStream;
  readonly #behind = new Set<Source>();
  #timer: Timer | undefined;
  #mainTimer: Timer | undefined;

  constructor(options: WatchSharesOptions) {
    this.#options = options;
    this.#clock = options.clock;
    this.#stream = new UpstreamStream(options);
    this.#askMainLater();
  }

  /** Watches of clients that are served by a watch which others began. */
  get joinedCount(): number {
    let joined = 0;
    for (const { main, behind } of this.#lines.values()) {
      for (const { receivers } of main === undefined ? behind : [main, ...behind])
        joined += Math.max(0, receivers.size - 1);
    }
    return joined;
  }

  /** Serves a client's watch from `receiver.next` on. */
  attach(receiver: Receiver): void {
    const name = nameOf(receiver.spec);
    const line = this.#lines.get(name) ?? newLine();
    this.#lines.set(name, line);
    const { next } = receiver;
    const known = line.main === undefined ? [...line.behind] : [line.main, ...line.behind];
    // What is wrong with a start below 0 concerns nobody else.
    const source = known.find((candidate) => next >= 0 && candidate.canServe(next));
    if (source === undefined) this.#start(name, line, receiver).join(receiver);
    else if (source.isCreated && this.#clock.nowMs() - line.allowedMs > allowedForMs) this.#askFor(line, receiver);
    else source.join(receiver);
  }

  /** Attaches the client once a member has said that it may still watch the range. */
  #askFor(line: Line, receiver: Receiver): void {
    if (line.asking !== undefined) {
      line.asking.push(receiver);
      return;
    }
    line.asking = [receiver];
    new AccessCheck(receiver.spec, this.#stream, (refusal) => {
      const asking = line.asking ?? [];
      line.asking = undefined;
      if (refusal === undefined) line.allowedMs = this.#clock.nowMs();
      for (const waiting of asking) {
        if (waiting.isOver) continue;
        if (refusal === undefined) this.attach(waiting);
        else waiting.onCanceled(refusal);
      }
    });
  }

  close(): void {
    this.#timer?.cancel();
    this.#mainTimer?.cancel();
    this.#stream.close();
    for (const source of this.#behind) source.stream.close();
  }

  #start(name: string, line: Line, { spec, next }: Receiver): Source {
    const isMain = line.main === undefined && next >= 0;
    const source: Source = new Source({
      spec,
      stream: isMain ? this.#stream : new UpstreamStream(this.#options),
      start: next,
      onChange: () => this.#onChange(name, line, source),
      onLeft: (receiver) => this.attach(receiver),
      onShared: this.#options.onShared,
      onAllowed: () => {
        line.allowedMs = this.#clock.nowMs();
      },
    });
    if (isMain) line.main = source;
    else {
      line.behind.add(source);
      this.#behind.add(source);
      this.#askLater();
    }
    return source;
  }

  #onChange(name: string, line: Line, source: Source): void {
    if (source.isEnded) {
      if (line.main === source) line.main = undefined;
      if (line.behind.delete(source)) {
        this.#behind.delete(source);
        source.stream.close();
      }
      const isDone = line.main === undefined && line.behind.size === 0;
      if (isDone && this.#lines.get(name) === line) this.#lines.delete(name);
      return;
    }
    const { main } = line;
    if (main === undefined || source === main || !main.isCreated || !source.isCreated) return;
    if (source.level! >= main.level!) source.mergeInto(main);
  }

  #askLater(): void {
    this.#timer ??= this.#clock.setTimer(askMs, () => {
      this.#timer = undefined;
      for (const source of this.#behind) source.stream.requestProgress((revision) => source.reach(revision));
      if (this.#behind.size > 0) this.#askLater();
    });
  }

  #askMainLater(): void {
    this.#mainTimer = this.#clock.setTimer(askMainMs, () => {
      const sources = [...this.#lines.values()].flatMap(({ main }) => main ?? []);
      this.#stream.requestProgress((revision) => {
        for (const source of sources) source.reach(revision);
      });
      this.#askMainLater();
    });
  }
}

const newLine = (): Line => ({
  main: undefined,
  behind: new Set(),
  allowedMs: Number.NEGATIVE_INFINITY,
  asking: undefined,
});

const nameOf = ({ key, rangeEnd, filters, prevKv }: WatchSpec): string =>
  JSON.stringify([text(key), text(rangeEnd), [...filters].sort(), prevKv]);

const text = (bytes: Uint8Array): string =>
  Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1");
