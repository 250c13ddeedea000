// This process as a member of a group. It stays one as long as it lives and can reach the cluster, and comes back by itself
// after an outage, as registrations do.
import { randomUUID } from "node:crypto";
import { EventEmitter } from "node:events";
import type { Client } from "../../sdk/index.ts";
import { surface } from "../internal/safe-emit.ts";
import { type WaitOptions, waitForCluster } from "../internal/waiting.ts";
import type { Authorship } from "../registry/leased-key-reconciler.ts";
import { Presence, type RemovalResult } from "../registry/presence.ts";
import type { Session } from "../session/session.ts";
import type { Sessions } from "../session/session-source.ts";
import { type Author, checkedMemberId, encodeMember, readMember } from "./member-record.ts";

export interface JoinOptions<T = unknown> {
  /**
   * Its name in the group, without slashes. Whoever joins with it later takes the place over, and the earlier one is
   * `replaced`. Default: one of its own.
   */
  readonly id?: string | undefined;
  /** What the others should know of it; anything that JSON can say. */
  readonly data?: T;
}

/**
 * - `joining`: not in the group yet, or not any more after an outage, and about to be;
 * - `joined`: a member;
 * - `suspended`: a member, but the cluster does not answer; if that lasts, the others will see it go;
 * - `replaced`: another process has joined with the same id. Final;
 * - `failed`: refused for good, for want of a permission for instance. Final;
 * - `left`: final.
 */
export type MembershipState = "joining" | "joined" | "suspended" | "replaced" | "failed" | "left";

export interface MembershipEvents {
  state: [state: MembershipState, previous: MembershipState];
  /** Something failed and will be tried again. */
  warning: [error: unknown];
}

const states = { absent: "joining", present: "joined", suspended: "suspended" } as const;

/**
 * A place in a group, from {@link Group.join}. It is no lock: after an outage of this process the others may have seen it go
 * and shared its work among them before it knows.
 */
export class Membership<T = unknown> extends EventEmitter<MembershipEvents> implements AsyncDisposable {
  readonly group: string;
  readonly id: string;
  readonly key: string;
  readonly #instanceId = randomUUID();
  readonly #presence: Presence<T | undefined>;
  readonly #check: (data: unknown) => unknown;
  #since: string | undefined;
  #reported: MembershipState = "joining";

  /** @internal Use {@link Group.join}. */
  constructor(
    client: Client,
    sessions: Sessions,
    group: string,
    { id, data, check }: JoinOptions<T> & { readonly check: (data: unknown) => unknown },
  ) {
    super();
    this.#check = check;
    this.group = group;
    this.id = id === undefined ? this.#instanceId : checkedMemberId(id);
    this.key = `${group}/${this.id}`;
    this.#presence = new Presence({
      client,
      sessions,
      key: this.key,
      others: [],
      content: data,
      value: (content, epoch, version) => encodeMember(content, this.#authorAt(epoch, version)),
      farewell: (epoch, version) => encodeMember(undefined, { ...this.#authorAt(epoch, version), isLeaving: true }),
      authorOf: (value, epoch, version) => this.#authorOf(value, epoch, version),
      onChange: () => this.#report(),
      onError: (error) => surface(() => this.emit("warning", error)),
    });
  }

  get state(): MembershipState {
    const { end, state } = this.#presence;
    return end === "closed" ? "left" : (end ?? states[state]);
  }

  /** Counts how often it had to join; 1 at first. */
  get epoch(): number {
    return this.#presence.kept.epoch;
  }

  /** The session that it is under now. */
  get session(): Session | undefined {
    return this.#presence.session;
  }

  get data(): T | undefined {
    return this.#presence.kept.content;
  }

  /** Changes what the others know of it. Resolves once that is stored; if it is refused, what they knew stays. */
  async update(data: T, options: WaitOptions = {}): Promise<void> {
    await this.#check(data);
    await this.#waitFor(options, (signal) => this.#presence.kept.say(() => data, signal));
  }

  /**
   * Leaves the group. Resolves once the cluster has confirmed it, or has not done so for 3 s. It never rejects. Leaving twice
   * is fine.
   */
  async leave(options: { readonly signal?: AbortSignal | undefined } = {}): Promise<RemovalResult> {
    return this.#presence.close(options.signal);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.leave();
  }

  /** @internal Resolves once it is a member. */
  async start(options: WaitOptions): Promise<void> {
    try {
      await this.#check(this.data);
      await this.#waitFor(options, (signal) => this.#presence.kept.want(signal));
    } catch (error) {
      await this.leave();
      throw error;
    }
  }

  async #waitFor(options: WaitOptions, work: (signal: AbortSignal) => Promise<void>): Promise<void> {
    const obstacle = (): unknown => this.#presence.trouble ?? new Error("it has not answered yet");
    const subject = `membership ${this.id} of ${this.group}`;
    await waitForCluster(subject, options, obstacle, ({ signal }) => work(signal));
  }

  #authorAt(epoch: number, version: number): Author {
    this.#since ??= new Date().toISOString();
    return { id: this.#instanceId, epoch, version, since: this.#since };
  }

  #authorOf(value: Uint8Array, epoch: number, version: number): Authorship {
    try {
      const { author } = readMember(value);
      if (author?.id !== this.#instanceId) return "foreign";
      return author.epoch === epoch && author.version === version ? "this" : "earlier";
    } catch {
      return "foreign";
    }
  }

  #report(): void {
    const { state } = this;
    const previous = this.#reported;
    if (state === previous) return;
    this.#reported = state;
    surface(() => this.emit("state", state, previous));
  }
}
