// One endpoint: its address, its connection and its backoff state.

import { connectionChannel } from "../diagnostics.ts";
import { StoreMismatchError } from "../errors.ts";
import { onAbort } from "../internal/abort.ts";
import { runDetached } from "../internal/async-context.ts";
import { backoffMs } from "../internal/backoff.ts";
import type { Address } from "./address.ts";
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

export interface EndpointListener {
  /** The connection was lost. */
  onClosed(endpoint: Endpoint): void;
  /** The member has lost or regained its leader, or had none when the connection was opened. */
  onLeaderChange(endpoint: Endpoint, connection: Connection): void;
}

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

export class Endpoint {
  readonly address: Address;
  /** Whether the address comes from the member list, and not from the client's options. */
  readonly isFallback: boolean;
  readonly #options: ConnectionOptions;
  readonly #handshake: Handshake;
  readonly #listener: EndpointListener;
  #connection: Connection | undefined;
  #opening: Promise<Connection> | undefined;
  #isConnectingToLeader = false;
  #isDown = false;
  #failures = 0;
  #retryAtMs = 0;
  #lastFailure: Error | undefined;
  #mismatch: StoreMismatchError | undefined;
  #identity: MemberIdentity | undefined;
  #hasLineage = false;
  #livenessFactor = 1;
  readonly #closing = new AbortController();

  constructor(
    address: Address,
    isFallback: boolean,
    options: ConnectionOptions,
    handshake: Handshake,
    listener: EndpointListener,
  ) {
    this.address = address;
    this.isFallback = isFallback;
    this.#options = options;
    this.#handshake = handshake;
    this.#listener = listener;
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

  get isConnecting(): boolean {
    return this.#opening !== undefined;
  }

  /** Whether the last connection attempt failed. */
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

  /** Returns the open connection or connects. Concurrent callers share one attempt. */
  open(): Promise<Connection> {
    const connection = this.connection;
    if (connection !== undefined) return Promise.resolve(connection);
    this.#opening ??= runDetached(() => this.#connect()).finally(() => {
      this.#opening = undefined;
    });
    return this.#opening;
  }

  async #connect(): Promise<Connection> {
    let opened: Opened;
    try {
      opened = await this.#attempt();
    } catch (error) {
      this.#onConnectFailed(error as Error);
      throw error;
    }
    this.#adopt(opened);
    return opened.connection;
  }

  /**
   * Opens a connection, and keeps it only if it reaches a voter with a leader and passes `isBetter`. It then replaces a
   * connection without a leader. Resolves with whether it was kept.
   */
  async connectToLeader(isBetter: (connection: Connection) => Promise<boolean>): Promise<boolean> {
    if (this.#isConnectingToLeader || this.isConnecting) return false;
    this.#isConnectingToLeader = true;
    let opened: Opened;
    let isSuitable: boolean;
    try {
      opened = await this.#attempt();
      const { connection, identity } = opened;
      isSuitable = !connection.liveness.isLeaderless && !identity?.isLearner && (await isBetter(connection));
    } catch (error) {
      if (this.connection === undefined) this.#onConnectFailed(error as Error);
      return false;
    } finally {
      this.#isConnectingToLeader = false;
    }
    const previous = this.connection;
    const isNeeded = !this.isConnecting && (previous === undefined || previous.liveness.isLeaderless);
    if (!isNeeded || !isSuitable || this.#closing.signal.aborted) {
      opened.connection.close();
      return false;
    }
    this.#retryAtMs = 0;
    this.#adopt(opened);
    if (previous !== undefined) this.abandon(previous);
    return true;
  }

  /** Gives up a connection whose member has no leader. Its streams and waiting calls move at once, and the rest fail soon. */
  abandon(connection: Connection): void {
    if (!connection.isUsable) return;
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
    this.#publish("open", undefined);
    connection.liveness.onLeaderChange = () => this.#listener.onLeaderChange(this, connection);
    if (connection.liveness.isLeaderless) this.#listener.onLeaderChange(this, connection);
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
    this.#listener.onClosed(this);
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
    const waitMs =
      error instanceof StoreMismatchError
        ? mismatchBackoffMs
        : backoffMs(backoff, this.#failures, this.#options.random);
    this.#retryAtMs = this.#options.clock.nowMs() + waitMs;
    if (!(error instanceof StoreMismatchError)) return;
    // A proxy can keep a connection open across a restore. Only a new handshake shows whether it is one.
    if (error.code === "CLUSTER_MISMATCH" && this.#connection !== undefined) this.#retryAtMs = 0;
    this.#mismatch = error;
    this.drop(error);
  }

  /** Destroys the connection. Calls in flight fail. */
  drop(cause: Error): void {
    const connection = this.#connection;
    this.#connection = undefined;
    connection?.destroy(new CallFailure(grpcStatus.unavailable, cause.message, "sent", cause));
  }

  /** Drains the connection after the endpoint was removed from the list. */
  retire(): void {
    this.#closing.abort();
    const text = `${this.address.url} was removed from the endpoints`;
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
