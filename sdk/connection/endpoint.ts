// One endpoint: its address, its connection and its backoff. It records facts, and choose-member.ts decides.

import { onAbort } from "../../lib/async/abort.ts";
import { backoffMs } from "../../lib/time/backoff.ts";
import { connectionChannel } from "../diagnostics.ts";
import { StoreMismatchError } from "../errors.ts";
import type { Address } from "./address.ts";
import type { EndpointFacts, Turn } from "./choose-member.ts";
import { Connection } from "./connection.ts";
import type { ConnectionOptions } from "./connection-options.ts";
import { CallFailure, grpcStatus, LivenessFailure } from "./grpc-status.ts";
import { hedge } from "./hedge.ts";

/** What a member reports in the handshake. Unavailable if Status requires authentication. */
export interface MemberIdentity {
  readonly memberId: bigint;
  readonly version: string;
  readonly isLearner: boolean;
}

export interface HandshakeResult {
  readonly identity: MemberIdentity | undefined;
  /** Whether the endpoint reported a lineage ID. Quorate does; etcd and proxies with a namespace do not. */
  readonly hasLineage: boolean;
}

/** Identifies the member on a new connection. Throws {@link StoreMismatchError} if it must not be used. */
export type Handshake = (
  connection: Connection,
  endpoint: Pick<Endpoint, "mismatch" | "isFallback">,
) => Promise<HandshakeResult>;

interface Opened extends HandshakeResult {
  readonly connection: Connection;
}

/** Reconnect backoff. The maximum is short, because a lease may depend on a single member. */
const backoff = { initialMs: 100, maxMs: 1000 };
/** Delay before a member with a different store is checked again, in case an operator has restored it. */
const mismatchBackoffMs = 5000;
/**
 * A member that repeatedly fails the liveness check may be overloaded, and fast reconnects would add load. Each
 * consecutive failure doubles the liveness timeout, up to this factor. A success resets it.
 */
const maxLivenessFactor = 4;
/**
 * The delay before a connection attempt is hedged, as a share of the liveness timeout. It is short after a member has
 * hung, because a balancer may choose that member again while a lease is running out. Otherwise it is long, because the
 * clients of a restarted or overloaded member all connect at once, and each attempt costs it a TLS handshake.
 */
const hedgeShare = { afterHang: 0.1, normal: 0.3 } as const;
/** How long calls may take to finish on an abandoned connection, in case its member has only just elected a leader. */
const abandonDelayMs = 200;

export class Endpoint implements EndpointFacts {
  readonly address: Address;
  readonly isFallback: boolean;
  isAdvertised = false;
  readonly #options: ConnectionOptions;
  readonly #handshake: Handshake;
  readonly #onChange: () => void;
  #connection: Connection | undefined;
  #link: Exclude<EndpointFacts["link"], "none"> = "new";
  #turn: Turn = "due";
  #trial: EndpointFacts["trial"] = "none";
  #isDialing = false;
  #triedAtMs = Number.MIN_SAFE_INTEGER;
  #dialFailedAtMs = Number.MIN_SAFE_INTEGER;
  #isDown = false;
  #failures = 0;
  #retryAtMs = 0;
  #lastFailure: Error | undefined;
  #mismatch: StoreMismatchError | undefined;
  #identity: MemberIdentity | undefined;
  #hasLineage = false;
  #livenessFactor = 1;
  readonly #closing = new AbortController();

  /** @param onChange Called when the connection is lost, or its member has lost or regained its leader. */
  constructor(
    address: Address,
    isFallback: boolean,
    options: ConnectionOptions,
    handshake: Handshake,
    onChange: () => void,
  ) {
    this.address = address;
    this.isFallback = isFallback;
    this.#options = options;
    this.#handshake = handshake;
    this.#onChange = onChange;
  }

  /** The connection, if it accepts new calls. */
  get connection(): Connection | undefined {
    return this.#connection?.isUsable ? this.#connection : undefined;
  }

  get identity(): MemberIdentity | undefined {
    return this.#identity;
  }

  /** The result of the last handshake; see {@link HandshakeResult.hasLineage}. */
  get hasLineage(): boolean {
    return this.#hasLineage;
  }

  get isLearner(): boolean {
    return this.#identity?.isLearner === true;
  }

  get link(): EndpointFacts["link"] {
    return this.connection === undefined ? "none" : this.#link;
  }

  get isLeaderless(): boolean {
    return this.connection?.liveness.isLeaderless === true;
  }

  get turn(): Turn {
    return this.#turn;
  }

  get trial(): EndpointFacts["trial"] {
    return this.#trial;
  }

  get isDialing(): boolean {
    return this.#isDialing;
  }

  get triedAtMs(): number {
    return this.#triedAtMs;
  }

  get dialFailedAtMs(): number {
    return this.#dialFailedAtMs;
  }

  get isDown(): boolean {
    return this.#isDown;
  }

  get failures(): number {
    return this.#failures;
  }

  /** The liveness timeout that currently applies to this member. */
  get deadAfterMs(): number {
    return this.#options.deadAfterMs * this.#livenessFactor;
  }

  get lastFailure(): Error | undefined {
    return this.#lastFailure;
  }

  /** End of the backoff on the monotonic clock. In the past for a healthy endpoint. */
  get retryAtMs(): number {
    return this.#retryAtMs;
  }

  /**
   * Set when the member was found to have a different store. Only a successful handshake clears it; being unreachable
   * does not.
   */
  get mismatch(): StoreMismatchError | undefined {
    return this.#mismatch;
  }

  /** Clears the mismatch and the backoff, because the client has switched to this member's store. */
  clearMismatch(): void {
    this.#mismatch = undefined;
    this.#isDown = false;
    this.succeed();
  }

  startRound(nowMs: number): void {
    this.#turn = this.#retryAtMs <= nowMs ? "due" : "skipped";
  }

  setTrialDue(isDue: boolean): void {
    if (this.#trial !== "running") this.#trial = isDue ? "due" : "none";
  }

  markChosen(): void {
    if (this.#link === "new") this.#link = "working";
  }

  /** Connects, and records the result. Never rejects. */
  async dial(): Promise<void> {
    const { clock } = this.#options;
    this.#isDialing = true;
    this.#triedAtMs = clock.nowMs();
    try {
      this.#adopt(await this.#attempt());
    } catch (error) {
      this.#onConnectFailed(error as Error);
      this.#turn = "failed";
      this.#dialFailedAtMs = clock.nowMs();
    } finally {
      this.#isDialing = false;
    }
  }

  /**
   * Resolves with whether the endpoint leads to a voter with a leader that passes `test`. Never rejects. The trial counts as
   * running until {@link endTrial}, so that its connection is not dropped before the result is known.
   */
  async runTrial(test: (connection: Connection) => Promise<boolean>): Promise<boolean> {
    this.#trial = "running";
    this.#triedAtMs = this.#options.clock.nowMs();
    const passes = async (candidate: Connection): Promise<boolean> =>
      !candidate.liveness.isLeaderless &&
      (await test(candidate)) &&
      candidate.isUsable &&
      !candidate.liveness.isLeaderless;
    const { connection } = this;
    if (connection === undefined || this.isLeaderless) return this.#connectIf(passes);
    if (!(await connection.liveness.checkLeader()) || !(await passes(connection))) return false;
    if (this.#link === "suspect") this.#link = "working";
    return true;
  }

  endTrial(hasPassed: boolean): void {
    this.#trial = hasPassed ? "none" : "failed";
  }

  /** Opens a connection, and keeps it only if it reaches a voter that `passes`. It then replaces one without a leader. */
  async #connectIf(passes: (connection: Connection) => Promise<boolean>): Promise<boolean> {
    let opened: Opened;
    try {
      opened = await this.#attempt();
    } catch (error) {
      if (this.connection === undefined) this.#onConnectFailed(error as Error);
      return false;
    }
    const stopListening = onAbort(this.#closing.signal, () => opened.connection.close());
    const hasPassed = !opened.identity?.isLearner && (await passes(opened.connection));
    stopListening();
    const previous = this.connection;
    if (!hasPassed || this.#isDialing || (previous !== undefined && !this.isLeaderless)) {
      opened.connection.close();
      return false;
    }
    this.#retryAtMs = 0;
    this.#adopt(opened);
    if (previous !== undefined) this.#abandon(previous);
    return true;
  }

  /** Closes a connection that the client no longer needs. Its streams move to the endpoint in use. */
  release(): void {
    const { connection } = this;
    if (connection === undefined) return;
    if (this.isLeaderless) this.#abandon(connection);
    else if (this.#link === "new") this.#destroy(new Error("not needed"));
    else this.#drain("is no longer needed");
  }

  /** Gives up a connection whose member has no leader. Its streams and waiting calls move at once, and the rest fail soon. */
  #abandon(connection: Connection): void {
    const cause = new CallFailure(grpcStatus.unavailable, `the member at ${this.address.url} has no leader`, "sent");
    if (this.#connection === connection) this.#lost(cause);
    connection.drain(cause);
    this.#options.clock.setTimer(abandonDelayMs, () => connection.destroy(cause));
  }

  #onConnectFailed(error: Error): void {
    this.#isDown = true;
    this.fail(error);
    this.#publish(error instanceof StoreMismatchError ? "rejected" : "failed", error);
  }

  #adopt(opened: Opened): void {
    const { connection } = opened;
    this.#isDown = false;
    // The backoff keeps growing while each new connection is abandoned.
    if (!connection.liveness.isLeaderless) this.#failures = 0;
    this.#identity = opened.identity ?? this.#identity;
    this.#hasLineage = opened.hasLineage;
    if (this.#mismatch !== undefined) this.#lastFailure = undefined;
    this.#mismatch = undefined;
    this.#connection = connection;
    this.#link = "new";
    this.#publish("open", undefined);
    connection.liveness.onLeaderChange = this.#onChange;
    // Reported while the dial is still running, so that no trial opens a second connection to this address at once.
    if (connection.liveness.isLeaderless) this.#onChange();
  }

  /** Opens a connection and completes the handshake. */
  async #attempt(): Promise<Opened> {
    const { signal } = this.#closing;
    if (signal.aborted) throw new CallFailure(grpcStatus.canceled, "the client is closed", "unsent");
    const { clock, deadAfterMs } = this.#options;
    // A getter, so that a reset of the factor also applies to the open connection.
    const options = Object.defineProperty({ ...this.#options }, "deadAfterMs", { get: () => this.deadAfterMs });
    const dial = async (attemptSignal: AbortSignal): Promise<Connection> => {
      let connection: Connection | undefined;
      // If the connection closes before it becomes current, the handshake reports the failure.
      const onClose = (cause: CallFailure): void => {
        if (connection !== undefined && this.#connection === connection) this.#lost(cause);
      };
      connection = await Connection.open(this.address, options, onClose, attemptSignal);
      if (connection.isDirect) return connection;
      // An HTTP/2 proxy accepts connections by itself, and may keep all calls of this one on a hung member.
      try {
        await connection.liveness.sendHealthCheck(options.connectTimeoutMs, attemptSignal);
      } catch (error) {
        connection.close();
        throw error;
      }
      return connection;
    };
    const hasHungOnce = this.#livenessFactor === 2;
    const delayMs = deadAfterMs * (hasHungOnce ? hedgeShare.afterHang : hedgeShare.normal);
    const opened = await hedge(dial, { clock, delayMs, signal, discard: (spare) => spare.close() });
    const stopListening = onAbort(signal, () => opened.close());
    try {
      const result = await this.#handshake(opened, this);
      if (!opened.isUsable)
        throw new CallFailure(
          grpcStatus.unavailable,
          `${this.address.url}: connection closed during the handshake`,
          "unsent",
        );
      return { ...result, connection: opened };
    } catch (error) {
      opened.close();
      throw error;
    } finally {
      stopListening();
    }
  }

  #lost(cause: CallFailure): void {
    const isRetained = this.#connection?.isRetained === true;
    this.#connection = undefined;
    if (this.#closing.signal.aborted) return;
    if (cause instanceof LivenessFailure) this.#livenessFactor = Math.min(maxLivenessFactor, this.#livenessFactor * 2);
    // The grace period of a lease binding is running, and is shorter than the backoff that failed calls may have built up.
    if (isRetained) this.#failures = 0;
    this.fail(cause);
    this.#publish("closed", cause);
    this.#onChange();
  }

  /** Resets the backoff and the liveness timeout after a successful call. */
  succeed(): void {
    this.#livenessFactor = 1;
    this.#failures = 0;
    this.#retryAtMs = 0;
    this.#lastFailure = undefined;
  }

  /** Records a failure of the member or its connection, and starts the backoff. */
  fail(error: Error): void {
    this.#failures += 1;
    this.#lastFailure = error;
    this.#link = "suspect";
    if (this.#turn === "due") this.#turn = "skipped";
    const waitMs =
      error instanceof StoreMismatchError
        ? mismatchBackoffMs
        : backoffMs(backoff, this.#failures, this.#options.random);
    this.#retryAtMs = this.#options.clock.nowMs() + waitMs;
    if (!(error instanceof StoreMismatchError)) return;
    // A proxy can keep a connection open across a restore. Only a new handshake shows whether it is one.
    if (error.code === "CLUSTER_MISMATCH" && this.#connection !== undefined) this.#retryAtMs = 0;
    this.#mismatch = error;
    this.#destroy(error);
  }

  /** Destroys the connection. Calls in flight fail. */
  #destroy(cause: Error): void {
    const connection = this.#connection;
    this.#connection = undefined;
    connection?.destroy(new CallFailure(grpcStatus.unavailable, cause.message, "sent", cause));
  }

  /** Drains the connection after the endpoint was removed from the list. */
  retire(): void {
    this.#closing.abort();
    this.#drain("was removed from the endpoints");
  }

  #drain(reason: string): void {
    const connection = this.#connection;
    this.#connection = undefined;
    connection?.drain(new CallFailure(grpcStatus.unavailable, `${this.address.url} ${reason}`, "sent"));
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
