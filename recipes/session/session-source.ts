// Which session a recipe works under: one that it was given, or the one that the recipes of a client share. A lost session is
// not replaced under what was built on it; the next thing to be built gets a new one.

import { inspect } from "node:util";
import { type Client, InvalidArgumentError, toMs } from "../../sdk/index.ts";
import { ttlToMs } from "../../sdk/internal/ttl.ts";
import { mayPass, pauseMs, sleep, untilAborted } from "../internal/waiting.ts";
import { openSession, Session, type SessionOptions, ttlDefault } from "./session.ts";

type OnTrouble = (error: unknown) => void;

/** What a recipe needs of wherever its session comes from. */
export interface Sessions {
  /**
   * The session to build on. While the cluster cannot be reached this waits, until `signal` aborts; `onError` hears why
   * each try failed.
   */
  get(signal?: AbortSignal, onError?: OnTrouble): Promise<Session>;
}

/**
 * - a {@link Session}: that one, and none after it;
 * - {@link SessionOptions}: the session that all recipes of the client share which ask for the same;
 * - {@link SessionSource}: whatever that has open;
 * - left out: the one of 15 s that most of them share, see {@link sharedSession}.
 */
export type SessionInit = Session | SessionOptions | SessionSource;

/** Opens a session when one is needed, and another when that is lost: one at a time, for any number of users. */
export class SessionSource implements Sessions {
  readonly #client: Client;
  readonly #options: SessionOptions;
  /** Those who wait for a session. When the last one has given up, opening one is given up too. */
  readonly #waiting = new Set<OnTrouble>();
  #current: Session | undefined;
  #opening: Promise<Session> | undefined;

  constructor(client: Client, options: SessionOptions) {
    this.#client = client;
    this.#options = options;
  }

  /** The session that is open now, if one is. */
  get current(): Session | undefined {
    return this.#current?.lost === undefined ? this.#current : undefined;
  }

  /** The open session, or a new one. `signal` ends the waiting only: others may wait for the same session. */
  async get(signal?: AbortSignal, onError?: OnTrouble): Promise<Session> {
    const { current } = this;
    if (current !== undefined) return current;
    const waiter: OnTrouble = (error) => onError?.(error);
    this.#waiting.add(waiter);
    try {
      this.#opening ??= this.#open();
      return await untilAborted(this.#opening, signal);
    } finally {
      this.#waiting.delete(waiter);
    }
  }

  async #open(): Promise<Session> {
    try {
      for (let attempt = 1; ; attempt++) {
        try {
          this.#current = await openSession(this.#client, this.#options);
          return this.#current;
        } catch (error) {
          for (const tell of this.#waiting) tell(error);
          if (!mayPass(error) || this.#waiting.size === 0) throw error;
          await sleep(pauseMs(attempt), undefined, false);
        }
      }
    } finally {
      this.#opening = undefined;
    }
  }
}

/**
 * One for each time to live that is asked for. Recipes are cheap objects that programs make wherever they need one: sessions of
 * their own would pile up until the client ends.
 */
const sharedSources = new WeakMap<Client, Map<string, SessionSource>>();

function sharedSource(client: Client, options: SessionOptions = {}): SessionSource {
  const { ttl = ttlDefault, margin } = options;
  const wanted = `${ttlToMs(ttl)}/${margin === undefined ? "" : toMs(margin, "margin")}`;
  const sources = sharedSources.get(client) ?? new Map<string, SessionSource>();
  sharedSources.set(client, sources);
  const source = sources.get(wanted) ?? new SessionSource(client, options);
  sources.set(wanted, source);
  return source;
}

/**
 * The session that the recipes of a client share unless they are told otherwise, with a TTL of 15 s; opened with the
 * first use. After a loss the next call opens a new one. It ends with the client.
 *
 * @example
 * const session = await sharedSession(client);
 * session.once("lost", (cause) => console.log("all locks of this process are gone:", cause.message));
 */
export const sharedSession = (client: Client, options: { readonly signal?: AbortSignal } = {}): Promise<Session> =>
  sharedSource(client).get(options.signal);

/** Where a recipe's sessions come from. */
export function sessionsOf(client: Client, choice: SessionInit | undefined): Sessions {
  if (typeof (client as Partial<Client> | undefined)?.txn !== "function") {
    throw new InvalidArgumentError(`client: expected what \`connect\` returns, found ${inspect(client, { depth: 0 })}`);
  }
  if (choice === undefined) return sharedSource(client);
  if (choice instanceof SessionSource) return choice;
  if (!(choice instanceof Session)) return sharedSource(client, choice);
  return {
    get: async () => {
      choice.throwIfLost();
      return choice;
    },
  };
}
