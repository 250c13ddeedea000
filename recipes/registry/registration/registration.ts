// A registered service instance. Unlike a lock, a registration is restored automatically after an outage.

import { raceAbort } from "../../../lib/async/abort.ts";
import { safeEmit } from "../../../lib/async/safe-emit.ts";
import { randomUuid } from "../../../lib/random.ts";
import type { Timer } from "../../../lib/time/clock.ts";
import { TimeLimit } from "../../../lib/time/time-limit.ts";
import { toMs } from "../../../sdk/for-recipes.ts";
import {
  AbortError,
  type CallOptions,
  type Client,
  IndeterminateError,
  QuorateError,
  TimeoutError,
} from "../../../sdk/index.ts";
import { ContextEmitter } from "../../../sdk/internal/async-context.ts";
import { checkOptions } from "../../../sdk/internal/options.ts";
import { type Warn, warnFor } from "../../../sdk/internal/warn.ts";
import { registrationChannel } from "../../diagnostics.ts";
import { reasonOf, toQuorateError, waitTimeoutError, withOutcome } from "../../errors.ts";
import { noteUse } from "../../internal/denial-advice.ts";
import { type Authorship, LeasedKeyReconciler } from "../../internal/leased-key/leased-key-reconciler.ts";
import { cleanupTimeoutMs, connectionError, defaultTimeoutMs, waitForOthers } from "../../internal/waiting.ts";
import type { Session } from "../../session/session.ts";
import type { Sessions } from "../../session/session-source.ts";
import { advertisedAddress } from "../records/address.ts";
import {
  checkedId,
  checkedMetadata,
  checkedService,
  checkedWeight,
  encodeEndpoint,
  type Instance,
  identityOf,
  instancePrefix,
  readEndpoint,
  sharedKey,
} from "../records/endpoint-record.ts";
import { failureOutput, outputIntervalMs, statusKey } from "../records/state-record.ts";
import { callReporterOf } from "./call-reporter.ts";
import { type HealthCheck, HealthProbe } from "./health-probe.ts";
import { addOwnService } from "./own-services.ts";
import { calledPorts, guardPorts } from "./port-guard.ts";
import { monitorAddress, warnOfName } from "./reachability-warnings.ts";
import { type Status, StatusKey } from "./status-key.ts";

/** Options of {@link Registry.register}. `timeout` and `signal` apply to the wait for the first registration. */
export interface RegisterOptions extends CallOptions {
  /**
   * Service name. Instances are stored under `services/<service>/`. Names may contain slashes: `user` and `user/admin` are
   * separate services, although Go's resolver for `user` sees the instances of both.
   */
  readonly service: string;
  /**
   * The address that clients connect to: `host:port`, `host` or `unix:PATH`. Wildcard addresses such as `0.0.0.0` are
   * rejected.
   */
  readonly address: string;
  /** The port, if `address` does not include one. */
  readonly port?: number | undefined;
  /**
   * Metadata for clients. Must be JSON-serializable. The fields `envoy-affinity`, `envoy-timeout`,
   * `envoy-attempt-timeout` and `envoy-idle-timeout` configure Envoy, and an invalid `envoy-*` field is rejected.
   */
  readonly metadata?: unknown;
  /**
   * The instance's availability zone or data center, used by resolvers with `preferredZones`. Stored as `metadata.zone`, so other
   * client libraries can read and write it. A different `zone` in `metadata` is rejected.
   */
  readonly zone?: string | undefined;
  /** Relative load-balancing weight, 0 or greater. Default: 1. */
  readonly weight?: number | undefined;
  /**
   * Instance ID, without slashes. If another process later registers the same ID, this registration is `replaced`
   * until that process deregisters, expires or drains itself. An operator's drain or a failed check does not free the ID.
   *
   * Default: the address. Several processes, such as `node:cluster` or pm2 workers, can then share it, and clients see
   * one endpoint with the sum of their weights. A process that starts at the address of a crashed one replaces it
   * immediately.
   */
  readonly id?: string | undefined;
  /**
   * A periodic health check. While it fails, the instance receives no traffic, and the CLI, the console and
   * {@link Catalog.instances} show it as unhealthy with the message of the error. Default: none.
   */
  readonly check?: HealthCheck | undefined;
}

/**
 * State of a {@link Registration}.
 * - `registering`: not yet registered, or registering again after an outage or a denied write.
 * - `registered`: visible to resolvers.
 * - `suspended`: registered, but keepalives are failing. The registration expires if this continues.
 * - `unhealthy`: hidden from resolvers because the health check failed.
 * - `drained`: hidden from resolvers by {@link Registration.drain} or {@link Registry.drain}.
 * - `replaced`: another process holds the same ID. This one registers again when the ID is free.
 * - `failed`: its fixed session was lost, or the store was replaced and the client rejects it. Final.
 * - `closed`: {@link Registration.close} was called. Final.
 */
export type RegistrationState =
  "registering" | "registered" | "suspended" | "unhealthy" | "drained" | "replaced" | "failed" | "closed";

/** How long the removal of the endpoint key waits for the status key. A store that is out of space rejects only the latter. */
const statusWaitMs = 500;

/** The mutable fields of a registration. */
interface Content {
  readonly metadata: unknown;
  readonly weight: number;
}

/**
 * A registered instance, returned by {@link Registry.register}.
 *
 * The registration is attached to a session. If the process crashes, the instance is removed within the session TTL
 * plus the server's allowance for clock drift. If the session is lost while the process is alive, the instance
 * registers again with a new session.
 *
 * Closing the client also closes the registration.
 */
export class Registration
  extends ContextEmitter<{
    /** Emitted on every state transition. */
    state: [state: RegistrationState, previous: RegistrationState];
    /** An operation keeps failing and is being retried, an update was rejected, or the registration was replaced or has failed unobserved. */
    warning: [error: QuorateError];
    /**
     * Emitted once, on the first final state. `error` is set for `failed`.
     * Without a listener for this event or `state`, the error becomes a warning.
     */
    close: [error: QuorateError | undefined];
  }>
  implements AsyncDisposable
{
  /** The service name. */
  readonly service: string;
  /** The advertised address: `host:port`, `host` or `unix:PATH`. */
  readonly address: string;
  /** The key in the store. */
  readonly key: string;
  /** @internal A random UUID that distinguishes this registration from others with the same instance ID. */
  readonly registrationId: string;
  readonly #client: Client;
  readonly #sessions: Sessions;
  readonly #warn: Warn;
  /** The part of the key after the service name, without the per-process suffix. */
  readonly #place: string;
  readonly #reconciler: LeasedKeyReconciler<Content>;
  #session: Session | undefined;
  /** `vanished`: the key was deleted externally and is being recreated, which is not reported unless that fails. */
  #keyState: "absent" | "listed" | "vanished" = "absent";
  /** The last error since the last successful write. */
  #lastError: unknown;
  #end: "failed" | "closed" | undefined;
  readonly #probe: HealthProbe | undefined;
  #addressMonitor: Timer | undefined;
  #stopGuard: (() => void) | undefined;
  /** Time of the first write. */
  #since: Date | undefined;
  readonly #zone: string | undefined;
  #isHealthy: boolean;
  readonly #statusKey: StatusKey;
  /** When the status key was last written. */
  #statusAtMs = 0;
  /** The failure that the status key shows. */
  #failure: string | undefined;
  /** Only an operator's drain is shown, and only it can be reverted remotely: a process drains itself to shut down. */
  #drainedBy: "self" | "operator" | undefined;
  #reported: RegistrationState = "registering";
  /** Until this is set, `register` rejects with the error that ends the registration. */
  #isStarted = false;

  /** @internal Use {@link Registry.register}. */
  constructor(client: Client, sessions: Sessions, options: RegisterOptions) {
    super();
    this.#client = client;
    this.#sessions = sessions;
    this.#warn = warnFor(client, "QuorateRegistryWarning", this);
    this.registrationId = randomUuid(client.random);
    this.service = checkedService(options.service);
    noteUse(client, "registers", this.service);
    this.address = advertisedAddress(options.address, options.port);
    this.#place = options.id === undefined ? this.address : checkedId(options.id);
    const { key, others } =
      options.id === undefined
        ? sharedKey(client, this.service, this.#place, this.registrationId)
        : { key: instancePrefix(client, this.service) + this.#place, others: [] };
    this.key = key;
    this.#zone = options.zone;
    this.#isHealthy = options.check === undefined;
    this.#reconciler = new LeasedKeyReconciler({
      sessions,
      key,
      others,
      content: {
        metadata: checkedMetadata(options.metadata, options.zone),
        weight: checkedWeight(options.weight),
      },
      value: (content, epoch, version) => this.#encode(content, epoch, version, "listed"),
      tombstone: (epoch, version) => this.#encode({ metadata: undefined, weight: 0 }, epoch, version, "leaving"),
      authorOf: (value, epoch, version) => this.#authorOf(value, epoch, version),
      onExternalWrite: (value) => this.#onRequest(readEndpoint(value)?.instance),
      isFirstWriteAwaited: true,
      onWritten: (session) => this.#onWritten(session),
      // This happens whenever another process starts at the same address.
      onVanished: () => {
        if (this.#keyState === "listed") this.#keyState = "vanished";
      },
      onReplaced: () => this.#reportAbsent(),
      // Otherwise a drain or one failed health check would give the calls to the process that was replaced.
      reservationOf: (value) => statusKey(client, this.service, readEndpoint(value)?.instance?.id ?? ""),
      onError: (error) => this.#onError(error),
      onFailed: (error) => this.#finish("failed", error),
      subject: `the registration of ${this.service}`,
      warn: this.#warn,
    });
    this.#statusKey = new StatusKey({
      sessions,
      key: statusKey(client, this.service, this.registrationId),
      onRequest: (request) => this.#onRequest(request),
      warn: this.#warn,
    });
    this.#probe =
      options.check === undefined
        ? undefined
        : new HealthProbe(client.clock, options.check, (ok) => this.#onHealth(ok));
  }

  /** The current state. */
  get state(): RegistrationState {
    if (this.#end !== undefined) return this.#end;
    if (this.#drainedBy !== undefined) return "drained";
    const { hasBeenWritten, isReplaced } = this.#reconciler;
    if (!this.#isHealthy) return hasBeenWritten || isReplaced ? "unhealthy" : "registering";
    if (isReplaced) return "replaced";
    const sessionState = this.#keyState === "absent" ? undefined : this.#session?.state;
    return sessionState === "held" ? "registered" : sessionState === "suspended" ? "suspended" : "registering";
  }

  /** @internal Starts at 1 and is incremented each time the instance registers again. */
  get epoch(): number {
    return this.#reconciler.epoch;
  }

  /** The session that the key is attached to; `undefined` before the first write. */
  get session(): Session | undefined {
    return this.#session;
  }

  /** The error of the last health check; `undefined` if it passed or there is no check. */
  get checkFailure(): unknown {
    return this.#probe?.failure;
  }

  /** The registered metadata. */
  get metadata(): unknown {
    return this.#reconciler.content.metadata;
  }

  /** Relative load-balancing weight. */
  get weight(): number {
    return this.#reconciler.content.weight;
  }

  /**
   * Updates the metadata or weight. Omitted fields and the zone are kept. Resolves once the change is stored, or
   * immediately if the instance is drained, unhealthy or replaced. If the server rejects the change, the previous
   * values are kept.
   *
   * @throws {TimeoutError} `timeout` (default: 30 s) elapsed. The change is still applied later.
   * @throws {ClosedError} The registration is closed.
   */
  async update(
    change: { readonly metadata?: unknown; readonly weight?: number },
    options: CallOptions = {},
  ): Promise<void> {
    checkOptions(change, ["metadata", "weight"], "update");
    const changed: Partial<Content> = {
      ...(change.weight === undefined ? {} : { weight: checkedWeight(change.weight) }),
      ...("metadata" in change ? { metadata: checkedMetadata(change.metadata, this.#zone) } : {}),
    };
    const updating = this.#reconciler.setValue((content) => ({ ...content, ...changed }));
    // The status key follows the change even if the caller stops waiting.
    updating.then(
      () => this.#showStatus(),
      () => undefined,
    );
    await this.#waitFor(options, defaultTimeoutMs, (signal) => raceAbort(updating, signal)).catch(
      withOutcome("unknown"),
    );
  }

  /**
   * Stops traffic to this instance while it keeps serving. Resolves once the cluster confirms it. Only {@link resume}
   * reverts this; an operator cannot.
   *
   * @throws {TimeoutError} The cluster did not confirm it within `timeout` (default: 3 s), and it is retried in
   *   the background.
   * @throws {IndeterminateError} {@link resume} was called meanwhile.
   */
  async drain(options: CallOptions = {}): Promise<void> {
    checkOptions(options, ["signal", "timeout"], "drain");
    this.#drainedBy = "self";
    this.#statusKey.hide();
    this.#reportAbsent();
    await this.#remove(options, (signal) => this.#reconciler.unpublish(signal));
  }

  /**
   * Registers a drained instance again. An unhealthy instance is registered once its health check passes, and a
   * replaced one once its ID is free.
   *
   * @throws {TimeoutError} `timeout` (default: 30 s) elapsed.
   * @throws {ClosedError} The registration is closed.
   */
  async resume(options: CallOptions = {}): Promise<void> {
    checkOptions(options, ["signal", "timeout"], "resume");
    this.#drainedBy = undefined;
    this.#report(undefined);
    const applying = this.#apply();
    if (this.#isHealthy)
      await this.#waitFor(options, defaultTimeoutMs, (signal) => raceAbort(applying, signal)).catch(
        withOutcome("unknown"),
      );
    else applying.catch(() => undefined);
  }

  /**
   * Deregisters the instance permanently. A process that has replaced it stays registered. Resolves once the cluster
   * confirms the removal. Idempotent.
   *
   * @throws {TimeoutError} The cluster did not confirm it within `timeout` (default: 3 s). The registration is
   *   closed nevertheless: the removal is retried in the background, and the key expires with its session at the latest.
   */
  async close(options: CallOptions = {}): Promise<void> {
    checkOptions(options, ["signal", "timeout"], "close");
    this.#probe?.close();
    this.#finish("closed", undefined);
    await this.#remove(options, async (signal) => {
      await Promise.all([
        this.#reconciler.close(signal),
        this.#statusKey.close(signal),
        callReporterOf(this.#client).onClosed(this, signal),
      ]).finally(() => this.#client.work.registrations.delete(this));
    });
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** @internal Resolves once the instance is registered for the first time. */
  async start(options: CallOptions): Promise<void> {
    addOwnService(identityOf(this.#client, this.service), this.address);
    const claim = { client: this.#client, name: this.service, address: this.address, isServed: false };
    this.#stopGuard = guardPorts(claim, calledPorts(this.address, this.metadata));
    warnOfName(this.service, this.#warn);
    this.#probe?.start();
    try {
      // With a health check, `#onHealth` publishes the key after the first success.
      const timeoutMs = this.#probe === undefined ? defaultTimeoutMs : Number.POSITIVE_INFINITY;
      await this.#waitFor(options, timeoutMs, (signal) =>
        this.#isHealthy ? this.#reconciler.publish(signal) : this.#reconciler.untilWritten(signal),
      );
      // A lazy client knows its cluster only now.
      addOwnService(identityOf(this.#client, this.service), this.address);
      this.#isStarted = true;
      if (this.#end !== undefined) return;
      this.#client.work.registrations.add(this);
      callReporterOf(this.#client).onRegistered(this, this.#sessions);
      // Listing the network interfaces is slow, so it does not delay the write.
      this.#addressMonitor = monitorAddress(this.#client.clock, this.service, this.address, this.#warn);
    } catch (error) {
      // The first error is the cause. An unconfirmed removal is retried in the background.
      await this.close().catch(() => withOutcome("unknown")(error));
      throw error;
    }
  }

  async #waitFor(options: CallOptions, defaultMs: number, work: (signal: AbortSignal) => Promise<void>): Promise<void> {
    const timeout = options.timeout ?? defaultMs;
    const subject = `the registration of ${this.service} at ${this.address}`;
    try {
      await waitForOthers(
        this.#client,
        subject,
        { ...options, timeout },
        ({ signal }) => work(signal),
        () => this.#getLastError(),
      );
    } catch (error) {
      if (!(error instanceof TimeoutError) || this.#isHealthy) throw error;
      throw waitTimeoutError(
        `the health check of ${this.service} at ${this.address}`,
        toMs(timeout, "timeout"),
        this.#probe?.failure,
      );
    }
  }

  /** Waits for `work`, which deletes the key. If that fails, the key expires with its session at the latest. */
  async #remove(options: CallOptions, work: (signal: AbortSignal) => Promise<void>): Promise<void> {
    const { signal: given, timeout = cleanupTimeoutMs } = options;
    using deadline = new TimeLimit(this.#client.clock, toMs(timeout, "timeout"), { signal: given, ref: true });
    try {
      await work(deadline.signal);
    } catch (error) {
      const isLate = deadline.signal.aborted;
      const cause = isLate ? (this.#lastError ?? connectionError(this.#client)) : error;
      const state = isLate ? "no confirmation from the cluster, retrying in the background" : "it is still registered";
      const message = `failed to deregister ${this.key}: ${state}${cause === undefined ? "" : `: ${reasonOf(cause)}`}`;
      if (given?.aborted) throw new AbortError(message, { cause: given.reason, outcome: "unknown" });
      if (isLate) throw new TimeoutError(message, { cause, outcome: "unknown" });
      throw new IndeterminateError(message, { cause });
    }
  }

  /** Returns why the instance is not registered yet. */
  #getLastError(): unknown {
    if (!this.#isHealthy) return new Error(`health check has not passed: ${this.#failure ?? "it is still running"}`);
    return this.#lastError ?? connectionError(this.#client) ?? new Error("no response from the cluster");
  }

  #encode({ metadata, weight }: Content, epoch: number, version: number, state: Instance["state"]): string {
    this.#since ??= new Date(this.#client.clock.wallMs());
    const [id, place, since] = [this.registrationId, this.#place, this.#since];
    const instance = { id, epoch, version, weight, place, since, state };
    return encodeEndpoint(this.address, metadata, instance);
  }

  #authorOf(value: Uint8Array, epoch: number, version: number): Authorship {
    const instance = readEndpoint(value)?.instance;
    if (instance?.id !== this.registrationId) return "foreign";
    return instance.epoch === epoch && instance.version === version ? "this" : "earlier";
  }

  /** Handles a request from another process; see `drain.ts`. The outcome is visible in `state`. */
  #onRequest(request: { readonly ask?: Instance["ask"] | undefined; readonly weight: number } | undefined): void {
    if (request?.ask === undefined || this.#end !== undefined || this.#drainedBy === "self") return;
    if (request.ask === "weight") {
      // A rejected update is reported as a warning.
      this.update({ weight: request.weight }).catch(() => undefined);
      return;
    }
    this.#drainedBy = request.ask === "drain" ? "operator" : undefined;
    this.#applyInBackground();
  }

  #onHealth(isHealthy: boolean): void {
    const failure = isHealthy ? undefined : failureOutput(this.#probe?.failure);
    const isTransition = isHealthy !== this.#isHealthy || (failure === undefined) !== (this.#failure === undefined);
    const isNewReason = failure !== this.#failure && this.#client.clock.nowMs() - this.#statusAtMs >= outputIntervalMs;
    if (!isTransition && !isNewReason) return;
    this.#isHealthy = isHealthy;
    this.#failure = failure;
    if (this.#end === undefined && this.#drainedBy !== "self") this.#applyInBackground();
  }

  get #isRoutable(): boolean {
    return this.#isHealthy && this.#drainedBy === undefined;
  }

  #applyInBackground(): void {
    if (!this.#isRoutable) this.#keyState = "absent";
    this.#report(undefined);
    // The outcome is visible in `state`, and the reconciler keeps retrying.
    this.#apply().catch(() => undefined);
  }

  /** Switches between the endpoint key and the status key. They overlap, so that operators never lose the instance. */
  async #apply(): Promise<void> {
    if (this.#isRoutable) {
      await this.#reconciler.publish();
      if (this.#isRoutable) this.#statusKey.hide();
      return;
    }
    await this.#showStatus();
    if (!this.#isRoutable) await this.#reconciler.unpublish();
  }

  /** Writes the status key if the instance needs one. */
  async #showStatus(): Promise<void> {
    if (this.#isRoutable || this.#drainedBy === "self" || this.#end !== undefined) return;
    this.#since ??= new Date(this.#client.clock.wallMs());
    this.#statusAtMs = this.#client.clock.nowMs();
    const { registrationId: instanceId, address, metadata, weight } = this;
    const status: Status = {
      instanceId,
      address,
      metadata,
      weight,
      since: this.#since.toISOString(),
      name: this.key.slice(instancePrefix(this.#client, this.service).length),
      place: this.#place,
      isDrained: this.#drainedBy === "operator",
      failure: this.#failure,
    };
    using limit = new TimeLimit(this.#client.clock, statusWaitMs);
    await this.#statusKey.show(status, limit.signal);
  }

  #onWritten(session: Session): void {
    if (this.#end !== undefined) return;
    this.#session?.off("state", this.#onSession);
    this.#session = session.on("state", this.#onSession);
    this.#keyState = "listed";
    this.#lastError = undefined;
    this.#report(undefined);
  }

  readonly #onSession = (): void => this.#report(undefined);

  #onError(error: unknown): void {
    this.#lastError = error;
    if (this.#keyState === "vanished") this.#keyState = "absent";
    this.#report(undefined);
  }

  /** `closed` overrides `failed`. */
  #finish(end: "failed" | "closed", error: unknown): void {
    if (this.#end !== "closed") this.#end = end;
    this.#session?.off("state", this.#onSession);
    this.#report(error);
  }

  #reportAbsent(): void {
    this.#keyState = "absent";
    this.#report(undefined);
  }

  #report(error: unknown): void {
    const { state } = this;
    const previous = this.#reported;
    if (state === previous) return;
    this.#reported = state;
    if (state === "failed") {
      this.#probe?.close();
      void this.#statusKey.close();
      void callReporterOf(this.#client).onClosed(this);
      this.#client.work.registrations.delete(this);
    }
    if (registrationChannel.hasSubscribers) {
      const { service, key, epoch } = this;
      registrationChannel.publish({ service, key, state, epoch, error });
    }
    const isStateObserved = this.listenerCount("state") > 0;
    const isEndObserved = isStateObserved || this.listenerCount("close") > 0;
    const warn = (cause: QuorateError, effect = ""): void =>
      this.#warn(`failed to keep ${this.service} registered at ${this.address}: ${cause.message}${effect}`, cause);
    safeEmit(() => this.emit("state", state, previous));
    if (state === "replaced" && !isStateObserved) {
      const cause = new QuorateError("REPLACED", `${this.key} was replaced by another process`);
      warn(cause, "; it registers again when the ID is free");
    }
    if (!isFinal(state) || isFinal(previous)) return;
    this.#addressMonitor?.cancel();
    this.#stopGuard?.();
    const cause = error === undefined ? undefined : toQuorateError(error);
    if (cause !== undefined && this.#isStarted && !isEndObserved) warn(cause);
    safeEmit(() => this.emit("close", cause));
  }
}

const isFinal = (state: RegistrationState): boolean => state === "failed" || state === "closed";
