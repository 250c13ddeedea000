// One member as this client knows it: its address, the connection to it when there is one, and how it has behaved.

import { connectionChannel } from "../diagnostics.ts";
import { StoreMismatchError } from "../errors.ts";
import { monotonicMs, onAbort } from "../internal/abort.ts";
import { backoffMs } from "../internal/backoff.ts";
import { sleep } from "../internal/sleep.ts";
import type { Address } from "./address.ts";
import { Connection } from "./connection.ts";
import type { ConnectionOptions } from "./connection-options.ts";
import { CallFailure, grpcStatus, LivenessFailure } from "./grpc-status.ts";

/** What a member says of itself when a connection to it opens; unknown where it keeps that to authorized users. */
export interface MemberIdentity {
  readonly memberId: bigint;
  readonly version: string;
  readonly isLearner: boolean;
}

/** Asks a freshly connected member who it is. Throws {@link StoreMismatchError} for one that must not be used. */
export type Handshake = (
  connection: Connection,
  previousRefusal: StoreMismatchError | undefined,
) => Promise<MemberIdentity | undefined>;

interface Opened {
  readonly connection: Connection;
  readonly identity: MemberIdentity | undefined;
}

/** Backoff between attempts on one member. Short at the top, since a lease may depend on the only member there is. */
const backoff = { initialMs: 100, maxMs: 1000 };
/** A member that was refused by a guard is looked at again after this time; an operator may have put it right. */
const refusedMs = 5000;
/**
 * A member that is silent again and again may be overloaded rather than gone. Giving it up as fast each time would add to
 * its load, so each silence in a row doubles the patience, up to this factor.
 */
const patienceMax = 4;

export class Endpoint {
  readonly address: Address;
  readonly #options: ConnectionOptions;
  readonly #handshake: Handshake;
  readonly #onClosed: (endpoint: Endpoint) => void;
  #connection: Connection | undefined;
  #opening: Promise<Connection> | undefined;
  #failures = 0;
  #retryAtMs = 0;
  #lastFailure: Error | undefined;
  #refusal: StoreMismatchError | undefined;
  #identity: MemberIdentity | undefined;
  #patience = 1;
  readonly #closing = new AbortController();

  constructor(
    address: Address,
    options: ConnectionOptions,
    handshake: Handshake,
    onClosed: (endpoint: Endpoint) => void,
  ) {
    this.address = address;
    this.#options = options;
    this.#handshake = handshake;
    this.#onClosed = onClosed;
  }

  /** The connection that new calls may use, if there is one. */
  get connection(): Connection | undefined {
    return this.#connection?.isUsable ? this.#connection : undefined;
  }

  get identity(): MemberIdentity | undefined {
    return this.#identity;
  }

  get failures(): number {
    return this.#failures;
  }

  /** The liveness timeout that currently applies to this member. */
  get deadAfterMs(): number {
    return this.#options.deadAfterMs * this.#patience;
  }

  get lastFailure(): Error | undefined {
    return this.#lastFailure;
  }

  /** When this member may be tried again, on the monotonic clock; in the past for one in good health. */
  get retryAtMs(): number {
    return this.#retryAtMs;
  }

  /** Set when a guard refused the member, until it proves to be ours again: that it is away now takes nothing back. */
  get refusal(): StoreMismatchError | undefined {
    return this.#refusal;
  }

  /** What was held against it counts no more: the client goes on with the store that it has. */
  forgive(): void {
    this.#refusal = undefined;
    this.succeed();
  }

  /** The open connection, or a new one. Concurrent callers share the attempt. */
  open(): Promise<Connection> {
    const connection = this.connection;
    if (connection !== undefined) return Promise.resolve(connection);
    this.#opening ??= this.#connect().finally(() => {
      this.#opening = undefined;
    });
    return this.#opening;
  }

  async #connect(): Promise<Connection> {
    let opened: Opened;
    try {
      opened = await this.#firstAnswered();
    } catch (error) {
      this.fail(error as Error);
      this.#publish(error instanceof StoreMismatchError ? "rejected" : "failed", error as Error);
      throw error;
    }
    this.#failures = 0;
    this.#identity = opened.identity ?? this.#identity;
    if (this.#refusal !== undefined) this.#lastFailure = undefined;
    this.#refusal = undefined;
    this.#connection = opened.connection;
    this.#publish("open", undefined);
    return opened.connection;
  }

  /**
   * Connects. An attempt that is not answered for a while is not waited for alone: a member that stood still, or a router
   * on the way, may have forgotten it, and a new one gets through at once. The first that is settled decides.
   */
  async #firstAnswered(): Promise<Opened> {
    const over = new AbortController();
    const stopListening = onAbort(this.#closing.signal, () => over.abort());
    const attempts: Promise<Opened>[] = [];
    let first: Opened | undefined;
    try {
      for (let patienceMs = this.#options.deadAfterMs; first === undefined; patienceMs *= 2) {
        if (over.signal.aborted) throw new CallFailure(grpcStatus.canceled, "the client was closed", "unsent");
        attempts.push(this.#attempt(over.signal));
        first = (await Promise.race([...attempts, sleep(patienceMs, over.signal, { ref: false })])) ?? undefined;
      }
      return first;
    } finally {
      stopListening();
      over.abort();
      for (const attempt of attempts) {
        // One that came in at the same moment; the others fail because they were given up.
        attempt.then(
          (opened) => opened !== first && opened.connection.close(),
          () => undefined,
        );
      }
    }
  }

  async #attempt(signal: AbortSignal): Promise<Opened> {
    // It may close before it was handed over; the handshake then fails.
    const onClose = (cause: CallFailure): void => {
      if (connection !== undefined && this.#connection === connection) this.#lost(cause);
    };
    // A getter, so that a reset of the factor also applies to the open connection.
    const options = Object.defineProperty({ ...this.#options }, "deadAfterMs", { get: () => this.deadAfterMs });
    let connection: Connection | undefined;
    connection = await Connection.open(this.address, options, onClose, signal);
    const opened = connection;
    const stopListening = onAbort(signal, () => opened.close());
    try {
      const identity = await this.#handshake(opened, this.#refusal);
      if (!opened.isUsable)
        throw new CallFailure(grpcStatus.unavailable, `${this.address.url}: closed at once`, "unsent");
      return { connection: opened, identity };
    } catch (error) {
      opened.close();
      throw error;
    } finally {
      stopListening();
    }
  }

  #lost(cause: CallFailure): void {
    this.#connection = undefined;
    if (this.#closing.signal.aborted) return;
    if (cause instanceof LivenessFailure) this.#patience = Math.min(patienceMax, this.#patience * 2);
    this.fail(cause);
    this.#publish("closed", cause);
    this.#onClosed(this);
  }

  /** A call to it ended well. */
  succeed(): void {
    this.#patience = 1;
    this.#failures = 0;
    this.#retryAtMs = 0;
    this.#lastFailure = undefined;
  }

  /** A call or connection to it failed through no fault of the request. */
  fail(error: Error): void {
    this.#failures += 1;
    this.#lastFailure = error;
    const waitMs = error instanceof StoreMismatchError ? refusedMs : backoffMs(backoff, this.#failures);
    this.#retryAtMs = monotonicMs() + waitMs;
    if (!(error instanceof StoreMismatchError)) return;
    this.#refusal = error;
    this.drop(error);
  }

  /** Gives the connection up; calls in flight on it fail. */
  drop(cause: Error): void {
    const connection = this.#connection;
    this.#connection = undefined;
    connection?.destroy(new CallFailure(grpcStatus.unavailable, cause.message, "sent", cause));
  }

  /** It is not on the list any more: calls under way may end, nothing new begins. */
  retire(): void {
    this.#closing.abort();
    const text = `${this.address.url} is not an endpoint any more`;
    this.#connection?.drain(new CallFailure(grpcStatus.unavailable, text, "sent"));
    this.#connection = undefined;
  }

  close(): void {
    this.#closing.abort();
    if (this.#connection === undefined) return;
    this.#connection.close();
    this.#connection = undefined;
    this.#publish("closed", undefined);
  }

  #publish(event: "open" | "closed" | "failed" | "rejected", error: Error | undefined): void {
    if (connectionChannel.hasSubscribers) connectionChannel.publish({ event, endpoint: this.address.url, error });
  }
}
