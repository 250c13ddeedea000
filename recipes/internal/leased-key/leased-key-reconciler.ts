// Reconciles one leased key with its desired state: writes it, recreates it after a lost session or an external delete,
// and deletes it when unpublished. Each write is conditional on the last seen revision, so it cannot undo a newer one,
// and an unknown outcome is resolved before the next write. Only the first write takes the key from another process.
// Later ones wait until the key is free, so live processes never fight over it.

import { isDenied } from "../../../sdk/for-recipes.ts";
import {
  bytesCodec,
  ClosedError,
  compare,
  type KeyRange,
  type KeyValue,
  type Op,
  op,
  QuorateError,
} from "../../../sdk/index.ts";
import type { Warn } from "../../../sdk/internal/warn.ts";
import { isUnconfirmed, reasonOf, SessionLostError } from "../../errors.ts";
import { type LocalLock, tryAcquireLocalLock } from "../../ownership/session-keys.ts";
import { throwIfNoLease } from "../../ownership/session-retry.ts";
import type { Session } from "../../session/session.ts";
import type { Sessions } from "../../session/session-source.ts";
import { BackgroundTask, keepTrying } from "../background.ts";
import { Condition } from "../condition.ts";
import { isFull, isRepairable, isRetryable } from "../waiting.ts";
import { DesiredValue, isRejection } from "./desired-value.ts";

const reservationPollMs = 1000;

/** Whether a stored value is our current write, an earlier write of ours, or another process's. */
export type Authorship = "this" | "earlier" | "foreign";

export interface ReconcilerOptions<C> {
  readonly sessions: Sessions;
  readonly key: string;
  /** Ranges deleted with the first write: keys of processes that may have crashed. Live processes recreate theirs. */
  readonly others: readonly KeyRange[];
  /** The initial content. */
  readonly content: C;
  /** Encodes the content. `epoch` counts recreations of the key and `version` counts writes. */
  readonly value: (content: C, epoch: number, version: number) => string;
  /**
   * Encodes the value written just before the delete, which marks a graceful removal. It omits the content, which may
   * already be at the request size limit. Without it, the key is deleted directly.
   */
  readonly tombstone: ((epoch: number, version: number) => string) | undefined;
  readonly authorOf: (value: Uint8Array, epoch: number, version: number) => Authorship;
  /** Called after each successful write. */
  readonly onWritten?: (session: Session) => void;
  /** Called when the key was deleted or overwritten externally. It is then recreated, if it is free. */
  readonly onVanished?: () => void;
  /** Called when another client writes the key with our ID. */
  readonly onExternalWrite: (value: Uint8Array) => void;
  /** Called when another process has taken over the key. It is written again once it is free. */
  readonly onReplaced?: () => void;
  /** Returns the key with which the process that wrote `value` reserves this key while it has unpublished it. */
  readonly reservationOf?: (value: Uint8Array) => string;
  /** Called on an error that will be retried. */
  readonly onError?: (error: unknown) => void;
  /** Whether a caller waits for the first write. An error that needs an operator is then final until that write. */
  readonly isFirstWriteAwaited: boolean;
  /** What the key stands for in warnings, such as `the registration of billing`. */
  readonly subject: string;
  readonly warn: Warn;
  /** Called on an error that is not retried. Final. */
  readonly onFailed: (error: unknown) => void;
}

/** What is known about the key. `modRevision` is always that of our last write. */
type KeyState =
  /** No write of ours has been confirmed yet. */
  | { readonly kind: "new"; readonly modRevision: 0n }
  | { readonly kind: "written"; readonly modRevision: bigint; readonly session: Session; readonly version: number }
  /** The key was deleted, by us or externally, or taken over. The next write starts a new epoch. */
  | { readonly kind: "deleted"; readonly modRevision: bigint }
  /** The key may have changed since, so it is read before the next write. */
  | { readonly kind: "unknown"; readonly modRevision: bigint };

/**
 * What the reconciler is working towards. `publish` and `unpublish` switch between the first two states.
 * - `closing`: like `unpublished`, but the key cannot be published again.
 * - `stopped`: an error that is not retried occurred. Final.
 */
type State =
  | { readonly kind: "published" }
  | { readonly kind: "unpublished" }
  | { readonly kind: "closing" }
  | { readonly kind: "stopped"; readonly error: unknown; readonly isClosed: boolean };

export class LeasedKeyReconciler<C> {
  readonly #options: ReconcilerOptions<C>;
  readonly #writer: BackgroundTask;
  /** Without the watch, an external delete would go unnoticed. */
  readonly #watcher: BackgroundTask;
  readonly #running: Promise<unknown>;
  #state: State = { kind: "unpublished" };
  /** Serializes content changes, so that a rejection is attributed to the right one. */
  #updating: Promise<unknown> = Promise.resolve();
  #rejected: { readonly version: number; readonly error: unknown } | undefined;
  readonly #desired: DesiredValue<C>;
  #epoch = 1;
  /** Held from the first attempt to write under a session until the key is removed. */
  #localLock: { readonly session: Session; readonly lock: LocalLock } | undefined;
  #key: KeyState = { kind: "new", modRevision: 0n };
  /** Delays revoking the key's lease until the key has moved to a new session. */
  #retained: { readonly session: Session; readonly release: () => void } | undefined;
  /** Revision of the last deletion or takeover that the watch has delivered since the last write was sent, or `0n`. */
  #lostRevision = 0n;
  /** Set while the key is wanted but belongs to another process: the key that shows that, and the session that read it. */
  #successor: { readonly key: string; readonly modRevision: bigint; readonly session: Session } | undefined;
  /** The last successor's {@link ReconcilerOptions.reservationOf}, until the next write. */
  #reservation: string | undefined;
  #isOutOfSessions = false;
  readonly #changed = new Condition();

  constructor(options: ReconcilerOptions<C>) {
    this.#options = options;
    this.#desired = new DesiredValue(options.content);
    const { sessions, subject, warn } = options;
    this.#writer = new BackgroundTask(sessions.client, {
      action: `update ${subject}`,
      warn: (message, error) => this.#isAwaited || warn(message, error),
      shouldRetry: (error) => this.#shouldRetry(error),
    });
    this.#watcher = new BackgroundTask(sessions.client, { action: `watch ${subject}`, warn, maxBackoffMs: 1000 });
    this.#running = Promise.all([this.#writer.run(() => this.#step()), this.#watcher.run(() => this.#follow())]);
  }

  get epoch(): number {
    return this.#epoch;
  }

  /** The desired content. */
  get content(): C {
    return this.#desired.content;
  }

  get hasBeenWritten(): boolean {
    return this.#key.kind !== "new";
  }

  get isReplaced(): boolean {
    return this.#successor !== undefined;
  }

  /** Waits until the key is written, without publishing it. */
  async untilWritten(signal?: AbortSignal): Promise<void> {
    await this.#until(() => this.#written !== undefined || this.isReplaced, signal);
  }

  /** Publishes or rewrites the key and resolves once it is written, or found to belong to another process. */
  async publish(signal?: AbortSignal): Promise<void> {
    this.#throwIfClosing();
    if (this.#state.kind === "unpublished") this.#state = { kind: "published" };
    this.#changed.notifyAll();
    this.#renew();
    const { version } = this.#desired;
    await this.#until(() => this.#hasWritten(version), signal);
    await this.#written?.session.untilBound(signal);
  }

  /**
   * Changes the content. Resolves once it is written, or immediately while unpublished or replaced. If the server
   * rejects it, the previous content is restored.
   */
  setValue(change: (content: C) => C): Promise<void> {
    const updating = this.#updating.then(() => this.#setValue(change));
    this.#updating = updating.catch(() => undefined);
    return updating;
  }

  async #setValue(change: (content: C) => C): Promise<void> {
    this.#throwIfClosing();
    const content = change(this.#desired.content);
    // Encode first, so that unserializable content changes nothing.
    this.#options.value(content, this.#epoch, this.#desired.version);
    this.#desired.change(content);
    this.#writer.wake();
    const { version } = this.#desired;
    const isRejected = (): boolean => (this.#rejected?.version ?? 0) >= version;
    await this.#until(() => isRejected() || this.#hasWritten(version), undefined);
    if (isRejected()) throw this.#rejected?.error;
    if ((this.#written?.version ?? 0) < version) this.#throwIfClosing();
  }

  #throwIfClosing(): void {
    if (this.#isClosing) throw new ClosedError(`${this.#options.key} is closed`);
  }

  /** Requests a rewrite of the current content. */
  #renew(): void {
    this.#desired.renew();
    this.#writer.wake();
  }

  /** Whether `version` has been written. Also true for an unpublished or replaced key, which has no write to wait for. */
  #hasWritten(version: number): boolean {
    const hasNoWrite = !this.#isWanted || this.isReplaced;
    return (this.#written?.version ?? 0) >= version || (hasNoWrite && this.#failure === undefined);
  }

  /**
   * Deletes the key. Resolves once it is gone or belongs to another process. Rejects if it is published again first.
   */
  async unpublish(signal?: AbortSignal): Promise<void> {
    if (this.#state.kind === "published") this.#state = { kind: "unpublished" };
    // Wake callers that are waiting for a write.
    this.#changed.notifyAll();
    this.#writer.wake();
    await this.#until(() => this.#isGone || this.#isWanted, signal);
    if (this.#isWanted) throw new QuorateError("CONFLICT", `${this.#options.key} was resumed concurrently`);
  }

  /** Deletes the key and stops. `deadline` only limits the wait; the delete is retried until the session ends. */
  async close(deadline?: AbortSignal): Promise<void> {
    this.#state = this.#state.kind === "stopped" ? { ...this.#state, isClosed: true } : { kind: "closing" };
    try {
      await this.unpublish(deadline);
    } finally {
      if (this.#isGone) await this.#end();
      else
        void this.unpublish().then(
          () => this.#end(),
          () => undefined,
        );
    }
  }

  get #written(): Extract<KeyState, { kind: "written" }> | undefined {
    return this.#key.kind === "written" ? this.#key : undefined;
  }

  #markKey(kind: "deleted" | "unknown"): void {
    if (this.#key.kind !== "new") this.#key = { kind, modRevision: this.#key.modRevision };
  }

  get #isWanted(): boolean {
    return this.#state.kind === "published";
  }

  get #isClosing(): boolean {
    return this.#state.kind === "stopped" ? this.#state.isClosed : this.#state.kind === "closing";
  }

  get #failure(): unknown {
    return this.#state.kind === "stopped" ? this.#state.error : undefined;
  }

  get #isGone(): boolean {
    return this.#written === undefined && (this.#localLock === undefined || this.#localLock.session.lost !== undefined);
  }

  async #end(): Promise<void> {
    this.#retain(undefined);
    this.#writer.close();
    this.#watcher.close();
    await this.#running;
  }

  /** Rejects on a permanent failure or when `signal` aborts. */
  #until(isReached: () => boolean, signal: AbortSignal | undefined): Promise<void> {
    return this.#changed.until(isReached, signal, () => this.#failure);
  }

  // --- reconciliation ---

  async #step(): Promise<void> {
    await this.#reconcile();
    this.#changed.notifyAll();
    // The watch does not show the end of a reservation.
    const timeoutMs = this.isReplaced && this.#successor!.key === this.#reservation ? reservationPollMs : Infinity;
    await this.#writer.idle({ signal: this.#localLock?.session.signal, timeoutMs });
  }

  #shouldRetry(error: unknown): boolean {
    if (this.#isFinal(error)) {
      this.#fail(error);
      this.#options.onFailed(error);
    }
    if (this.#failure !== undefined) return false;
    this.#options.onError?.(error);
    return true;
  }

  /** Reports a failure that is retried within a step. */
  readonly #onRetry = (error: unknown): void => {
    this.#options.onError?.(error);
    if (isRetryable(error)) this.#writer.onFailure(error);
  };

  /** Whether a caller waits for the first write, and therefore reports its failure. */
  get #isAwaited(): boolean {
    return this.#options.isFirstWriteAwaited && !this.hasBeenWritten;
  }

  #isFinal(error: unknown): boolean {
    if (this.#isOutOfSessions) return true;
    if (!isRejection(error)) return false;
    return !isRepairable(error) || this.#isAwaited;
  }

  #retain(session: Session | undefined): void {
    if (this.#retained?.session === session) return;
    this.#retained?.release();
    this.#retained = session === undefined ? undefined : { session, release: session.retain() };
  }

  #fail(error: unknown): void {
    this.#writer.close();
    this.#watcher.close();
    this.#retain(undefined);
    this.#state = { kind: "stopped", error, isClosed: this.#isClosing };
    this.#markKey("unknown");
    this.#localLock?.lock.leave();
    this.#localLock = undefined;
    this.#changed.notifyAll();
  }

  async #reconcile(): Promise<void> {
    if (this.#state.kind === "stopped") return;
    if (!this.#isWanted) return this.#remove();
    const session = await this.#session();
    if (!this.#isWanted) return this.#remove();
    this.#acquireLocalLock(session);
    const written = this.#written;
    if (written?.session === session && written.version >= this.#desired.version) return;
    // A new session starts a new epoch, even if the key still exists under the old one.
    if (written !== undefined && written.session !== session) this.#epoch += 1;
    const { content, version } = this.#desired;
    try {
      await this.#write(session, content, version);
    } catch (error) {
      // The key expires with its lost session, so a removal need not wait until the cluster accepts writes again.
      if (isRejection(error) && this.#written?.session.lost !== undefined) this.#markKey("unknown");
      const instead = isRejection(error) ? this.#desired.withdraw(content) : "none";
      if (instead === "none") throw error;
      this.#rejected = { version, error };
      this.#options.onError?.(error);
      this.#options.warn(
        `failed to update ${this.#options.subject}: ${reasonOf(error)}; the change is discarded`,
        error,
      );
      this.#renew();
      // The accepted content is still stored, unless the session has changed.
      const isThere = instead === "accepted" && this.#written?.session === session;
      if (isThere) this.#key = { ...this.#written!, version: this.#desired.version };
    }
  }

  async #session(): Promise<Session> {
    try {
      return await this.#options.sessions.get(this.#writer.signal, this.#onRetry);
    } catch (error) {
      // A fixed session cannot be replaced, so this is permanent.
      if (error instanceof SessionLostError) this.#isOutOfSessions = true;
      throw error;
    }
  }

  /** Allows one reconciler per key and session; two would undo each other's writes. */
  #acquireLocalLock(session: Session): void {
    if (this.#localLock?.session === session) return;
    this.#localLock?.lock.leave();
    this.#localLock = undefined;
    const lock = tryAcquireLocalLock(session, this.#options.key);
    if (lock === undefined) {
      throw new QuorateError("CONFLICT", `${this.#options.key} is already registered by this process`);
    }
    this.#localLock = { session, lock };
  }

  async #write(session: Session, content: C, version: number): Promise<void> {
    const { key, value, authorOf, others } = this.#options;
    const { client } = session;
    const swept = this.hasBeenWritten ? [] : others.map((range) => op.delete(range));
    let expected: bigint;
    if (this.#written !== undefined) expected = this.#written.modRevision;
    // The first write replaces any earlier owner, and learns of it when its compare fails.
    else if (!this.hasBeenWritten) expected = 0n;
    else {
      // Later writes yield to a successor.
      const read = (name: string) => client.kv.get(name, { codec: bytesCodec, signal: session.signal });
      const there = await read(key);
      if (this.#isSuccessor(there)) this.#reservation = this.#options.reservationOf?.(there!.value);
      const claim = this.#isSuccessor(there) ? there : this.#reservation && (await read(this.#reservation));
      if (!this.#isWanted) return;
      if (claim) return this.#onReplaced(session, claim);
      this.#successor = undefined;
      expected = there?.modRevision ?? 0n;
    }
    for (;;) {
      if (this.#key.kind === "deleted") {
        this.#epoch += 1;
        this.#markKey("unknown");
      }
      const epoch = this.#epoch;
      const attempt = client
        .txn()
        .if(compare(key).modRevision("==", expected))
        .then(op.put(key, value(content, epoch, version), { leaseId: session.id }), ...swept)
        .else(op.get(key, { codec: bytesCodec }));
      this.#lostRevision = 0n;
      const result = await this.#send(attempt, session);
      if (result.succeeded) return this.#onWritten(session, content, version, result.revision);
      if (this.#key.kind === "written") this.#markKey("unknown");
      const now = result.responses[0];
      // An earlier attempt with an unknown outcome was applied. If it was made in a lost session, it is about to expire.
      if (now?.leaseId === session.id && authorOf(now.value, epoch, version) === "this") {
        return this.#onWritten(session, content, version, now.modRevision);
      }
      if (this.#isSuccessor(now)) return this.#write(session, content, version);
      // Retry against the current revision.
      expected = now?.modRevision ?? 0n;
    }
  }

  /**
   * Whether another process took over the key. A foreign value that is older than our last write is no takeover: a
   * snapshot restore brought it back.
   */
  #isSuccessor(now: KeyValue<Uint8Array> | undefined): boolean {
    return this.hasBeenWritten && now !== undefined && now.modRevision >= this.#key.modRevision && this.#isForeign(now);
  }

  #isForeign(now: KeyValue<Uint8Array> | undefined): boolean {
    return now !== undefined && this.#options.authorOf(now.value, this.#epoch, this.#desired.version) === "foreign";
  }

  /** Writes the tombstone and deletes the key, if it is ours. */
  async #remove(): Promise<void> {
    const { key } = this.#options;
    const held = this.#localLock;
    this.#successor = undefined;
    if (held === undefined) return;
    const { session, lock } = held;
    // After an unknown outcome, read the key. The orphan key cleaner handles writes that arrive later.
    const isOpen = lock.hasUnknownWrite && session.lost === undefined;
    const known = this.#written?.modRevision ?? (isOpen ? await this.#revisionOfOwn(session) : undefined);
    await this.#ifOwn(session, await this.#writeTombstone(session, known), op.delete(key));
    this.#retain(undefined);
    this.#markKey("deleted");
    this.#localLock = undefined;
    lock.leave();
  }

  /** Returns the key's new revision, or `undefined` if it is gone or belongs to another process. */
  async #writeTombstone(session: Session, known: bigint | undefined): Promise<bigint | undefined> {
    const { key, tombstone } = this.#options;
    if (tombstone === undefined) return known;
    try {
      const text = tombstone(this.#epoch, this.#desired.version);
      return await this.#ifOwn(session, known, op.put(key, text, { leaseId: session.id }));
    } catch (error) {
      // A full store or prefix rejects puts but accepts deletes. So does a lease with a key that the role cannot write.
      if (isFull(error) || isDenied(error)) return known;
      throw error;
    }
  }

  /**
   * Applies `step` if the key, last seen at revision `known`, is ours. Returns the new revision, or `undefined` if not.
   */
  async #ifOwn(session: Session, known: bigint | undefined, step: Op<unknown>): Promise<bigint | undefined> {
    const { key } = this.#options;
    for (let at = known; at !== undefined && session.lost === undefined;) {
      const attempt = session.client.txn().if(compare(key).modRevision("==", at)).then(step);
      const result = await this.#send(attempt.else(op.get(key, { codec: bytesCodec })), session);
      if (result.succeeded) return result.revision;
      const now = result.responses[0];
      at = this.#isForeign(now) ? undefined : now?.modRevision;
    }
    return undefined;
  }

  async #revisionOfOwn(session: Session): Promise<bigint | undefined> {
    const now = await session.client.kv.get(this.#options.key, { codec: bytesCodec, signal: session.signal });
    return this.#isForeign(now) ? undefined : now?.modRevision;
  }

  /** Commits with retries, which is safe because each transaction is conditional on the revision it replaces. */
  async #send<T>(txn: { commitUrgently(options: { signal: AbortSignal }): Promise<T> }, session: Session): Promise<T> {
    const { client, signal } = session;
    const shouldRetry = (error: unknown): boolean => {
      if (isUnconfirmed(error) && this.#localLock !== undefined) this.#localLock.lock.hasUnknownWrite = true;
      throwIfNoLease(session, error);
      session.throwIfLost();
      if (isRetryable(error)) this.#onRetry(error);
      return isRetryable(error);
    };
    return keepTrying(client, () => txn.commitUrgently({ signal }), { warn: undefined, signal, shouldRetry });
  }

  #onWritten(session: Session, content: C, version: number, modRevision: bigint): void {
    this.#desired.accept(content);
    this.#reservation = undefined;
    this.#key = { kind: "written", session, version, modRevision };
    this.#retain(session);
    this.#options.onWritten?.(session);
    this.#watcher.wake();
    // Watch events are not ordered with responses, so the loss of this write may have arrived first.
    this.#onLost(this.#lostRevision);
  }

  #onReplaced(session: Session, { key, modRevision }: KeyValue<Uint8Array>): void {
    this.#successor = { session, key, modRevision };
    this.#markKey("deleted");
    this.#retain(undefined);
    this.#options.onReplaced?.();
    this.#watcher.wake();
  }

  // --- watching the key ---

  async #follow(): Promise<void> {
    const known = this.#written ?? this.#successor;
    // A revision from the time of a lost session may belong to a store that has since been replaced.
    if (known === undefined || known.session.lost !== undefined) return this.#watcher.idle();
    const startRevision = known.modRevision + 1n;
    const { signal } = this.#watcher;
    const watch = known.session.client.watch(this.#options.key, {
      startRevision,
      codec: bytesCodec,
      signal,
      ref: false,
    });
    // The key's revision according to the watch, which can lag behind the responses to our writes.
    let seenRevision = startRevision - 1n;
    for await (const { kind, events, isFullState, revision } of watch) {
      // The writer reads whether the key is free. If a read is in flight, it reads again.
      if (this.#written === undefined && (events.length > 0 || kind === "resync")) this.#writer.wake();
      // A resync has no event for a key that is as the watch last saw it.
      seenRevision = events.at(-1)?.modRevision ?? seenRevision;
      const isUndoneByRestore = kind === "resync" && seenRevision < this.#key.modRevision;
      if (isUndoneByRestore || (isFullState && events.length === 0)) {
        this.#onLost(revision);
        continue;
      }
      for (const event of events) {
        if (event.type === "put") this.#onPut(event.kv);
        else this.#onLost(event.modRevision);
      }
    }
    this.#watcher.close();
  }

  #onPut(kv: KeyValue<Uint8Array>): void {
    if (kv.modRevision <= (this.#written?.modRevision ?? 0n)) return;
    if (this.#isForeign(kv)) this.#onLost(kv.modRevision);
    else this.#options.onExternalWrite(kv.value);
  }

  #onLost(revision: bigint): void {
    this.#lostRevision = revision;
    const written = this.#written;
    if (written === undefined || revision <= written.modRevision || !this.#isWanted) return;
    this.#markKey("deleted");
    this.#renew();
    this.#options.onVanished?.();
    // The lease may have expired unnoticed, which affects all users of the session.
    void written.session.verifyLease();
  }
}
