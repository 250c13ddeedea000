// Maintains an instance's report: its schema, the release that it runs, and its verdict on a rollout.
//
// The instance, not the publisher, times the bake and then says so. A canary that has crashed or is partitioned
// therefore never passes, although its earlier report lasts until its lease expires.
import { createHash } from "node:crypto";
import { createDeferred, raceAbort } from "../../../lib/async/abort.ts";
import type { Timer } from "../../../lib/time/clock.ts";
import { TimeLimit } from "../../../lib/time/time-limit.ts";
import { type Client, ClosedError, type Compare, compare, type Op, op, QuorateError } from "../../../sdk/index.ts";
import { type Warn, warnFor } from "../../../sdk/internal/warn.ts";
import type { SourceOutcome } from "../../config/config-sources.ts";
import { reasonOf, SessionLostError } from "../../errors.ts";
import { BackgroundTask, keepTrying } from "../../internal/background.ts";
import { anySignal, cleanupTimeoutMs, isRepairable, isRetryable } from "../../internal/waiting.ts";
import { throwIfNoLease } from "../../ownership/session-retry.ts";
import { type HealthCheck, HealthProbe } from "../../registry/registration/health-probe.ts";
import type { Session } from "../../session/session.ts";
import type { Sessions } from "../../session/session-source.ts";
import {
  anyInstance,
  type Current,
  emptyCurrent,
  hasLabels,
  type ReleaseKeys,
  type Report,
  type Requirements,
  releaseFor,
  withJoined,
} from "./release-layout.ts";
import { exportJsonSchema, pathsSetBy } from "./release-schema.ts";

export interface Identity {
  readonly id: string;
  readonly labels: Report["labels"];
  readonly keyIds: readonly string[];
  readonly check: HealthCheck | undefined;
  readonly jsonSchema: object | undefined;
}

const maxReasonLength = 1000;
const maxRetryDelayMs = 10_000;
/** Reports are delayed by up to this much per instance, so that they do not compete with the release's delivery. */
const spreadMsPerInstance = 2;
const maxSpreadMs = 5000;
/** Each join leaves keys until the next release, so a crash loop must not join without limit. */
const maxJoins = 1000;

/** The bake of the version in effect: first its time elapses, then a health check must complete. */
type Bake =
  | { readonly phase: "timing"; readonly version: number; readonly timer: Timer }
  /** Only a check that starts in this phase counts, because an earlier one did not see the whole bake. */
  | { readonly phase: "checking"; readonly version: number; hasCheckStarted: boolean }
  | { readonly phase: "done"; readonly version: number };

/** The last report that was stored. */
interface Written {
  readonly revision: bigint;
  /** Revision of the first report of this session. */
  readonly firstRevision: bigint;
  readonly schema: string;
  readonly session: Session;
}

/** `unchecked`: the instance has no health check. `pending`: its first check has not completed. */
type Health = "unchecked" | "pending" | "healthy" | "unhealthy";

export class Reporter {
  readonly #client: Client;
  readonly #keys: ReleaseKeys;
  readonly #sessions: Sessions;
  readonly #identity: Identity;
  /** Unique, because processes may share an ID, and a restarted one may find its predecessor's key. */
  readonly #key: string;
  readonly #probe: HealthProbe | undefined;
  readonly #stopping = new AbortController();
  readonly #writer: BackgroundTask;
  /** Set while a write is scheduled. */
  #writeTimer: Timer | undefined;
  /** Resolves when the first write has succeeded or was rejected. */
  readonly #attempted = createDeferred<void>();
  /** The latest state received, which may not have been validated yet. */
  #received = emptyCurrent;
  /** The state that `#outcome` is about. */
  #current = emptyCurrent;
  #outcome: SourceOutcome | undefined;
  #health: Health;
  /** Whether the instance was healthy when the latest state arrived. */
  #wasHealthy = false;
  #bake: Bake | undefined;
  /** A failure during a rollout. It is kept until it is written, even if the instance recovers. */
  #failure: { readonly key: string; readonly reason: string } | undefined;
  #written: Written | undefined;
  /** Whether the instance was registered when `#received` was written. */
  #wasRegistered = false;
  /** The session of the last write, and that of the last one that failed and so may still arrive. */
  #session: Session | undefined;
  #unconfirmed: Session | undefined;
  /** Set once the writer has started. `registered` resolves after its first attempt, and `done` when it has stopped. */
  #running: { readonly registered: Promise<void>; readonly done: Promise<void> } | undefined;
  readonly #warnings = new Set<string>();
  /** The last canary that this process has tried to join. `error` is logged once there is a logger. */
  #join: { readonly releaseId: string; readonly version: number; isJoined: boolean; error?: string } | undefined;

  constructor(client: Client, keys: ReleaseKeys, sessions: Sessions, identity: Identity) {
    this.#client = client;
    this.#keys = keys;
    this.#sessions = sessions;
    this.#identity = identity;
    this.#key = `${keys.instances}${identity.id}#${this.#client.random.bytes(6).toString("hex")}`;
    this.#writer = new BackgroundTask(client, {
      action: `write ${this.#key}`,
      effect: "publishers do not see this instance",
      warn: this.#warn,
      signal: this.#stopping.signal,
      maxBackoffMs: maxRetryDelayMs,
      shouldRetry: (error) => {
        if (!isRetryable(error) && !(error instanceof SessionLostError)) this.#attempted.resolve();
        return true;
      },
    });
    const { check } = identity;
    this.#health = check === undefined ? "unchecked" : "pending";
    const run: HealthCheck["run"] = (context) => this.#runCheck(context);
    this.#probe =
      check && new HealthProbe(this.#client.clock, { ...check, run }, (isHealthy) => this.#onHealth(isHealthy));
  }

  /**
   * Joins the canary if it selects this instance's labels, and returns `current` as it then applies to the instance.
   * The join is stored before the instance sees the values, so that a publisher knows whose verdict it must await. After
   * an error that a retry cannot fix, the instance keeps the stable release.
   */
  async join(current: Current, modRevision: bigint, signal: AbortSignal): Promise<Current> {
    const { id, labels } = this.#identity;
    const { canary } = current;
    if (canary === undefined) return current;
    // A listed instance has the canary in any case. A new process with its ID joins too, so that its crash is noticed.
    const isListed = canary.instances.includes(id);
    const hasJoinLabels = canary.joinLabels?.some((wanted) => hasLabels(labels, wanted)) ?? false;
    const mustJoin = isListed ? this.#running === undefined : hasJoinLabels;
    if (!mustJoin) return current;
    const { id: releaseId, version } = canary.release;
    if (this.#join?.releaseId !== releaseId) this.#join = { releaseId, version, isJoined: false };
    const join = this.#join;
    let failures = 0;
    // A lost session is replaced once, because a fixed one would fail forever.
    const shouldRetry = (error: unknown): boolean =>
      (++failures === 1 && error instanceof SessionLostError) || isRetryable(error);
    const action = `join the canary of version ${version}`;
    try {
      const commit = () => this.#commitJoin(version, modRevision, signal);
      join.isJoined ||= await keepTrying(this.#client, commit, { action, warn: this.#warn, signal, shouldRetry });
    } catch (error) {
      if (!isListed && !signal.aborted && !(error instanceof ClosedError)) {
        join.error = `failed to ${action}: ${reasonOf(error)}; using the stable release`;
      }
    }
    return join.isJoined && !isListed ? withJoined(current, [id]) : current;
  }

  /** Returns `false` if the canary has failed or is full, or if `current` has changed, which causes another attempt. */
  async #commitJoin(version: number, modRevision: bigint, signal: AbortSignal): Promise<boolean> {
    const keys = this.#keys;
    const { id, labels } = this.#identity;
    if ((await this.#client.kv.count({ prefix: keys.joins(version) }, { signal })) >= maxJoins) return false;
    const session = await this.#sessions.get(signal);
    this.#session = session;
    const placeholder: Report = { id, labels, schema: "", hasSchema: false, version: 0, isBaked: false };
    const txn = this.#client
      .txn()
      .if(compare(keys.current).modRevision("==", modRevision), compare(keys.failure(version)).missing(), this.#isOpen)
      .then(
        op.put(keys.joins(version) + id, ""),
        op.put(this.#keyIn(this.#keys.placeholders(version)), JSON.stringify(placeholder), { leaseId: session.id }),
        // An earlier process with this ID may have shut down, which must not excuse a crash of this one.
        op.delete(keys.departures(version) + id),
      );
    try {
      return (await txn.commit({ signal })).succeeded;
    } catch (error) {
      this.#unconfirmed = session;
      throwIfNoLease(session, error);
      throw error;
    }
  }

  /** Returns the key of this process under `prefix`. */
  #keyIn(prefix: string): string {
    return prefix + this.#key.slice(this.#keys.instances.length);
  }

  receive(current: Current, modRevision: bigint): void {
    const written = this.#written;
    this.#wasRegistered = written !== undefined && !written.session.lost && written.firstRevision < modRevision;
    this.#received = current;
    this.#wasHealthy = this.#health === "healthy";
  }

  /** Records the outcome of a validation. Resolves once the instance has registered, or has failed to. */
  report(outcome: SourceOutcome): Promise<void> | undefined {
    if (this.#stopping.signal.aborted) return undefined;
    this.#outcome = outcome;
    if (this.#join?.error !== undefined) this.#warnOnce(this.#join.error);
    const target = releaseFor(this.#received, this.#identity.id)?.version ?? 0;
    // A validation that another source triggered may still have used the previous state.
    if (outcome.latest.release?.version === target) this.#current = this.#received;
    const version = outcome.latest.release?.version;
    const rejected = this.#rejected;
    if (rejected !== undefined) this.#fail(rejected.version, `rejected it: ${rejected.reason}`);
    // `apply` takes effect before the release counts as applied, so a check can fail while the old version is reported.
    else if (version === this.#version && this.#wasHealthy && this.#health === "unhealthy") {
      this.#fail(version, `turned unhealthy: ${this.#unhealthy}`);
    }
    // An application that fails to start is not a running instance.
    if (outcome.applied === undefined && this.#running === undefined) return undefined;
    this.#startBake();
    this.#touch();
    this.#running ??= this.#start();
    return this.#running.registered;
  }

  #start(): { readonly registered: Promise<void>; readonly done: Promise<void> } {
    const registered = this.#attempted.promise.then(() => {
      // Deferred, so that the check can use the result of `loadConfig`.
      this.#client.clock.nextTurn(() => this.#stopping.signal.aborted || this.#probe?.start());
    });
    return { registered, done: this.#writer.run(() => this.#step()).then(this.#attempted.resolve) };
  }

  /** Stops without a write. */
  stop(): void {
    this.#stopping.abort();
    this.#writeTimer?.cancel();
    this.#probe?.close();
    if (this.#bake?.phase === "timing") this.#bake.timer.cancel();
  }

  /** Stops and deletes the report. Waits at most 3 s and never rejects; the report expires with its session. */
  async close(): Promise<void> {
    if (this.#stopping.signal.aborted) return;
    this.stop();
    await this.#running?.done;
    const { id } = this.#identity;
    const { canary, rollout } = this.#received;
    const ops = [...this.#failureOps(), ...(this.#running === undefined ? [] : [op.delete(this.#key)])];
    if (this.#running !== undefined && rollout !== undefined && (canary?.instances.includes(id) ?? true)) {
      ops.push(op.put(this.#keys.departures(rollout.version) + (canary === undefined ? anyInstance : id), ""));
      if (this.#join !== undefined) ops.push(op.delete(this.#keyIn(this.#keys.placeholders(this.#join.version))));
    } else if (this.#join !== undefined) ops.push(this.#leaveOp(this.#join.version));
    if (ops.length === 0) return;
    using limit = new TimeLimit(this.#client.clock, cleanupTimeoutMs, { ref: true });
    await raceAbort(this.#commitClose(ops), limit).catch(() => undefined);
  }

  /** Undoes a join that was interrupted. Only the cluster knows whether it took effect. */
  #leaveOp(version: number): Op<unknown> {
    const key = this.#keyIn(this.#keys.placeholders(version));
    const departure = op.put(this.#keys.departures(version) + this.#identity.id, "");
    return this.#client.txn().if(compare(key).exists()).then(op.delete(key), departure).asOp();
  }

  /** The session may be shared and outlive this report, so the delete is retried until the session ends. */
  async #commitClose(ops: readonly Op<unknown>[]): Promise<void> {
    const isLive = (session: Session | undefined): session is Session => session !== undefined && !session.lost;
    let fence: Op<unknown>[] = [];
    const commit = () => {
      const unconfirmed = this.#unconfirmed;
      fence = isLive(unconfirmed) ? [op.put(this.#keyIn(this.#keys.closed), "", { leaseId: unconfirmed.id })] : [];
      return this.#client
        .txn()
        .then(...ops, ...fence)
        .commit();
    };
    const shouldRetry = (error: unknown): boolean => {
      // A write cannot arrive for a lease that has expired, so it needs no fence.
      const isExpired = fence.length > 0 && error instanceof QuorateError && error.code === "LEASE_NOT_FOUND";
      if (isExpired) this.#unconfirmed = undefined;
      return isExpired || (isLive(this.#session) && (isRetryable(error) || this.#blocksDeletion(error)));
    };
    await keepTrying(this.#client, commit, { action: `delete ${this.#key}`, warn: this.#warn, shouldRetry });
  }

  /** Whether the report would outlive an error such as permission denied, if an operator repairs that in time. */
  #blocksDeletion(error: unknown): boolean {
    return isRepairable(error) && this.#written?.session === this.#session;
  }

  get #isOpen(): Compare {
    return compare(this.#keyIn(this.#keys.closed)).missing();
  }

  get #version(): number {
    return this.#outcome?.applied?.release?.version ?? 0;
  }

  /** The latest release, if this instance has rejected it. */
  get #rejected(): Report["rejected"] {
    const { error, latest } = this.#outcome!;
    const version = latest.release?.version;
    const isRejected = error !== undefined && version !== undefined && version !== this.#version;
    return isRejected ? { version, reason: this.#shorten(error.message) } : undefined;
  }

  #shorten(text: string): string {
    return (this.#outcome?.redact(text) ?? text).slice(0, maxReasonLength);
  }

  /** Schedules a write. This runs while the release is being delivered, so it does no more than set a timer. */
  #touch(): void {
    const { clock, random } = this.#client;
    const spreadMs = Math.min(this.#current.instanceCount * spreadMsPerInstance, maxSpreadMs);
    if (this.#failure !== undefined) this.#writer.wake();
    else this.#writeTimer ??= clock.setTimer((spreadMs * (1 + random.next())) / 2, () => this.#writer.wake());
  }

  #fail(version: number, reason: string): void {
    const isFinal = this.#mayRollBack(version);
    if (!isFinal && this.#current.rollout?.version !== version) return;
    const key = isFinal ? this.#keys.failure(version) : this.#keys.lateFailure(version);
    // A late failure must not replace one that is still to be written.
    if (this.#failure?.key === this.#keys.failure(version)) return;
    this.#failure = { key, reason: `${this.#identity.id} ${reason}` };
  }

  /**
   * A rollout never ends if its publisher does not wait or has given up, so each instance limits its own part in it.
   * Otherwise, new code or an outage would roll back a release weeks later.
   */
  #mayRollBack(version: number): boolean {
    const { canary, undo } = this.#current;
    if (canary?.release.version === version) return true;
    const hasPassed = this.#bake?.version === version && this.#bake.phase === "done";
    return undo?.version === version && this.#wasRegistered && !hasPassed;
  }

  // --- health ---

  #startBake(): void {
    const version = this.#version;
    const rollout = this.#current.rollout ?? this.#current.undo;
    // A manual promotion cuts the bake time short.
    const isCutShort = this.#bake?.phase === "timing" && !rollout?.bakeTimeMs;
    if (this.#bake?.version === version && !isCutShort) return;
    if (this.#bake?.phase === "timing") this.#bake.timer.cancel();
    const done = { phase: "done", version } as const;
    const elapsed: Bake = this.#probe === undefined ? done : { phase: "checking", version, hasCheckStarted: false };
    if (rollout?.version !== version) this.#bake = done;
    else if (rollout.bakeTimeMs === 0) this.#bake = elapsed;
    else {
      const onElapsed = (): void => {
        this.#bake = elapsed;
        this.#touch();
      };
      const timer = this.#client.clock.setTimer(rollout.bakeTimeMs, onElapsed);
      this.#bake = { version, phase: "timing", timer };
    }
  }

  async #runCheck(context: { readonly signal: AbortSignal }): Promise<unknown> {
    const bake = this.#bake;
    if (bake?.phase === "checking") bake.hasCheckStarted = true;
    const result = await this.#identity.check?.run(context);
    if (result !== false && !context.signal.aborted && bake === this.#bake) this.#endCheckedBake();
    return result;
  }

  #endCheckedBake(): void {
    if (this.#bake?.phase !== "checking" || !this.#bake.hasCheckStarted) return;
    this.#bake = { phase: "done", version: this.#bake.version };
    this.#touch();
  }

  #onHealth(isHealthy: boolean): void {
    const previous = this.#health;
    this.#health = isHealthy ? "healthy" : "unhealthy";
    // Only a transition is held against a release: it may be the fix for an instance that was already unhealthy.
    if (previous === "healthy" && !isHealthy) this.#fail(this.#version, `turned unhealthy: ${this.#unhealthy}`);
    // An unhealthy instance has no passing check to wait for, but the release gets one check: it may be the fix.
    if (!isHealthy) this.#endCheckedBake();
    if (this.#health !== previous) this.#touch();
  }

  get #unhealthy(): string | undefined {
    if (this.#health === "unchecked" || this.#health === "healthy") return undefined;
    return this.#shorten(reasonOf(this.#probe?.failure ?? "the health check has not passed yet"));
  }

  // --- writing ---

  async #step(): Promise<void> {
    const session = await this.#sessions.get(this.#writer.signal).catch((error: unknown) => {
      // A fixed session cannot be replaced.
      if (error instanceof SessionLostError) {
        this.#warn(`failed to write ${this.#key}: ${error.message}; publishers do not see this instance`, error);
        this.#writer.close();
      }
      throw error;
    });
    await this.#write(session);
    this.#attempted.resolve();
    await this.#writer.idle({ signal: session.signal });
  }

  async #write(session: Session): Promise<void> {
    using scope = anySignal(this.#stopping.signal, session.signal);
    this.#session = session;
    try {
      // What this session has written last. The compare keeps a delayed request from overwriting a newer report.
      const written = this.#written?.session === session ? this.#written : undefined;
      let expectedRevision = written?.revision ?? 0n;
      let storedSchema = written?.schema;
      for (;;) {
        this.#writeTimer?.cancel();
        this.#writeTimer = undefined;
        const failure = this.#failure;
        const { text, hasSchema } = this.#requirements();
        const schema = createHash("sha256").update(text).digest("hex").slice(0, 32);
        const ops = [
          op.put(this.#key, this.#encode(schema, hasSchema), { leaseId: session.id }),
          ...this.#failureOps(),
        ];
        if (schema !== storedSchema) ops.push(op.put(this.#keys.schemas + schema, text));
        const txn = this.#client.txn().if(compare(this.#key).modRevision("==", expectedRevision), this.#isOpen);
        const result = await txn
          .then(...ops)
          .else(op.keys(this.#key))
          .commit({ signal: scope.signal });
        if (result.succeeded) {
          this.#written = {
            revision: result.revision,
            firstRevision: written?.firstRevision ?? result.revision,
            schema,
            session,
          };
          if (this.#failure === failure) this.#failure = undefined;
          return;
        }
        // The report may have been deleted along with the schema, so the next attempt writes both.
        storedSchema = undefined;
        expectedRevision = result.responses[0][0]?.modRevision ?? 0n;
      }
    } catch (error) {
      this.#unconfirmed = session;
      throwIfNoLease(session, error);
      throw session.lost ?? error;
    }
  }

  #failureOps(): Op<unknown>[] {
    if (this.#failure === undefined) return [];
    const { key } = this.#failure;
    return [this.#client.txn().if(compare(key).missing()).then(op.put(key, this.#failure.reason)).asOp()];
  }

  #encode(schema: string, hasSchema: boolean): string {
    const { id, labels } = this.#identity;
    const isBaked = this.#bake?.phase === "done";
    const state = { version: this.#version, isBaked, rejected: this.#rejected, unhealthy: this.#unhealthy };
    return JSON.stringify({ id, labels, schema, hasSchema, ...state } satisfies Report);
  }

  #requirements(): { readonly text: string; readonly hasSchema: boolean } {
    const { schema, below, above, secrets } = this.#outcome!;
    let { jsonSchema } = this.#identity;
    try {
      jsonSchema ??= exportJsonSchema(schema);
    } catch (error) {
      this.#warnOnce(
        `failed to export a JSON Schema: ${reasonOf(error)}; pass \`jsonSchema\` to have releases validated`,
      );
    }
    const { keyIds } = this.#identity;
    const requirements = {
      jsonSchema,
      below: pathsSetBy(below),
      above: pathsSetBy(above),
      secrets,
      keyIds,
    };
    return { text: JSON.stringify(requirements satisfies Requirements), hasSchema: jsonSchema !== undefined };
  }

  readonly #warn: Warn = (message, cause) =>
    (this.#outcome?.warn ?? warnFor(this.#client, "QuorateConfigWarning"))(message, cause);

  /** Warns once per kind of failure. */
  #warnOnce(message: string): void {
    const kind = message.slice(0, message.indexOf(":"));
    if (!this.#warnings.has(kind)) this.#warn(message);
    this.#warnings.add(kind);
  }
}
