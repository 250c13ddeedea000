// A reference-counted pool of views, keyed by client so that a view is shared only by requests with the same
// permissions. An unused view stays open for a while, so a user who returns can see what changed.
import type { Client } from "../../../sdk/index.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import { ApiError } from "../http/api-error.ts";

/** A pooled view. It must stop on its own when its client is closed. */
export interface Shareable {
  close(): Promise<void>;
}

interface Kept<T> {
  readonly made: Promise<T>;
  users: number;
  timer: Timer | undefined;
}

const lingerMs = 10 * 60_000;
/** Maximum number of views per client. */
const keptMax = 50;

export class Shared<T extends Shareable> {
  readonly #byClient = new WeakMap<Client, Map<string, Kept<T>>>();
  readonly #make: (client: Client, name: string, clock: Clock) => Promise<T>;

  constructor(make: (client: Client, name: string, clock: Clock) => Promise<T>) {
    this.#make = make;
  }

  /**
   * Returns the view for `name`, creating it if needed, and a function that releases it. A failed creation is not
   * cached.
   */
  async take(client: Client, name: string, clock: Clock): Promise<{ readonly shared: T; release(): void }> {
    const all = this.#byClient.get(client) ?? new Map<string, Kept<T>>();
    this.#byClient.set(client, all);
    const kept = all.get(name) ?? this.#start(all, client, name, clock);
    kept.timer?.cancel();
    kept.users += 1;
    const release = (): void => {
      kept.users -= 1;
      if (kept.users > 0) return;
      kept.timer = clock.setTimer(lingerMs, () => end(all, name, kept));
    };
    try {
      return { shared: await kept.made, release };
    } catch (error) {
      if (all.get(name) === kept) all.delete(name);
      throw error;
    }
  }

  #start(all: Map<string, Kept<T>>, client: Client, name: string, clock: Clock): Kept<T> {
    if (all.size >= keptMax) {
      const idle = [...all].find(([, { users }]) => users === 0);
      if (idle === undefined) throw new ApiError("UNAVAILABLE", "too many open watches: close some console tabs and retry");
      end(all, ...idle);
    }
    const kept: Kept<T> = { made: this.#make(client, name, clock), users: 0, timer: undefined };
    all.set(name, kept);
    return kept;
  }
}

function end<T extends Shareable>(all: Map<string, Kept<T>>, name: string, kept: Kept<T>): void {
  kept.timer?.cancel();
  if (all.get(name) === kept) all.delete(name);
  void kept.made.then(
    (shared) => shared.close(),
    () => undefined,
  );
}
