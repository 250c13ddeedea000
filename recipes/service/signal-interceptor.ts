// Shares one signal with the other listeners of the process.

type Listener = ((...args: unknown[]) => unknown) & { readonly listener?: Listener };

const emitter: NodeJS.EventEmitter = process;

/**
 * Until {@link release}, `onSignal` is called first, and can {@link hold} the signal back from the other listeners.
 * Afterwards it is called only in place of the default action, and the others do not see it: some act only if they are
 * alone, and many end the process by removing themselves and raising the signal again.
 */
export class SignalInterceptor {
  readonly #signal: NodeJS.Signals;
  readonly #own: Listener;
  /** The listener behind each wrapper. */
  readonly #originals = new WeakMap<Listener, Listener>();
  /** The calls that are held back, with their arguments. */
  #held: Map<Listener, unknown[]> | undefined;
  #isReleased = false;
  #isArranging = false;

  constructor(signal: NodeJS.Signals, onSignal: () => void) {
    this.#signal = signal;
    this.#own = onSignal;
    this.#arrange();
    // Ahead of the listener of Node.js, which restores the default action when a signal has no listener left.
    emitter.on("newListener", this.#onAdded).prependListener("removeListener", this.#onRemoved);
  }

  /** Whether another listener is responsible for ending the process. */
  get isHandled(): boolean {
    return this.#isReleased ? !this.isOnlyFlushed : this.#others().length > signalExitCount();
  }

  /** Whether the other listeners look like that of OpenTelemetry's `register`, which also flushes at a normal end. */
  get isOnlyFlushed(): boolean {
    const atEnd = Symbol.for("opentelemetry.js.api.1") in globalThis ? emitter.listeners("beforeExit") : [];
    return this.#others().filter((raw) => !atEnd.includes(raw.listener ?? raw)).length <= signalExitCount();
  }

  hold(): void {
    this.#held ??= new Map();
  }

  /** Calls the listeners that were held back, and returns their results. Idempotent. */
  release(): unknown[] {
    const held = this.#held ?? [];
    this.#held = undefined;
    this.#isReleased = true;
    this.#arrange();
    const remaining = this.#others();
    return [...held].filter(([raw]) => remaining.includes(raw)).map(([raw, args]) => raw.apply(process, args));
  }

  close(): void {
    emitter.off("newListener", this.#onAdded).off("removeListener", this.#onRemoved);
    this.release();
    emitter.off(this.#signal, this.#own);
  }

  #others(): Listener[] {
    return (emitter.rawListeners(this.#signal) as Listener[]).filter((raw) => raw !== this.#own);
  }

  #listen(): void {
    if (!emitter.listeners(this.#signal).includes(this.#own)) emitter.prependListener(this.#signal, this.#own);
  }

  /** Puts the other listeners behind ours, in their order. The signal has a listener throughout. */
  #arrange(): void {
    this.#isArranging = true;
    this.#listen();
    // The `process` of Bun neither reveals that a listener was added with `once`, nor removes a wrapper.
    const others = "bun" in process.versions ? [] : this.#others();
    for (const raw of others) emitter.off(this.#signal, raw);
    for (const raw of others) {
      const original = this.#originals.get(raw) ?? raw;
      emitter.on(this.#signal, this.#isReleased ? original : this.#wrap(original));
    }
    if (this.#isReleased && this.isHandled) emitter.off(this.#signal, this.#own);
    this.#isArranging = false;
  }

  /** The property `listener` lets the application list and remove its function, as with the wrapper of `once`. */
  #wrap(raw: Listener): Listener {
    const call = (...args: unknown[]): unknown => (this.#held ? this.#held.set(raw, args) : raw.apply(process, args));
    const wrapper = Object.assign(call, { listener: raw.listener ?? raw });
    this.#originals.set(wrapper, raw);
    return wrapper;
  }

  readonly #onAdded = (event: string | symbol): void => {
    if (event !== this.#signal || this.#isArranging) return;
    // The event precedes the addition.
    queueMicrotask(() => {
      if (emitter.listeners("newListener").includes(this.#onAdded)) this.#arrange();
    });
  };

  readonly #onRemoved = (event: string | symbol, listener: Listener): void => {
    if (event === this.#signal && listener !== this.#own && !this.#isArranging && !this.isHandled) this.#listen();
  };
}

/**
 * The number of listeners of the package signal-exit, versions 4 and 3, which many packages load. They act only if they
 * are alone, and would then kill the child processes of execa while a callback still needs them.
 */
function signalExitCount(): number {
  const current = Reflect.get(globalThis, Symbol.for("signal-exit emitter"));
  return (current?.count ?? 0) + (Reflect.get(process, "__signal_exit_emitter__")?.count ?? 0);
}
