// Selects the session that a recipe uses: a given one, or one shared by the recipes of a client. Existing locks are
// never moved to a new session; after a loss, only new operations get one.

import { raceAbort } from "../../lib/async/abort.ts";
import type { CallOptions, Client, SessionOptions } from "../../sdk/index.ts";
import { runDetached } from "../../sdk/internal/async-context.ts";
import { sharedState } from "../../sdk/internal/copies.ts";
import { checkOptions, sessionOptionNames } from "../../sdk/internal/options.ts";
import { checkSameVersion } from "../../sdk/internal/same-version.ts";
import { keepTrying } from "../internal/background.ts";
import { checkClient } from "../internal/check-client.ts";
import { isRetryable, waitForCluster } from "../internal/waiting.ts";
import { openSession, Session, withClientDefaults } from "./session.ts";

type OnError = (error: unknown) => void;

/** Provides sessions to a recipe. */
export interface Sessions {
  readonly client: Client;
  /** What `get` would return without waiting, if that is known. */
  readonly current?: Session | undefined;
  /**
   * Returns a live session. Retries while the cluster is unavailable, until `signal` aborts, and passes each failure to
   * `onError`.
   */
  get(signal?: AbortSignal, onError?: OnError): Promise<Session>;
  /** Makes `get` return another session from now on. What uses `session` continues. Absent for a fixed session. */
  retire?(session: Session): void;
}

/**
 * The `session` option of a recipe.
 * - A {@link Session}: use exactly this session. Operations fail once it is lost.
 * - {@link SessionOptions}: override fields of the client's default session. Recipes with equal options share a session.
 * - Omitted: use the client's default session; see {@link ClientOptions.session}.
 */
export type SessionInit = Session | SessionOptions;

/** Opens a session on first use and a new one after each loss. Any number of recipes can share it. */
export class SessionSource implements Sessions {
  readonly client: Client;
  readonly #options: SessionOptions;
  /** Error callbacks of the pending `get` calls. Opening is not retried once all of them have given up. */
  readonly #waiting = new Set<OnError>();
  #current: Session | undefined;
  #opening: Promise<Session> | undefined;

  constructor(client: Client, options: SessionOptions) {
    this.client = client;
    this.#options = options;
  }

  /** The current session; `undefined` if none is open, or it is lost or closing. */
  get current(): Session | undefined {
    return this.#current?.lost === undefined && !this.#current?.isClosing ? this.#current : undefined;
  }

  /**
   * Returns the current session or opens a new one, retrying while the cluster is unavailable. `signal` cancels only
   * this call; `onError` receives each failed attempt.
   */
  async get(signal?: AbortSignal, onError?: OnError): Promise<Session> {
    const { current } = this;
    if (current !== undefined) return current;
    const waiter: OnError = (error) => onError?.(error);
    this.#waiting.add(waiter);
    try {
      this.#opening ??= runDetached(() => this.#open());
      return await raceAbort(this.#opening, signal);
    } finally {
      this.#waiting.delete(waiter);
    }
  }

  retire(session: Session): void {
    if (this.#current === session) this.#current = undefined;
  }

  async #open(): Promise<Session> {
    const shouldRetry = (error: unknown): boolean => {
      for (const notify of this.#waiting) notify(error);
      return isRetryable(error) && this.#waiting.size > 0;
    };
    try {
      const retries = { warn: undefined, shouldRetry };
      this.#current = await keepTrying(this.client, () => openSession(this.client, this.#options), retries);
      return this.#current;
    } finally {
      this.#opening = undefined;
    }
  }
}

/**
 * Shared sources per client, by their options. Programs may create a recipe per request, so a session per recipe would
 * leak leases until the client closes.
 */
const sourcesOf = (client: Client) => sharedState(client, "sessions", () => new Map<string, SessionSource>());

function sharedSource(client: Client, options: SessionOptions): SessionSource {
  checkOptions(options, sessionOptionNames, "session");
  const wanted = Object.values(client.lease.sessionTimesOf(withClientDefaults(client, options))).join("/");
  return sourcesOf(client).getOrInsertComputed(wanted, () => new SessionSource(client, options));
}

const defaultSource = (client: Client) => sharedState(client, "default session", () => sharedSource(client, {}));

/**
 * Returns the client's default session; see {@link ClientOptions.session}. It is opened on first use, replaced on the next
 * use after a loss, and closed with the client.
 *
 * @example
 * const session = await defaultSession(client);
 * session.once("close", (error) => console.log("all locks of this process have ended:", error?.message));
 */
export async function defaultSession(client: Client, options: CallOptions = {}): Promise<Session> {
  checkClient(client);
  return waitForCluster(client, "the default session", options, ({ signal, onError }) =>
    defaultSource(client).get(signal, onError),
  );
}

/** Resolves a recipe's `session` option. */
export function sessionsOf(client: Client, choice: SessionInit | undefined): Sessions {
  checkClient(client);
  checkSameVersion(choice, "session");
  if (choice === undefined) return defaultSource(client);
  if (!(choice instanceof Session)) return sharedSource(client, choice);
  return {
    client,
    get current() {
      return choice.lost === undefined ? choice : undefined;
    },
    get: async () => {
      choice.throwIfLost();
      return choice;
    },
  };
}
