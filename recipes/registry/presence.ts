// Something of this process that the store shows to others for as long as the process lives: a registration, a membership. It
// joins a kept key with the session that the key is under, and with what its owner wants to hear: is it there or not, and why.
import type { Client } from "../../sdk/index.ts";
import { reasonOf, UnconfirmedError } from "../errors.ts";
import { disconnection, followSignals, settleMs, timeLimit } from "../internal/waiting.ts";
import type { Session } from "../session/session.ts";
import { KeptKey, type KeptKeyOptions } from "./leased-key-reconciler.ts";

/** What became of taking something off its list. */
export type RemovalResult =
  | { readonly removed: true }
  /**
   * The cluster has not confirmed it in time. It is still being tried, and at the latest it goes with its session: until then
   * others may take it for present.
   */
  | { readonly removed: false; readonly error: UnconfirmedError };

/**
 * - `replaced`: somebody else has written the key;
 * - `failed`: refused for good;
 * - `closed`: taken away by its owner.
 */
export type PresenceEnd = "replaced" | "failed" | "closed";

type Layout<C> = Pick<KeptKeyOptions<C>, "sessions" | "key" | "others" | "content" | "value" | "farewell" | "authorOf">;

export interface PresenceOptions<C> extends Layout<C> {
  readonly client: Client;
  /** Another hand has written the key in our name: it may want something. Default: nobody listens. */
  readonly onAddressed?: (value: Uint8Array) => void;
  /** `state` or `end` may have changed; with the error that ended it. */
  readonly onChange: (error: unknown) => void;
  /** Something failed and will be tried again, or a change of what it says was refused. */
  readonly onError: (error: unknown) => void;
}

export class Presence<C> {
  readonly kept: KeptKey<C>;
  readonly #options: PresenceOptions<C>;
  #session: Session | undefined;
  /** What has failed since the key was last as it should be. */
  #trouble: unknown;
  #isListed = false;
  /** The key was removed, and will be there again in a moment. */
  #isMissing = false;
  #end: PresenceEnd | undefined;
  readonly #onSession = (): void => this.#options.onChange(undefined);

  constructor(options: PresenceOptions<C>) {
    const { sessions, key, others, content, value, farewell, authorOf } = options;
    this.#options = options;
    this.kept = new KeptKey({
      ...{ sessions, key, others, content, value, farewell, authorOf },
      onWritten: (session) => this.#onWritten(session),
      // Written again at once, as after each start of another process at an address: nobody has to know of that.
      onVanished: () => {
        this.#isMissing = true;
      },
      onAddressed: (value) => options.onAddressed?.(value),
      onReplaced: () => this.finish("replaced", undefined),
      onError: (error) => this.#onError(error),
      onFailed: (error) => this.finish("failed", error),
    });
  }

  /** `suspended`: there, but the cluster does not answer; if that lasts, it will be taken away. */
  get state(): "absent" | "present" | "suspended" {
    if (!this.#isListed || this.#session === undefined) return "absent";
    const { state } = this.#session;
    return state === "held" ? "present" : state === "suspended" ? "suspended" : "absent";
  }

  /** Why it is over, if it is. */
  get end(): PresenceEnd | undefined {
    return this.#end;
  }

  /** The session that it is under now. */
  get session(): Session | undefined {
    return this.#session;
  }

  /** Why it is not as it should be; `undefined` where nobody knows. */
  get trouble(): unknown {
    return this.#trouble ?? disconnection(this.#options.client);
  }

  /** Its owner does not want it to be seen: from now on it counts as absent, whatever the store still shows. */
  hide(): void {
    this.#isListed = false;
  }

  /** The first end counts, except that whatever has ended can still be closed. */
  finish(end: PresenceEnd, error: unknown): void {
    if (this.#end === "closed" || (this.#end !== undefined && end !== "closed")) return;
    this.#end = end;
    this.#isListed = false;
    this.#session?.off("state", this.#onSession);
    this.#options.onChange(error);
  }

  /** Closes it. Never rejects: whoever ends must be able to while the cluster is away. */
  async close(given: AbortSignal | undefined): Promise<RemovalResult> {
    this.finish("closed", undefined);
    return this.remove(given, (signal) => this.kept.close(signal));
  }

  /** Waits for `work`, which takes the key away, for 3 s at most. */
  async remove(given: AbortSignal | undefined, work: (signal: AbortSignal) => Promise<void>): Promise<RemovalResult> {
    const limit = timeLimit(settleMs);
    const patience = followSignals(limit.signal, given);
    try {
      await work(patience.signal);
      return { removed: true };
    } catch (error) {
      const isLate = patience.signal.aborted;
      const cause = isLate ? this.trouble : error;
      const state = isLate
        ? "the cluster has not confirmed that it is off the list; still trying"
        : "it is on the list";
      const reason = cause === undefined ? "" : `: ${reasonOf(cause)}`;
      return { removed: false, error: new UnconfirmedError(`${this.#options.key}: ${state}${reason}`, { cause }) };
    } finally {
      patience.stop();
      limit.dispose();
    }
  }

  #onWritten(session: Session): void {
    if (this.#session !== session) {
      this.#session?.off("state", this.#onSession);
      this.#session = session;
      session.on("state", this.#onSession);
    }
    this.#isListed = true;
    this.#isMissing = false;
    this.#trouble = undefined;
    this.#options.onChange(undefined);
  }

  #onError(error: unknown): void {
    this.#trouble = error;
    if (this.#isMissing) this.#isListed = false;
    this.#options.onChange(undefined);
    this.#options.onError(error);
  }
}
