// Keeps one key as it should be, under a lease, whatever happens: writes it, writes it again under a new session when the
// old one is lost or the key was removed, takes it away when it is no longer wanted. Each write demands the version that
// was last seen, so none can undo a newer one, and what became of a write without an answer is found out before the next.
import {
  bytes,
  ClientError,
  ClosedError,
  compare,
  type KeyRange,
  type KeyValue,
  type Op,
  op,
  type Watch,
} from "../../sdk/index.ts";
import { RecipeError, SessionLostError } from "../errors.ts";
import { AwaitedState } from "../internal/condition.ts";
import { type Turn, takeTurnNow } from "../internal/ownership/local-queue.ts";
import { throwIfNoLease } from "../internal/ownership/session-retry.ts";
import { followSignals, mayPass, pauseMs, sleep, untilAborted } from "../internal/waiting.ts";
import type { Session } from "../session/session.ts";
import type { Sessions } from "../session/session-source.ts";
import { isFinal, Statements } from "./desired-value.ts";

/** How a stored value relates to what is kept. */
export type Authorship = "this" | "earlier" | "foreign";

export interface KeptKeyOptions<C> {
  readonly sessions: Sessions;
  readonly key: string;
  /**
   * Deleted with the first write: what others have written, who may be dead. Whoever lives keeps its key, and so writes it
   * again.
   */
  readonly others: readonly KeyRange[];
  /** What the key says at first, see {@link KeptKey.say}. */
  readonly content: C;
  /** The value to write for a content: `epoch` counts the times it had to be made anew, `version` the writes. */
  readonly value: (content: C, epoch: number, version: number) => string;
  /**
   * What is written last, right before the key is deleted, so that whoever follows it can tell a farewell from a lease that
   * ran out. Without the content: that may be as large as a server takes, and this is a little more.
   */
  readonly farewell: (epoch: number, version: number) => string;
  /** Whether a stored value is the one of this epoch and version, an earlier one of ours, or somebody else's. */
  readonly authorOf: (value: Uint8Array, epoch: number, version: number) => Authorship;
  /** The key is as it should be. */
  readonly onWritten: (session: Session, revision: bigint) => void;
  /** The key is gone and nobody asked for it; it will be made anew. */
  readonly onVanished: (session: Session) => void;
  /** Another hand has written the key in our name: it may want something. */
  readonly onAddressed: (value: Uint8Array) => void;
  /** Somebody else has written the key. It is left to them, for good. */
  readonly onReplaced: () => void;
  /** Something failed; it will be tried again. */
  readonly onError: (error: unknown) => void;
  /** Something failed that trying again will not mend. Nothing more will happen. */
  readonly onFailed: (error: unknown) => void;
}

interface Written {
  readonly session: Session;
  readonly version: number;
  readonly modRevision: bigint;
}

export class KeptKey<C> {
  readonly #options: KeptKeyOptions<C>;
  readonly #ending = new AbortController();
  readonly #running: Promise<void>;
  #isWanted = false;
  #isClosing = false;
  /** The last change of what the key says: one after the other, so that none is refused for another's sake. */
  #saying: Promise<unknown> = Promise.resolve();
  #refused: { readonly version: number; readonly error: unknown } | undefined;
  readonly #statements: Statements<C>;
  #epoch = 1;
  /** The next write begins a new incarnation. */
  #isAnew = false;
  #turn: { readonly session: Session; readonly turn: Turn } | undefined;
  #written: Written | undefined;
  /** The session that the key is under must not be ended on the server before another one has taken it over. */
  #retained: { readonly session: Session; readonly release: () => void } | undefined;
  /** Revision of our last write, `0n` before the first. */
  #lastRevision = 0n;
  #isReplaced = false;
  #watch: Watch<Uint8Array> | undefined;
  #wake: (() => void) | undefined;
  #isNews = false;
  #failure: unknown;
  readonly #state = new AwaitedState();

  constructor(options: KeptKeyOptions<C>) {
    this.#options = options;
    this.#statements = new Statements(options.content);
    this.#running = this.#run();
  }

  get epoch(): number {
    return this.#epoch;
  }

  /** What the key says, or is about to. */
  get content(): C {
    return this.#statements.content;
  }

  /** True once the key has been written. */
  get hasBeenOurs(): boolean {
    return this.#lastRevision > 0n;
  }

  /** Waits until the key is written, without asking for it. */
  async untilWritten(signal?: AbortSignal): Promise<void> {
    await this.#until(() => this.#written !== undefined, signal);
  }

  /** Has the key written, or written anew. Returns once it is. */
  async want(signal?: AbortSignal): Promise<void> {
    this.#throwIfClosing();
    this.#isWanted = true;
    this.#state.look();
    this.#renew();
    const { version } = this.#statements;
    await this.#until(() => this.#hasSaid(version), signal);
  }

  /**
   * Changes what the key says. Returns once it is written, or at once while the key is not wanted. Rejects if that content is
   * refused; then the key goes on saying what it said before. Whoever gives up waiting has changed it all the same.
   */
  say(change: (content: C) => C, signal?: AbortSignal): Promise<void> {
    const saying = this.#saying.then(() => this.#say(change));
    this.#saying = saying.catch(() => undefined);
    return untilAborted(saying, signal);
  }

  async #say(change: (content: C) => C): Promise<void> {
    this.#throwIfClosing();
    const content = change(this.#statements.content);
    // What cannot be written at all changes nothing.
    this.#options.value(content, this.#epoch, this.#statements.version);
    this.#statements.change(content);
    this.#tell();
    const { version } = this.#statements;
    const isRefused = (): boolean => (this.#refused?.version ?? 0) >= version;
    await this.#until(() => isRefused() || this.#hasSaid(version), undefined);
    if (isRefused()) throw this.#refused?.error;
    if ((this.#written?.version ?? 0) < version) this.#throwIfClosing();
  }

  #throwIfClosing(): void {
    if (this.#isClosing) throw new ClosedError(`${this.#options.key} is closed`);
  }

  /** Has what the key says written again. */
  #renew(): void {
    this.#statements.renew();
    this.#tell();
  }

  /** Who does not want it any more waits for nothing. */
  #hasSaid(version: number): boolean {
    return (this.#written?.version ?? 0) >= version || (!this.#isWanted && this.#failure === undefined);
  }

  /** Has the key taken away. Returns once it is gone, or somebody else's. Rejects if it is wanted again before that. */
  async unwant(signal?: AbortSignal): Promise<void> {
    this.#isWanted = false;
    // Whoever waits for it to be written need not wait for the cluster any more.
    this.#state.look();
    this.#tell();
    await this.#until(() => this.#isGone || this.#isWanted, signal);
    if (this.#isWanted) throw new RecipeError("CONFLICT", `${this.#options.key} was put back meanwhile`);
  }

  /** Takes the key away and ends. `patience` bounds the waiting; then the work goes on until the session ends. */
  async close(patience?: AbortSignal): Promise<void> {
    this.#isClosing = true;
    try {
      await this.unwant(patience);
    } finally {
      if (this.#isGone) await this.#end();
      else
        void this.unwant().then(
          () => this.#end(),
          () => undefined,
        );
    }
  }

  get #isGone(): boolean {
    return this.#written === undefined && (this.#turn === undefined || this.#turn.session.lost !== undefined);
  }

  async #end(): Promise<void> {
    this.#retain(undefined);
    this.#ending.abort();
    this.#tell();
    await this.#watch?.close();
    await this.#running;
  }

  /** Rejects when that cannot be any more, or `signal` aborts. */
  #until(isReached: () => boolean, signal: AbortSignal | undefined): Promise<void> {
    return this.#state.until(isReached, signal, () => this.#failure);
  }

  #tell(): void {
    this.#isNews = true;
    this.#wake?.();
  }

  // --- the loop ---

  async #run(): Promise<void> {
    const { signal } = this.#ending;
    for (let attempt = 1; !signal.aborted; ) {
      try {
        this.#isNews = false;
        await this.#reconcile();
        attempt = 1;
        this.#state.look();
        await this.#untilNews();
      } catch (error) {
        if (signal.aborted) return;
        if (isFinal(error)) {
          this.#fail(error);
          this.#options.onFailed(error);
        }
        if (this.#failure !== undefined) return;
        this.#options.onError(error);
        await this.#pause(pauseMs(attempt++));
      }
    }
  }

  #retain(session: Session | undefined): void {
    if (this.#retained?.session === session) return;
    this.#retained?.release();
    this.#retained = session === undefined ? undefined : { session, release: session.retain() };
  }

  #fail(error: unknown): void {
    this.#retain(undefined);
    this.#failure = error;
    this.#isWanted = false;
    this.#written = undefined;
    this.#turn?.turn.leave();
    this.#turn = undefined;
    this.#state.look();
  }

  async #reconcile(): Promise<void> {
    if (this.#isReplaced) return;
    if (!this.#isWanted) return this.#remove();
    const session = await this.#session();
    if (!this.#isWanted) return this.#remove();
    await this.#takeTurn(session);
    const written = this.#written;
    if (written?.session === session && written.version >= this.#statements.version) {
      if (this.#watch === undefined) void this.#follow(session, written.modRevision + 1n);
      return;
    }
    // A new session is a new incarnation, though the key may still be there from the old one.
    if (written !== undefined && written.session !== session) this.#isAnew = true;
    const { content, version } = this.#statements;
    try {
      await this.#write(session, content, version);
    } catch (error) {
      const instead = isFinal(error) ? this.#statements.withdraw(content) : "none";
      if (instead === "none") throw error;
      this.#refused = { version, error };
      this.#options.onError(error);
      this.#renew();
      // It is still there, unless the session is another one.
      const isThere = instead === "accepted" && this.#written?.session === session;
      if (isThere) this.#written = { ...this.#written!, version: this.#statements.version };
    }
  }

  async #session(): Promise<Session> {
    try {
      return await this.#options.sessions.get(this.#ending.signal, this.#options.onError);
    } catch (error) {
      // The one session that it may use, and there will be no other.
      if (error instanceof SessionLostError) throw new RecipeError("SESSION_LOST", error.message, { cause: error });
      throw error;
    }
  }

  /** One key of one session has one keeper in a process: two would undo each other's work. */
  async #takeTurn(session: Session): Promise<void> {
    if (this.#turn?.session === session) return;
    this.#turn?.turn.leave();
    this.#turn = undefined;
    const turn = await takeTurnNow(session, this.#options.key);
    if (turn === undefined) {
      throw new RecipeError("CONFLICT", `${this.#options.key} is registered already by this process`);
    }
    this.#turn = { session, turn };
  }

  async #write(session: Session, content: C, version: number): Promise<void> {
    const { key, value, authorOf, others } = this.#options;
    const { client } = session;
    const swept = this.hasBeenOurs ? [] : others.map((range) => op.delete(range));
    let expected: bigint;
    if (this.#written !== undefined) expected = this.#written.modRevision;
    else {
      // First contact: whoever registered the key before gives way, unless it was us.
      const there = await client.kv.get(key, { codec: bytes, signal: session.signal });
      if (this.#isSuccessor(there)) return this.#onReplaced();
      expected = there?.modRevision ?? 0n;
    }
    for (;;) {
      if (this.#isAnew && this.hasBeenOurs) this.#epoch += 1;
      this.#isAnew = false;
      const epoch = this.#epoch;
      const attempt = client
        .txn()
        .if(compare(key).modRevision("==", expected))
        .then(op.put(key, value(content, epoch, version), { leaseId: session.id }), ...swept)
        .else(op.get(key, { codec: bytes }));
      const result = await this.#send(attempt, session);
      if (result.succeeded) return this.#onWritten(session, content, version, result.revision);
      this.#written = undefined;
      const now = result.responses[0];
      // A write without an answer that was carried out after all.
      if (now !== undefined && authorOf(now.value, epoch, version) === "this") {
        return this.#onWritten(session, content, version, now.modRevision);
      }
      if (this.#isSuccessor(now)) return this.#onReplaced();
      // Whatever is there now is what the next try demands.
      expected = now?.modRevision ?? 0n;
    }
  }

  /** A foreign value that is older than our last write came back with a snapshot restore and does not replace us. */
  #isSuccessor(now: KeyValue<Uint8Array> | undefined): boolean {
    return this.hasBeenOurs && now !== undefined && now.modRevision >= this.#lastRevision && this.#isForeign(now);
  }

  #isForeign(now: KeyValue<Uint8Array> | undefined): boolean {
    return now !== undefined && this.#options.authorOf(now.value, this.#epoch, this.#statements.version) === "foreign";
  }

  /** Says farewell and deletes the key, if it is ours. */
  async #remove(): Promise<void> {
    const { key } = this.#options;
    const held = this.#turn;
    if (held === undefined) return;
    const { session, turn } = held;
    // Where a write got no answer, what is there decides; what may still come is the sweeper's.
    const isOpen = turn.isTainted && session.lost === undefined;
    const known = this.#written?.modRevision ?? (isOpen ? await this.#revisionOfOwn(session) : undefined);
    await this.#ifOwn(session, await this.#sayFarewell(session, known), op.delete(key));
    this.#retain(undefined);
    this.#written = undefined;
    this.#isAnew = true;
    this.#turn = undefined;
    turn.leave();
  }

  /** Returns where the key stands then; `undefined` when it is gone or somebody else's. */
  async #sayFarewell(session: Session, known: bigint | undefined): Promise<bigint | undefined> {
    const { key, farewell } = this.#options;
    try {
      const text = farewell(this.#epoch, this.#statements.version);
      return await this.#ifOwn(session, known, op.put(key, text, { leaseId: session.id }));
    } catch (error) {
      // A store that is full takes no more words, but it does delete.
      if (error instanceof ClientError && error.code === "NO_SPACE") return known;
      throw error;
    }
  }

  /**
   * Does something to the key, which was last seen at `known`, provided that it is ours. Returns the revision of that;
   * `undefined` when it is gone or somebody else's.
   */
  async #ifOwn(session: Session, known: bigint | undefined, step: Op<unknown>): Promise<bigint | undefined> {
    const { key } = this.#options;
    for (let at = known; at !== undefined && session.lost === undefined; ) {
      const attempt = session.client.txn().if(compare(key).modRevision("==", at)).then(step);
      const result = await this.#send(attempt.else(op.get(key, { codec: bytes })), session);
      if (result.succeeded) return result.revision;
      const now = result.responses[0];
      at = this.#isForeign(now) ? undefined : now?.modRevision;
    }
    return undefined;
  }

  async #revisionOfOwn(session: Session): Promise<bigint | undefined> {
    const now = await session.client.kv.get(this.#options.key, { codec: bytes, signal: session.signal });
    return this.#isForeign(now) ? undefined : now?.modRevision;
  }

  /** Commits until there is an answer. Repeating is safe: each of these demands the version that it replaces. */
  async #send<T>(txn: { commit(options: { signal: AbortSignal }): Promise<T> }, session: Session): Promise<T> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await txn.commit({ signal: session.signal });
      } catch (error) {
        if (error instanceof ClientError && error.outcome === "unknown") this.#turn?.turn.taint();
        throwIfNoLease(session, error);
        session.throwIfLost();
        if (!mayPass(error)) throw error;
        this.#options.onError(error);
        await sleep(pauseMs(attempt), session.signal, false);
      }
    }
  }

  #onWritten(session: Session, content: C, version: number, modRevision: bigint): void {
    this.#statements.accept(content);
    this.#written = { session, version, modRevision };
    this.#retain(session);
    this.#lastRevision = modRevision;
    this.#options.onWritten(session, modRevision);
    if (this.#watch === undefined) void this.#follow(session, modRevision + 1n);
  }

  #onReplaced(): void {
    this.#isReplaced = true;
    this.#options.onReplaced();
    this.#fail(new RecipeError("REPLACED", `${this.#options.key} was registered by somebody else`));
  }

  // --- what happens to the key ---

  async #follow(session: Session, startRevision: bigint): Promise<void> {
    const watch = session.client.watch(this.#options.key, { startRevision, codec: bytes, ref: false });
    this.#watch = watch;
    try {
      for await (const { kind, events, isFullState, revision } of watch) {
        if (isFullState && events.length === 0) this.#onDeleted(revision);
        for (const event of events) {
          // A restore has undone our last write.
          if (kind === "resync" && event.modRevision < this.#lastRevision) this.#onDeleted(revision);
          else if (event.type === "put") this.#onPut(event.kv);
          else this.#onDeleted(event.modRevision);
        }
      }
    } catch (error) {
      if (this.#ending.signal.aborted) return;
      // Without it a removal by another hand goes unnoticed: it is begun anew in a moment.
      this.#options.onError(error);
      void sleep(pauseMs(10), this.#ending.signal, false).then(() => this.#tell());
    } finally {
      this.#watch = undefined;
    }
  }

  #onPut(kv: KeyValue<Uint8Array>): void {
    if (kv.modRevision <= (this.#written?.modRevision ?? 0n)) return;
    const isForeign = this.#isForeign(kv);
    if (!isForeign) this.#options.onAddressed(kv.value);
    if (!isForeign || !this.#isWanted) return;
    this.#onReplaced();
    this.#tell();
  }

  #onDeleted(revision: bigint): void {
    const written = this.#written;
    if (written === undefined || revision <= written.modRevision || !this.#isWanted) return;
    this.#written = undefined;
    this.#isAnew = true;
    this.#renew();
    this.#options.onVanished(written.session);
    // The session may have ended without our knowing; then everything else under it should know, too.
    void written.session.doubt();
  }

  /** Waits until there is something to do. */
  async #untilNews(): Promise<void> {
    const scope = followSignals(this.#ending.signal, this.#turn?.session.signal);
    try {
      await new Promise<void>((resolve) => {
        if (this.#isNews || scope.signal.aborted) return resolve();
        this.#wake = resolve;
        scope.signal.addEventListener("abort", () => resolve(), { once: true });
      });
    } finally {
      this.#wake = undefined;
      scope.stop();
    }
  }

  async #pause(ms: number): Promise<void> {
    const woken = new AbortController();
    this.#wake = () => woken.abort();
    const scope = followSignals(woken.signal, this.#ending.signal);
    await sleep(ms, scope.signal, false);
    scope.stop();
    this.#wake = undefined;
  }
}
