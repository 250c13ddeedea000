// Work that one instance does at a time, for as long as there are instances: whoever is elected runs it, and when that one
// stops, dies or is cut off, the next begins.
import { EventEmitter } from "node:events";
import { type Client, ClosedError, createDeadlineSignal, type Duration, toMs } from "../../sdk/index.ts";
import { Election, type ElectionOptions, type Leadership } from "../election/election.ts";
import { OwnershipLostError, reasonOf } from "../errors.ts";
import { describeHolder } from "../internal/ownership/contenders.ts";
import { surface, tellOrWarn } from "../internal/safe-emit.ts";
import { monotonicMs, sleep, whileWaiting } from "../internal/waiting.ts";
import { Session } from "../session/session.ts";
import type { SessionInit } from "../session/session-source.ts";

/**
 * - `waiting`: another instance runs it, or nobody can be asked;
 * - `running`: it runs here;
 * - `backoff`: it ended here, and others have the first chance to begin it anew;
 * - `closed`: final.
 */
export type SingletonState = "waiting" | "running" | "backoff" | "closed";

export interface SingletonOptions extends ElectionOptions {
  /** What others read of this instance beside its host and process. */
  readonly label?: string;
  /**
   * Time after which an instance whose body has ended stands for election again; doubled with each failure in a row, up to a
   * minute. Default 1 s.
   */
  readonly restartDelay?: Duration;
}

/** What a body is given. */
export interface SingletonContext {
  /**
   * Aborts when the work has to stop: because it is lost, and another instance may begin it, or because it is closed. In the
   * latter case it is still ours until the body has returned.
   */
  readonly signal: AbortSignal;
  /** For what only the one that runs may write: {@link Leadership.commit}, {@link Leadership.token}. */
  readonly leadership: Leadership;
}

export interface SingletonEvents {
  state: [state: SingletonState, previous: SingletonState];
  /** The body threw, or standing for election was refused. It will be tried again. */
  failure: [error: unknown];
}

const restartDelayMaxMs = 60_000;
const pauseStepMs = 500;

/** Work that runs on one instance at a time, from {@link singleton}. */
export class Singleton extends EventEmitter<SingletonEvents> implements AsyncDisposable {
  readonly name: string;
  readonly #client: Client;
  readonly #election: Election;
  readonly #body: (context: SingletonContext) => unknown;
  readonly #session: SessionInit | undefined;
  readonly #label: string | undefined;
  readonly #restartDelayMs: number;
  readonly #closing = new AbortController();
  readonly #running: Promise<void>;
  #state: SingletonState = "waiting";

  /** @internal Use {@link singleton}. */
  constructor(
    client: Client,
    name: string,
    body: (context: SingletonContext) => unknown,
    options: SingletonOptions = {},
  ) {
    super();
    this.name = name;
    this.#client = client;
    this.#election = new Election(client, name, { session: options.session });
    this.#body = body;
    this.#session = options.session;
    this.#label = options.label;
    this.#restartDelayMs = toMs(options.restartDelay ?? "1s", "restartDelay");
    // It stands by, or works: in either case the program has something to do.
    this.#running = whileWaiting(this.#run());
  }

  get state(): SingletonState {
    return this.#state;
  }

  /**
   * Ends it here: the body's signal aborts, the body is waited for, and the next instance begins at once. Closing twice is
   * fine.
   */
  async close(): Promise<void> {
    this.#closing.abort();
    await this.#running;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  async #run(): Promise<void> {
    const { signal } = this.#closing;
    for (let failures = 0; !signal.aborted; ) {
      try {
        this.#report("waiting");
        const leadership = await this.#election.campaign(describeHolder(this.#label), { signal });
        await this.#lead(leadership);
        failures = 0;
      } catch (error) {
        if ((signal.aborted || error instanceof ClosedError) && !isFailureOfBody(error)) break;
        failures += 1;
        // It may use this one session and no other, so nothing would get better.
        if (this.#session instanceof Session && this.#session.lost !== undefined) this.#closing.abort();
        this.#tellFailure(isFailureOfBody(error) ? error.cause : error);
      }
      if (signal.aborted) break;
      this.#report("backoff");
      await this.#pause(Math.min(restartDelayMaxMs, this.#restartDelayMs * 2 ** Math.min(failures, 16)));
    }
    this.#report("closed");
  }

  /** In steps: it must not outlive its client. */
  async #pause(ms: number): Promise<void> {
    const endMs = monotonicMs() + ms;
    for (let leftMs = ms; leftMs > 0 && this.#client.status !== "closed"; leftMs = endMs - monotonicMs()) {
      if (this.#closing.signal.aborted) return;
      await sleep(Math.min(leftMs, pauseStepMs), this.#closing.signal);
    }
  }

  async #lead(leadership: Leadership): Promise<void> {
    const honest = createDeadlineSignal(() => {
      if (leadership.lost !== undefined) honest.abort(leadership.lost);
    });
    const onLost = (): void => honest.abort(leadership.lost!);
    const onClosing = (): void => honest.abort(new Error(`${this.name} is being closed`));
    leadership.signal.addEventListener("abort", onLost, { once: true });
    this.#closing.signal.addEventListener("abort", onClosing, { once: true });
    this.#report("running");
    try {
      await this.#body({ signal: honest.signal, leadership });
    } catch (error) {
      // What was thrown because the work had to stop is no failure of the work.
      if (!honest.signal.aborted || !isEndOf(honest.signal, error)) throw new BodyFailure(error);
    } finally {
      leadership.signal.removeEventListener("abort", onLost);
      this.#closing.signal.removeEventListener("abort", onClosing);
      // Where that cannot be confirmed it goes on in the background, and ends with the session at the latest.
      await leadership.resign().catch(() => undefined);
    }
  }

  #tellFailure(error: unknown): void {
    tellOrWarn(this, "failure", [error], `${this.name} failed and will begin anew: ${reasonOf(error)}`);
  }

  #report(state: SingletonState): void {
    const previous = this.#state;
    if (state === previous) return;
    this.#state = state;
    surface(() => this.emit("state", state, previous));
  }
}

/** Tells what a body threw from what standing for election did. */
class BodyFailure extends Error {
  constructor(cause: unknown) {
    super("the body failed", { cause });
  }
}

const isFailureOfBody = (error: unknown): error is BodyFailure => error instanceof BodyFailure;

/** Whether an error only says that the work was told to stop. */
function isEndOf(signal: AbortSignal, error: unknown): boolean {
  for (let current = error; current instanceof Error; current = current.cause) {
    if (current === signal.reason || current.name === "AbortError" || current instanceof OwnershipLostError)
      return true;
  }
  return false;
}

/**
 * Keeps `body` running on one instance at a time. Each instance that calls this is ready to take over; when the body returns
 * or throws, the instance steps back for a moment and then stands for election again.
 *
 * An instance that is cut off or paused is told by `signal` before another can begin, as far as its clock runs; what must
 * not be written by two goes through `leadership`. An instance that was given a {@link Session} ends with it; one with options
 * for sessions, or without, opens another.
 *
 * @example
 * import { setTimeout } from "node:timers/promises";
 * await using cleanup = singleton(client, "jobs/cleanup", async ({ signal, leadership }) => {
 *   while (!signal.aborted) {
 *     await leadership.commit(client.txn().then(op.delete({ prefix: "trash/" })));
 *     await setTimeout(60_000, undefined, { signal });
 *   }
 * });
 * cleanup.on("state", (state) => console.log("cleanup is", state));
 */
export const singleton = (
  client: Client,
  name: string,
  body: (context: SingletonContext) => unknown,
  options: SingletonOptions = {},
): Singleton => new Singleton(client, name, body, options);
