// One attempt of a call. While its instance does not accept the connection, connections to other instances are started
// in parallel, as in Happy Eyeballs (RFC 8305). The request is sent only on the first one that is established, so this
// is safe for any method. A short connect timeout would instead make a slow link unusable.
// Only a hedge, which is a race of its own, sends the request a second time.

import { type Clock, repeat, type Timer } from "../../../sdk/internal/clock.ts";
import type { ServiceEndpoint } from "../catalog/endpoint.ts";
import type { ActivePick } from "../resolver/balancer.ts";
import type { Verdict } from "../resolver/outlier-detection.ts";
import type { Pushback } from "../resolver/pushback.ts";

/**
 * How an attempt ended.
 * - `success`, `error`, `unavailable`: the instance responded normally, with an internal error, or as unavailable.
 * - `unreachable`, `connectTimeout`: there was no connection to the instance, so the request was **certainly not sent**.
 * - `reset`, `timeout`: the connection broke or `attemptTimeout` elapsed after the request may have been sent.
 * - `canceled`, `deadline`: the caller gave up, or the caller's own timeout elapsed.
 */
export type AttemptEnd =
  | "success"
  | "error"
  | "unavailable"
  | "unreachable"
  | "connectTimeout"
  | "reset"
  | "timeout"
  | "canceled"
  | "deadline";

export const isUnconnected = (end: AttemptEnd): boolean => end === "unreachable" || end === "connectTimeout";

const verdicts: { readonly [End in AttemptEnd]: Verdict | undefined } = {
  success: "success",
  error: "error",
  unavailable: "unavailable",
  unreachable: "unreachable",
  connectTimeout: "unreachable",
  reset: "failure",
  timeout: "failure",
  canceled: undefined,
  // Otherwise a frozen instance would never be ejected by callers whose timeout is shorter than `attemptTimeout`.
  deadline: "failure",
};

export interface AttemptResult {
  readonly end: AttemptEnd;
  /** The pause that the instance asked for, or its request not to retry the call. */
  readonly pushback?: Pushback | "noRetry" | undefined;
}

export interface Attempt extends AttemptResult {
  /** How the rest of a response ends that has begun successfully. It decides the verdict, but causes no retry. */
  readonly bodyEnd?: Promise<AttemptResult> | undefined;
  /** The status of an HTTP response, which decides between a request and its hedge. */
  readonly httpStatus?: number | undefined;
  /** Releases the response of an attempt that is retried. */
  discard?(): void;
}

/** How an attempt reports its connection. One that reports nothing is never raced. */
export interface ConnectionGate {
  /** The attempt waits for a connection and has sent nothing. After `cancel` it must not send anything. */
  connecting(cancel: () => void): void;
  /** The attempt is about to send, and must not if the result is `false`. `abandon` ends it as a `timeout`. */
  connected(abandon: () => void): boolean;
}

export interface Call<A extends Attempt, Endpoint = ServiceEndpoint> {
  /** Whether the call may be executed twice, and its request can be sent again. */
  readonly isRepeatable: boolean;
  /** Whether a repeatable call may also run on two instances at once. */
  readonly isHedgeable?: boolean | undefined;
  /** A stream or an upload may get no response for any time, so its cancellation shows nothing about its instance. */
  readonly isStream?: boolean | undefined;
  readonly affinity?: string | undefined;
  /** The HTTP method and path, or the path of the gRPC method. */
  readonly route?: string | undefined;
  readonly signal: AbortSignal | undefined;
  /** For a call that keeps waiting: after how long without a response its instance is suspected of being frozen. */
  readonly suspectAfterMs?: number | undefined;
  attempt(endpoint: Endpoint, gate: ConnectionGate): Promise<A>;
}

export interface RaceOptions {
  readonly clock: Clock;
  /** How long a connection may be pending before the next one is started. */
  readonly delayMs: number;
  /** Picks an instance that the call has not tried, if there is one. */
  readonly pickNext: () => ActivePick | undefined;
  /** Whether a timeout would be retried on another instance. */
  readonly mayRetry: () => boolean;
  /** Picks an instance for a second request, if the first is overdue and the retry budget allows one. */
  readonly pickHedge: () => ActivePick | undefined;
  readonly onHedgeLost: () => void;
  /** Receives the response time of each successful request. */
  readonly onResponse: (durationMs: number) => void;
  /** Receives the time that the winner took to establish a new connection. */
  readonly onConnected: (connectMs: number) => void;
}

const maxConnections = 8;
const expiryCheckMs = 250;
/** Any other status of a hedge, such as 202 or 404, may only mean that the first instance has the job or the session. */
const contentStatuses = [200, 206, 304];
/** The statuses with which servers reject a long poll when its client starts another. */
const conflictStatuses = [400, 409, 410, 429];
/**
 * The delay is counted in this many timer steps. A handshake needs several event loop iterations, so one timer would
 * fire first in a busy process and blame a healthy instance.
 */
const delaySteps = 10;

interface Entrant {
  readonly pick: ActivePick;
  readonly startMs: number;
  /** Set while it is connecting. */
  cancel: (() => void) | undefined;
}

export class ConnectionRace<A extends Attempt> {
  /** The attempt that was sent, or else the last one to fail. */
  readonly result: Promise<A>;
  readonly #call: Call<A>;
  readonly #options: RaceOptions;
  readonly #clock: Clock;
  /** In the order of their start. */
  readonly #running = new Set<Entrant>();
  #started = 0;
  #winner: Entrant | undefined;
  #timer: Timer | undefined;
  /** Cancels the winner's request or discards its response. Set while a hedge can still replace it. */
  #abandon: (() => void) | undefined;
  #hedge: ConnectionRace<A> | undefined;
  #hedging: Promise<void> | undefined;
  /** Whether the first request has ended with an error that its hedge may have caused. */
  #isSuperseded = false;
  #settle!: (result: Promise<A>) => void;

  constructor(call: Call<A>, first: ActivePick, options: RaceOptions) {
    this.#call = call;
    this.#options = options;
    this.#clock = options.clock;
    this.result = new Promise((resolve) => {
      this.#settle = resolve;
    });
    void this.#run(first);
  }

  /** Ends a hedge without a verdict on its instance. */
  cancel(): void {
    for (const { pick, cancel } of this.#running) {
      pick.end();
      (cancel ?? this.#abandon)?.();
    }
  }

  async #run(pick: ActivePick): Promise<void> {
    const entrant: Entrant = { pick, startMs: this.#clock.nowMs(), cancel: undefined };
    this.#started += 1;
    this.#running.add(entrant);
    const attempting = this.#call.attempt(pick.endpoint, {
      connecting: (cancel) => this.#onConnecting(entrant, cancel),
      connected: (abandon) => this.#onConnected(entrant, abandon),
    });
    // A rejection reaches the caller through `result`.
    const attempt = await attempting.catch(() => undefined);
    if (attempt?.end === "success") {
      pick.onResponse();
      this.#options.onResponse(this.#clock.nowMs() - entrant.startMs);
    }
    if (attempt?.end === "canceled" && !this.#call.isStream) pick.onAbort();
    if (attempt !== undefined) reportVerdict(entrant, attempt);
    pick.end();
    if (this.#winner === undefined && attempt !== undefined && isUnconnected(attempt.end) && this.#running.size > 1) {
      this.#running.delete(entrant);
      return this.#startNext();
    }
    if (!this.#decide(entrant)) return;
    this.#timer?.cancel();
    if (this.#hedge !== undefined && conflictStatuses.includes(attempt?.httpStatus ?? 0)) {
      this.#isSuperseded = true;
      this.#abandon = () => attempt?.discard?.();
      await this.#hedging;
    }
    this.#abandon = undefined;
    this.#settle(attempting);
    this.#hedge?.cancel();
  }

  #startNext(): void {
    const pick = this.#started < maxConnections && !this.#call.signal?.aborted ? this.#options.pickNext() : undefined;
    if (pick !== undefined) void this.#run(pick);
  }

  #onConnecting(entrant: Entrant, cancel: () => void): void {
    if (this.#winner !== undefined) {
      cancel();
      return;
    }
    entrant.cancel = cancel;
    this.#timer?.cancel();
    let steps = 0;
    this.#timer = repeat(
      this.#clock,
      this.#options.delayMs / delaySteps,
      () => {
        if (++steps < delaySteps) return;
        this.#timer?.cancel();
        this.#startNext();
      },
      { ref: true },
    );
  }

  #onConnected(entrant: Entrant, abandon: () => void): boolean {
    if (!this.#decide(entrant)) return false;
    this.#abandon = abandon;
    if (entrant.cancel !== undefined) this.#options.onConnected(this.#clock.nowMs() - entrant.startMs);
    entrant.cancel = undefined;
    const { suspectAfterMs } = this.#call;
    if (suspectAfterMs !== undefined)
      this.#timer = this.#clock.setTimer(suspectAfterMs, () => this.#onSilent(entrant.pick, suspectAfterMs), {
        ref: true,
      });
    return true;
  }

  /** A slow instance keeps its registration. A frozen one loses it, and its call is then better repeated elsewhere. */
  #onSilent(pick: ActivePick, suspectAfterMs: number): void {
    pick.suspect();
    const check = (): void => {
      if (pick.isExpired() && this.#options.mayRetry()) this.#abandon?.();
      else if (this.#hedge === undefined && pick.silentForMs() >= suspectAfterMs) this.#hedging = this.#runHedge();
    };
    this.#timer = repeat(this.#clock, expiryCheckMs, check, { ref: true });
  }

  /** Sends the request to a second instance. The first may be a long poll, so it continues unless the second succeeds. */
  async #runHedge(): Promise<void> {
    const { pickHedge, onHedgeLost } = this.#options;
    const pick = pickHedge();
    if (pick === undefined) return;
    const call = { ...this.#call, suspectAfterMs: undefined };
    this.#hedge = new ConnectionRace(call, pick, { ...this.#options, pickNext: () => undefined });
    const { result } = this.#hedge;
    // A rejection reaches the caller through `result`.
    const attempt = await result.catch(() => undefined);
    if (attempt === undefined || (this.#abandon !== undefined && this.#isPreferred(attempt))) {
      this.#settle(result);
      return this.#abandon?.();
    }
    attempt.discard?.();
    if (isUnconnected(attempt.end)) this.#hedge = undefined;
    else onHedgeLost();
  }

  /** Whether a hedge's result replaces that of the first request. A poll may also end without content, or by an abort. */
  #isPreferred({ httpStatus = 0 }: A): boolean {
    if (this.#isSuperseded && (httpStatus === 204 || this.#call.signal?.aborted)) return true;
    return contentStatuses.includes(httpStatus);
  }

  /** Makes `entrant` the winner unless there is one, and returns whether it is. */
  #decide(entrant: Entrant): boolean {
    if (this.#winner !== undefined) return this.#winner === entrant;
    this.#winner = entrant;
    this.#timer?.cancel();
    for (const other of this.#running) {
      if (other === entrant) continue;
      // An instance that lost the race counts as unreachable only if its attempt started well before the winner's.
      other.pick.end(other.startMs + this.#options.delayMs / 2 <= entrant.startMs ? "unreachable" : undefined);
      other.cancel?.();
    }
    return true;
  }
}

function reportVerdict({ pick, cancel }: Entrant, attempt: Attempt): void {
  const { end, bodyEnd } = attempt;
  if (end === "success" && bodyEnd !== undefined && attempt.pushback === undefined) {
    void bodyEnd.then((last) => pick.report(verdicts[last.end], pauseOf(last)));
  } else pick.end(end === "deadline" && cancel !== undefined ? "unreachable" : verdicts[end], pauseOf(attempt));
}

const pauseOf = ({ pushback }: AttemptResult): Pushback | undefined => (pushback === "noRetry" ? undefined : pushback);
