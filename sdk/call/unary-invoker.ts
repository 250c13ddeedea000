// Makes one unary call: picks a member, bounds the time, repeats what may be repeated, checks what came back, and turns
// failures into the errors of errors.ts. The rules of repetition are here and nowhere else:
// - what provably was not processed may go to another member, be it a read or a write;
// - a read whose answer was lost may be repeated, with backoff and within the budget;
// - a write whose answer was lost is never repeated.

import type { Connection, Metadata } from "../connection/connection.ts";
import type { Endpoint } from "../connection/endpoint.ts";
import type { EndpointPool, Ready } from "../connection/endpoint-pool.ts";
import { CallFailure, grpcStatus } from "../connection/grpc-status.ts";
import { callChannel } from "../diagnostics.ts";
import { toMs } from "../duration.ts";
import { ClientError, DeadlineError, InvalidArgumentError, type Outcome, StoreMismatchError } from "../errors.ts";
import { monotonicMs } from "../internal/abort.ts";
import { type Backoff, backoffMs } from "../internal/backoff.ts";
import { callOptionNames, checkOptions } from "../internal/options.ts";
import { sleep } from "../internal/sleep.ts";
import type { CallOptions } from "../options.ts";
import type { RetryBudget } from "../retry.ts";
import { type Guards, isBehind } from "./guards.ts";
import type { AnswerWithHeader, Method } from "./methods.ts";
import type { Hold } from "./process-ref.ts";
import {
  abortError,
  type CallKind,
  closedError,
  isTokenRefused,
  isTransient,
  isUnprocessed,
  toClientError,
} from "./server-errors.ts";

/** Where the auth token comes from, for clients that have credentials. */
export interface TokenSource {
  /** The token to send, waiting for the first one; empty while the cluster does not authenticate anybody. */
  current(options: CallOptions): Promise<string>;
  /** The token, if there is one already. */
  readonly known: string | undefined;
  /** False where there is no other token than the one that was given. */
  readonly isRenewable: boolean;
  /** Forgets `token` because a member refused it. */
  refuse(token: string): void;
  /**
   * Logs in again if `token` is still current, and keeps it in use meanwhile. Never rejects. A restored etcd does not
   * reject an old simple token: it waits for the Raft index in the token, so requests time out.
   */
  renew(token: string): Promise<void>;
  /** Records that a request with `token` got no response. Repeated timeouts start {@link renew}. */
  reportTimeout(token: string): void;
}

export interface CallerOptions {
  readonly pool: EndpointPool;
  readonly guards: Guards;
  readonly hold: Hold;
  readonly budget: RetryBudget;
  readonly backoff: Backoff;
  readonly attemptsMax: number;
  readonly deadlineMs: number;
  readonly connectTimeoutMs: number;
}

export interface UnaryPolicy {
  /** The answer must not be older than what this client has seen. Not for answers from a member's local state. */
  readonly isLinearizable?: boolean;
  /** Send no token: the call that fetches one. */
  readonly isAnonymous?: boolean;
  /** The call does not keep the process alive. */
  readonly isBackground?: boolean;
  /** A txn that only reads may be repeated like any read. */
  readonly kind?: CallKind;
}

export class Caller {
  readonly #options: CallerOptions;
  readonly #tokens: TokenSource | undefined;

  constructor(options: CallerOptions, tokens?: TokenSource) {
    this.#options = options;
    this.#tokens = tokens;
  }

  /** The same caller, sending a token with each call. */
  withTokens(tokens: TokenSource): Caller {
    return new Caller(this.#options, tokens);
  }

  get guards(): Guards {
    return this.#options.guards;
  }

  get pool(): EndpointPool {
    return this.#options.pool;
  }

  get hold(): Hold {
    return this.#options.hold;
  }

  get backoff(): Backoff {
    return this.#options.backoff;
  }

  /** Headers for a stream: the token, if there are credentials. */
  async metadata(options: CallOptions): Promise<{ readonly metadata: Metadata; readonly token: string | undefined }> {
    const token = await this.#tokens?.current(options);
    return { metadata: withToken(token), token };
  }

  /** Asks a member that is behind `revisionSeen` whether it has another store. See {@link Guards.prove}. */
  prove(connection: Connection, revisionSeen: bigint): Promise<StoreMismatchError | undefined> {
    const metadata = withToken(this.#tokens?.known);
    // A member that is cut off cannot say; it may still serve reads, and must not use up the time for finding a member.
    const timeoutMs = this.#options.connectTimeoutMs / 2;
    return this.guards.prove(connection, revisionSeen, "notApplied", { metadata, timeoutMs });
  }

  /** Whether another token can be had when one was refused. */
  get canRenewToken(): boolean {
    return this.#tokens?.isRenewable ?? false;
  }

  /** A member refused `token`: the next call fetches another. */
  refuseToken(token: string | undefined): void {
    if (token !== undefined) this.#tokens?.refuse(token);
  }

  /** See {@link TokenSource.renew}. */
  async renewToken(token: string | undefined): Promise<void> {
    if (token !== undefined) await this.#tokens?.renew(token);
  }

  /** See {@link TokenSource.reportTimeout}. */
  reportTimeout(token: string | undefined): void {
    if (token !== undefined) this.#tokens?.reportTimeout(token);
  }

  /** Makes the call. Rejects with a {@link ClientError} and nothing else. */
  async unary<Request, Response extends AnswerWithHeader>(
    method: Method<Request, Response>,
    request: Request,
    options: CallOptions = {},
    policy: UnaryPolicy = {},
  ): Promise<Response> {
    checkOptions(options, callOptionNames);
    const call = new UnaryCall(this.#options, method, request, options, policy, this.#tokens);
    return policy.isBackground ? call.run() : this.#options.hold.during(call.run());
  }
}

const slowCallMs = 500;

/** One call with its repetitions. */
class UnaryCall<Request, Response extends AnswerWithHeader> {
  readonly #caller: CallerOptions;
  readonly #method: Method<Request, Response>;
  readonly #message: Uint8Array;
  readonly #options: CallOptions;
  readonly #policy: UnaryPolicy;
  readonly #kind: CallKind;
  readonly #tokens: TokenSource | undefined;
  readonly #generation: number;
  readonly #startMs = monotonicMs();
  readonly #endMs: number;
  #attempts = 0;
  #endpoint: Endpoint | undefined;
  #hasNewToken = false;

  constructor(
    caller: CallerOptions,
    method: Method<Request, Response>,
    request: Request,
    options: CallOptions,
    policy: UnaryPolicy,
    tokens: TokenSource | undefined,
  ) {
    this.#caller = caller;
    this.#method = method;
    this.#message = encodeRequest(method, request);
    this.#options = options;
    this.#policy = policy;
    this.#kind = policy.kind ?? method.kind;
    this.#generation = caller.guards.generation;
    this.#tokens = policy.isAnonymous ? undefined : tokens;
    this.#endMs = this.#startMs + timeoutMsOf(options.timeout, caller.deadlineMs);
  }

  async run(): Promise<Response> {
    let error: ClientError | undefined;
    try {
      for (;;) {
        const answer = await this.#attempt();
        if (answer instanceof CallFailure || answer instanceof StoreMismatchError) await this.#mayRepeat(answer);
        else return answer;
      }
    } catch (failure) {
      error = failure as ClientError;
      throw error;
    } finally {
      if (callChannel.hasSubscribers) {
        callChannel.publish({
          method: this.#method.path,
          endpoint: this.#endpoint?.address.url,
          durationMs: monotonicMs() - this.#startMs,
          attempts: this.#attempts,
          error,
        });
      }
    }
  }

  /** One try: the answer, or why there is none that can be used. */
  async #attempt(): Promise<Response | CallFailure | StoreMismatchError> {
    const { pool, guards } = this.#caller;
    const { signal } = this.#options;
    this.#throwIfOver();
    const ready = pool.ready ?? (await this.#reach());
    const token = await this.#tokens?.current({ signal, timeout: Math.max(1, this.#endMs - monotonicMs()) });
    this.#throwIfOver();
    try {
      this.#endpoint = ready.endpoint;
      this.#attempts += 1;
      // A write that vanishes with a dropped connection cannot be sent again, so after a silence it waits for proof.
      if (this.#kind === "write" && ready.connection.needsProbe) {
        await ready.connection.verifyAlive(Math.max(1, this.#endMs - monotonicMs()), signal);
        this.#throwIfOver();
      }
      // What is to be written was made up with the old store in mind; a read is as good in the new one.
      if (this.#kind === "write") guards.checkGeneration(this.#generation, "notApplied");
      const { generation } = guards;
      const revisionMin = this.#policy.isLinearizable ? guards.revision : 0n;
      const metadata = withToken(token);
      const bytes = await ready.connection.unary(this.#method.path, this.#message, {
        metadata,
        timeoutMs: Math.max(1, this.#endMs - monotonicMs()),
        signal,
      });
      const outcome = this.#kind === "write" ? "applied" : "notApplied";
      guards.checkGeneration(generation, outcome);
      const response = this.#decode(bytes, outcome);
      guards.check(response.header, ready.endpoint.address.url, outcome);
      if (isBehind(response.header, revisionMin)) {
        const timeoutMs = Math.max(1, this.#endMs - monotonicMs());
        const refusal = await guards.prove(ready.connection, revisionMin, outcome, { metadata, timeoutMs, signal });
        if (refusal !== undefined) throw refusal;
        // A write has happened, whatever else the member has missed; a read from the past is asked again.
        if (this.#kind === "read") {
          this.#throwIfOver();
          return lagging(ready.endpoint, revisionMin);
        }
      }
      pool.succeed(ready.endpoint);
      this.#caller.budget.earn();
      return response;
    } catch (failure) {
      if (failure instanceof StoreMismatchError) {
        if (this.#endpoint !== undefined) pool.fail(this.#endpoint, failure);
        return failure;
      }
      if (!(failure instanceof CallFailure)) throw failure;
      if (token !== undefined && isTokenRefused(failure)) this.#tokens?.refuse(token);
      if (token !== undefined && this.#isTimeout(failure)) this.#tokens?.reportTimeout(token);
      return failure;
    }
  }

  /** Includes slow calls that were aborted, since many callers implement their timeout with a signal. */
  #isTimeout({ status }: CallFailure): boolean {
    if (status === grpcStatus.deadlineExceeded) return true;
    return status === grpcStatus.canceled && monotonicMs() - this.#startMs >= slowCallMs;
  }

  /** Waits for a member. That wait has its own repetitions, so its failure is the call's. */
  async #reach(): Promise<Ready> {
    const { pool, connectTimeoutMs } = this.#caller;
    try {
      return await pool.acquire(Math.min(connectTimeoutMs, this.#endMs - monotonicMs()), this.#options.signal);
    } catch (failure) {
      throw failure instanceof CallFailure ? this.#errorOf(failure) : failure;
    }
  }

  #decode(bytes: Uint8Array, outcome: Outcome): Response {
    try {
      return this.#method.response.decode(bytes);
    } catch (cause) {
      const endpoint = this.#endpoint?.address.url;
      const text = `the answer is not a message of the expected type: ${(cause as Error).message}`;
      throw new ClientError("INTERNAL", text, {
        cause,
        outcome,
        endpoint,
      });
    }
  }

  /** Returns when the call may be made once more; throws what the caller gets when it may not. */
  async #mayRepeat(failure: CallFailure | StoreMismatchError): Promise<void> {
    const { pool, budget, attemptsMax, backoff } = this.#caller;
    if (failure instanceof StoreMismatchError) {
      // A read is asked elsewhere. A write has happened where it should not have: that must be told.
      if (this.#kind === "write" || this.#attempts >= attemptsMax) throw failure;
      return;
    }
    const isTokenNews = isTokenRefused(failure) && this.#tokens?.isRenewable === true && !this.#hasNewToken;
    if (isTokenNews) {
      this.#hasNewToken = true;
      return;
    }
    const endpoint = this.#endpoint;
    const isElsewhere = isUnprocessed(failure);
    const isAgain = this.#kind === "read" && isTransient(failure);
    if (endpoint?.connection !== undefined && (isElsewhere || isTransient(failure)) && !this.#isOver()) {
      // The connection is in order but the member cannot serve: others are better for the moment.
      pool.fail(endpoint, failure);
    }
    const isAllowed = (isElsewhere || isAgain) && this.#attempts < attemptsMax && !this.#isOver();
    // What never left burdens nobody when it is sent over the next connection.
    const isFree = failure.progress === "unsent" && endpoint?.connection === undefined;
    if (!isAllowed || !(isFree || budget.spend())) throw this.#errorOf(failure);
    if (!isElsewhere) await sleep(backoffMs(backoff, this.#attempts), this.#options.signal, { ref: false });
  }

  #isOver(): boolean {
    return this.#caller.pool.isClosed || this.#options.signal?.aborted === true || monotonicMs() >= this.#endMs;
  }

  /** Before anything of this try was sent: whatever ends it here, nothing was applied. */
  #throwIfOver(): void {
    if (this.#caller.pool.isClosed) throw closedError("the client");
    const { signal } = this.#options;
    if (signal?.aborted) throw abortError(signal, "notApplied");
    if (monotonicMs() >= this.#endMs) throw new DeadlineError("the deadline passed before the call could be made");
  }

  #errorOf(failure: CallFailure): ClientError {
    const url = this.#endpoint?.address.url;
    const error = toClientError(failure, this.#kind, url);
    const { signal } = this.#options;
    if (failure.progress === "answered" || failure.status !== grpcStatus.canceled) return error;
    return signal?.aborted ? abortError(signal, error.outcome, url) : closedError("the client", error.outcome);
  }
}

/** Encoding fails only for numbers that the wire has no room for. */
function encodeRequest<Request>(method: Method<Request, unknown>, request: Request): Uint8Array {
  try {
    return method.request.encode(request).finish();
  } catch (cause) {
    const text = cause instanceof Error ? cause.message : String(cause);
    throw new InvalidArgumentError(`${method.path}: ${text}`, { cause });
  }
}

function lagging({ address }: Endpoint, revisionSeen: bigint): CallFailure {
  const text = `${address.url} lags behind: it has not reached revision ${revisionSeen}, which was seen before`;
  return new CallFailure(grpcStatus.unavailable, text, "answered");
}

const noMetadata: Metadata = {};
const withToken = (token: string | undefined): Metadata => (token ? { token } : noMetadata);

/** Converts a call's `timeout` option to milliseconds. */
export const timeoutMsOf = (timeout: CallOptions["timeout"], defaultMs: number): number =>
  timeout === undefined ? defaultMs : toMs(timeout, "timeout");
