// A reference-counted pool of views, keyed by client so that a view is shared only by requests with the same
// permissions. An unused view stays open for a while, so a user who returns can see what changed.

import type { Clock, Timer } from "../../../lib/time/clock.ts";
import type { Client } from "../../../sdk/index.ts";
import { ApiError } from "../http/api-error.ts";

/** A pooled view. It must stop on its own when its client is closed. */
export interface PooledView {
  close(): Promise<void>;
}

interface Entry<T> {
  readonly created: Promise<T>;
  users: number;
  timer: Timer | undefined;
}

const idleTimeoutMs = 10 * 60_000;
/** Maximum number of views per client. */
const maxViews = 50;

export class ViewPool<T extends PooledView> {
  readonly #byClient = new WeakMap<Client, Map<string, Entry<T>>>();
  readonly #create: (client: Client, name: string, clock: Clock) => Promise<T>;

  constructor(create: (client: Client, name: string, clock: Clock) => Promise<T>) {
    this.#create = create;
  }

  /** Returns the view for `name` until the result is disposed, creating it if needed. A failed creation is not cached. */
  async acquire(client: Client, name: string, clock: Clock): Promise<{ readonly view: T } & Disposable> {
    const all = this.#byClient.getOrInsertComputed(client, () => new Map<string, Entry<T>>());
    const entry = all.get(name) ?? this.#start(all, client, name, clock);
    entry.timer?.cancel();
    entry.users += 1;
    const release = (): void => {
      entry.users -= 1;
      if (entry.users > 0) return;
      entry.timer = clock.setTimer(idleTimeoutMs, () => end(all, name, entry));
    };
    try {
      return { view: await entry.created, [Symbol.dispose]: release };
    } catch (error) {
      if (all.get(name) === entry) all.delete(name);
      throw error;
    }
  }

  #start(all: Map<string, Entry<T>>, client: Client, name: string, clock: Clock): Entry<T> {
    if (all.size >= maxViews) {
      const idle = [...all].find(([, { users }]) => users === 0);
      if (idle === undefined)
        throw new ApiError("UNAVAILABLE", "too many open watches: close some console tabs and retry");
      end(all, ...idle);
    }
    const entry: Entry<T> = { created: this.#create(client, name, clock), users: 0, timer: undefined };
    all.set(name, entry);
    return entry;
  }
}

function end<T extends PooledView>(all: Map<string, Entry<T>>, name: string, entry: Entry<T>): void {
  entry.timer?.cancel();
  if (all.get(name) === entry) all.delete(name);
  void entry.created.then(
    (shared) => shared.close(),
    () => undefined,
  );
}
