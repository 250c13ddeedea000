// Waiting for a recipe's sake: signals that follow others, patience that ends in two steps, pauses between tries.
import { AbortError, type Client, ClientError, type Duration, toMs } from "../../sdk/index.ts";
import { reasonOf, UnconfirmedError, WaitTimeoutError } from "../errors.ts";

/** Milliseconds on a clock that never goes back and ignores the wall clock. */
export const monotonicMs = (): number => performance.now();

/** Longest delay that Node's timers take. */
export const timerMsMax = 2 ** 31 - 1;

/** A signal that aborts with the first of several others. */
export interface FollowedSignals {
  readonly signal: AbortSignal;
  /** Stops following. Without it a long-lived source would collect listeners for ever. */
  stop(): void;
}

/** Like `AbortSignal.any`, but leaves nothing behind on its sources once stopped. */
export function followSignals(...sources: readonly (AbortSignal | undefined)[]): FollowedSignals {
  const controller = new AbortController();
  const stops: (() => void)[] = [];
  const stop = (): void => {
    for (const undo of stops.splice(0)) undo();
  };
  for (const source of sources) {
    if (source === undefined) continue;
    if (source.aborted) {
      stop();
      controller.abort(source.reason);
      break;
    }
    const onAbort = (): void => {
      stop();
      controller.abort(source.reason);
    };
    source.addEventListener("abort", onAbort, { once: true });
    stops.push(() => source.removeEventListener("abort", onAbort));
  }
  return { signal: controller.signal, stop };
}

/** What `promise` brings, or the reason of `signal` if that aborts first; the promise is then left to itself. */
export async function untilAborted<T>(promise: Promise<T>, signal: AbortSignal | undefined): Promise<T> {
  if (signal === undefined) return promise;
  if (signal.aborted) {
    promise.catch(() => undefined);
    throw signal.reason;
  }
  let onAbort!: () => void;
  const aborted = new Promise<never>((_, reject) => {
    onAbort = () => reject(signal.reason);
    signal.addEventListener("abort", onAbort, { once: true });
  });
  try {
    return await Promise.race([promise, aborted]);
  } finally {
    signal.removeEventListener("abort", onAbort);
    promise.catch(() => undefined);
  }
}

/**
 * Resolves after `ms`, or as soon as `signal` aborts. `isRef: false` for work in the background, which must not keep the
 * process alive.
 */
export function sleep(ms: number, signal: AbortSignal | undefined, isRef = true): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve();
    const done = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", done);
      resolve();
    };
    const timer = setTimeout(done, Math.min(ms, timerMsMax));
    if (!isRef) timer.unref();
    signal?.addEventListener("abort", done, { once: true });
  });
}

const pauseFirstMs = 20;
const pauseMaxMs = 1000;

/** Keeps the process alive until `promise` settles: somebody waits for it, and nothing else might. */
export async function whileWaiting<T>(promise: Promise<T>): Promise<T> {
  const timer = setInterval(() => undefined, timerMsMax);
  try {
    return await promise;
  } finally {
    clearInterval(timer);
  }
}

/** A signal that aborts after `ms`. Unlike `AbortSignal.timeout` it keeps the process alive until it is disposed of. */
export function timeLimit(ms: number): { readonly signal: AbortSignal; dispose(): void } {
  const controller = new AbortController();
  const timer = setTimeout(() => controller.abort(), Math.min(ms, timerMsMax));
  return { signal: controller.signal, dispose: () => clearTimeout(timer) };
}

/** Milliseconds before try number `attempt` (1 is the first repetition): doubled each time, with jitter. */
export const pauseMs = (attempt: number, maxMs: number = pauseMaxMs): number =>
  Math.min(maxMs, pauseFirstMs * 2 ** Math.min(attempt - 1, 30)) * (0.5 + Math.random() / 2);

/** True when asking again later can succeed: the member is away, overloaded or electing, or the answer was lost. */
export const mayPass = (error: unknown): error is ClientError =>
  error instanceof ClientError &&
  (error.retryable || error.outcome === "unknown" || error.code === "DEADLINE_EXCEEDED" || error.code === "COMPACTED");

/**
 * Makes a call again and again until it is answered or `patience` ends. For what may be repeated: it only reads, or it names
 * the state that it changes. `onFailure` hears of each failure and may end it by throwing. A call under way is given up at `limit`.
 */
export async function untilAnswered<T>(
  patience: Patience,
  call: (signal: AbortSignal) => Promise<T>,
  {
    onFailure,
    limit = patience.settled,
  }: { readonly onFailure?: (error: unknown) => void; readonly limit?: AbortSignal } = {},
): Promise<T> {
  let unanswered: unknown;
  for (let attempt = 1; ; attempt++) {
    if (patience.signal.aborted) throw gaveUp(unanswered, patience);
    try {
      const answer = await call(limit);
      patience.onError(undefined);
      return answer;
    } catch (error) {
      onFailure?.(error);
      if (error instanceof ClientError && error.outcome === "unknown") unanswered = error;
      if (limit.aborted) throw gaveUp(unanswered, patience);
      if (!mayPass(error)) throw unanswered === undefined ? error : mayHaveHappened(reasonOf(error), unanswered);
      patience.onError(error);
    }
    await sleep(pauseMs(attempt), patience.signal);
  }
}

/** The same for what only reads: there is nothing to find out once `patience` has ended. */
export const untilRead = <T>(patience: Patience, call: (signal: AbortSignal) => Promise<T>): Promise<T> =>
  untilAnswered(patience, call, { limit: patience.signal });

/**
 * Waits for something that a watch tells. `undefined` when the watch failed of what may pass: then one has to look, and ask
 * again.
 */
export async function untilTold<T>(
  watching: Promise<T>,
  patience: Patience,
  signal: AbortSignal = patience.signal,
): Promise<T | undefined> {
  try {
    return await watching;
  } catch (error) {
    if (signal.aborted) throw signal.reason;
    if (!mayPass(error)) throw error;
    patience.onError(error);
    await sleep(pauseMs(1), signal);
    return undefined;
  }
}

/** What is told when time ran out. A write that was sent by then and got no answer may still be carried out. */
function gaveUp(unanswered: unknown, patience: Patience): unknown {
  return unanswered === undefined ? patience.error : mayHaveHappened(patience.error.message, unanswered);
}

const mayHaveHappened = (reason: string, cause: unknown): UnconfirmedError =>
  new UnconfirmedError(`${reason}; what was asked for may have happened, or still happen`, { cause });

/** What every waiting call of a recipe takes. */
export interface WaitOptions {
  /** Gives the waiting up: the call rejects with the SDK's `AbortError` once its queue entry is gone. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Time to wait at most; then the call rejects with {@link WaitTimeoutError}. Default: as long as it takes. While the cluster
   * does not answer a warning of the process tells of it.
   */
  readonly timeout?: Duration | undefined;
}

/** Time that taking a queue entry out again may take before the call settles with {@link UnconfirmedError}. */
export const settleMs = 3000;

/** Time after which a warning says that somebody waits in vain, and time until that is said again. */
const silenceMs = { first: 5000, next: 60_000 } as const;

/**
 * How long a caller is ready to wait, in two steps: at `signal` it stops waiting for its turn; what it left on the server
 * is then taken away, and at `settled`, a little later, it stops waiting for that too.
 *
 * Who waits because the cluster does not answer does not wait in silence: after some seconds a warning of the process says
 * for what, and why it does not come.
 */
export class Patience {
  readonly #subject: string;
  readonly #startMs = monotonicMs();
  readonly #waitMs: number;
  readonly #given: AbortSignal | undefined;
  readonly #over = new AbortController();
  readonly #settled = new AbortController();
  readonly #onAbort = (): void => this.#end();
  #timer: NodeJS.Timeout | undefined;
  #warner: NodeJS.Timeout | undefined;
  #isTimeout = false;
  #trouble: unknown;
  readonly #askTrouble: () => unknown;
  readonly #missing: string | undefined;

  /**
   * `askTrouble` is asked why there is nothing yet where no try has failed so far. Where nothing is wrong, `missing` says what did
   * not come about; default: the subject "was not free".
   */
  constructor(subject: string, options: WaitOptions, askTrouble: () => unknown = () => undefined, missing?: string) {
    this.#subject = subject;
    this.#askTrouble = askTrouble;
    this.#missing = missing;
    this.#given = options.signal;
    this.#waitMs = options.timeout === undefined ? Number.POSITIVE_INFINITY : toMs(options.timeout, "timeout");
    this.#warnAfter(silenceMs.first);
    if (options.signal?.aborted) this.#end();
    else options.signal?.addEventListener("abort", this.#onAbort, { once: true });
    if (Number.isFinite(this.#waitMs)) {
      this.#timer = setTimeout(
        () => {
          this.#isTimeout = true;
          this.#end();
        },
        Math.min(this.#waitMs, timerMsMax),
      );
    }
  }

  /** Aborts when the caller does not want to wait any longer. */
  get signal(): AbortSignal {
    return this.#over.signal;
  }

  /** Aborts when the time for tidying up is over too. */
  get settled(): AbortSignal {
    return this.#settled.signal;
  }

  /** True once the caller itself has given up, as opposed to having run out of time. */
  get isGivenUp(): boolean {
    return this.#given?.aborted ?? false;
  }

  /** What the caller is told once `signal` has aborted. */
  get error(): AbortError | WaitTimeoutError {
    if (!this.#isTimeout) return new AbortError("given up by the caller", { cause: this.#given?.reason });
    const { trouble } = this;
    return new WaitTimeoutError(
      this.#subject,
      this.#waitMs,
      trouble,
      trouble === undefined ? this.#missing : undefined,
    );
  }

  /** Remembers why nothing came of the last try, so that whoever runs out of time hears of it; `undefined`: it worked. */
  readonly onError = (error: unknown): void => {
    if (!this.#over.signal.aborted) this.#trouble = error;
  };

  /** Why nothing came of the last try, if that is so. */
  get trouble(): unknown {
    return this.#trouble ?? this.#askTrouble();
  }

  /** Starts the second step without the first: something else ended the waiting and tidying up must not take for ever. */
  end(): void {
    this.#end();
  }

  /** Lets go of the caller's signal and the timers. */
  dispose(): void {
    clearTimeout(this.#timer);
    clearTimeout(this.#warner);
    this.#given?.removeEventListener("abort", this.#onAbort);
  }

  #warnAfter(ms: number): void {
    this.#warner = setTimeout(() => {
      const { trouble } = this;
      this.#warnAfter(trouble === undefined ? silenceMs.first : silenceMs.next);
      if (trouble === undefined) return;
      const seconds = Math.round((monotonicMs() - this.#startMs) / 1000);
      process.emitWarning(
        `${this.#subject}: still waiting after ${seconds} s: ${reasonOf(trouble)}`,
        "QuorateWaitingWarning",
      );
    }, ms);
    this.#warner.unref();
  }

  #end(): void {
    if (this.#over.signal.aborted) return;
    this.dispose();
    this.#over.abort(this.error);
    this.#timer = setTimeout(() => this.#settled.abort(this.error), settleMs);
  }
}

/** Why a client has no connection, as far as it knows; `undefined` while it has one. */
export function disconnection(client: Client): Error | undefined {
  const { status, endpoints } = client.inspect();
  if (status === "connected") return undefined;
  return new Error(endpoints.map(({ url, lastFailure }) => lastFailure ?? `no answer from ${url} yet`).join("; "));
}

/** Why there is no answer where a call waits for nothing else. */
export const silenceOf = (client: Client) => (): Error => disconnection(client) ?? new Error("it has not answered yet");

/**
 * How a recipe waits for the cluster: as long as `timeout` says, without it as long as it takes. `work` tells its `Patience` what
 * fails; `askTrouble` and `missing` are those of {@link Patience}.
 *
 * @throws {WaitTimeoutError} after `timeout`, with the last trouble; `AbortError` after `signal`.
 */
export async function waitForCluster<T>(
  subject: string,
  options: WaitOptions,
  askTrouble: () => unknown,
  work: (patience: Patience) => Promise<T>,
  missing?: string,
): Promise<T> {
  const patience = new Patience(subject, options, askTrouble, missing);
  try {
    return await whileWaiting(work(patience));
  } finally {
    patience.dispose();
  }
}
