// This process's membership in a group. Like a registration, it is restored automatically after an outage.

import { type CallOptions, type Client, ClosedError } from "../../../sdk/index.ts";
import { ContextEmitter } from "../../../sdk/internal/async-context.ts";
import { randomUuid } from "../../../sdk/internal/random.ts";
import { safeEmit } from "../../../sdk/internal/safe-emit.ts";
import { warnFor } from "../../../sdk/internal/warn.ts";
import { withOutcome } from "../../errors.ts";
import type { Authorship } from "../../internal/leased-key/leased-key-reconciler.ts";
import { Presence } from "../../internal/leased-key/presence.ts";
import { waitForCluster } from "../../internal/waiting.ts";
import type { Session } from "../../session/session.ts";
import type { Sessions } from "../../session/session-source.ts";
import { type Author, checkedMemberId, encodeMember, readMember } from "./member-record.ts";

/**
 * Options of {@link Group.join}.
 *
 * @experimental
 */
export interface JoinOptions<T = unknown> {
  /**
   * Member ID, without slashes. If another process later joins with the same ID, this membership becomes `replaced`.
   * Default: a random UUID.
   */
  readonly id?: string | undefined;
  /** Data to publish to the other members. Must be JSON-serializable. */
  readonly data?: T;
}

const states = { absent: "joining", present: "joined", suspended: "suspended" } as const;

/**
 * A membership in a group, returned by {@link Group.join}. It is not a lock: during a partition, the other members may
 * see this one expire and redistribute its work before this process notices.
 *
 * @experimental
 */
export class Membership<T = unknown>
  extends ContextEmitter<{
    /** Emitted on every state transition. */
    state: [state: Membership["state"], previous: Membership["state"]];
    /** The membership has ended: with the reason if it was replaced or has failed, and with `undefined` after `close()`. Emitted once. */
    close: [error: unknown];
    /** An operation keeps failing and is being retried, or an update was rejected. */
    warning: [error: unknown];
  }>
  implements AsyncDisposable
{
  /** The group name. */
  readonly group: string;
  /** The member ID, unique within the group. */
  readonly id: string;
  /** The key in the store. */
  readonly key: string;
  readonly #client: Client;
  readonly #instanceId: string;
  readonly #presence: Presence<T | undefined>;
  readonly #check: (data: unknown) => unknown;
  #since: string | undefined;
  #hasEnded = false;
  #reported: Membership["state"] = "joining";

  /** @internal Use {@link Group.join}. */
  constructor(
    client: Client,
    sessions: Sessions,
    group: string,
    { id, data, check }: JoinOptions<T> & { readonly check: (data: unknown) => unknown },
  ) {
    super();
    this.#client = client;
    this.#instanceId = randomUuid(client.random);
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
      tombstone: (epoch, version) => encodeMember(undefined, { ...this.#authorAt(epoch, version), isLeaving: true }),
      authorOf: (value, epoch, version) => this.#authorOf(value, epoch, version),
      onChange: (error) => this.#report(error),
      subject: `membership ${this.id} in group ${group}`,
      warn: warnFor(client, "QuorateRegistryWarning", this),
    });
  }

  /**
   * The current state.
   * - `joining`: not yet a member, or rejoining after an outage or a denied write.
   * - `joined`: a member.
   * - `suspended`: a member, but keepalives are failing. The membership expires if this continues.
   * - `replaced`: another process joined with the same ID. Final.
   * - `failed`: its fixed session was lost, or the store was replaced and the client rejects it. Final.
   * - `closed`: {@link Membership.close} was called. Final.
   */
  get state(): "joining" | "joined" | "suspended" | "replaced" | "failed" | "closed" {
    const { end, state } = this.#presence;
    return end ?? states[state];
  }

  /** @internal Starts at 1 and is incremented each time the member rejoins. */
  get epoch(): number {
    return this.#presence.reconciler.epoch;
  }

  /** The session that the key is attached to; `undefined` before the first write. */
  get session(): Session | undefined {
    return this.#presence.session;
  }

  /** The member's published data. */
  get data(): T | undefined {
    return this.#presence.reconciler.content;
  }

  /**
   * Replaces the member's data and resolves once it is stored. If the server rejects it, the previous data is kept.
   *
   * @throws {CodecError} `data` does not match the group's schema.
   * @throws {TimeoutError} `timeout` elapsed. The update is still applied later.
   */
  async update(data: T, options: CallOptions = {}): Promise<void> {
    await this.#check(data);
    await this.#waitFor(options, (signal) => this.#presence.reconciler.setValue(() => data, signal)).catch(
      withOutcome("unknown"),
    );
  }

  /**
   * Leaves the group, and resolves once the cluster confirms the removal. Idempotent.
   *
   * @throws {TimeoutError} The removal was not confirmed within `timeout` (default: 3 s). It is retried in the
   *   background, and the key expires with its session at the latest.
   */
  async close(options: CallOptions = {}): Promise<void> {
    await this.#presence.close(options);
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** @internal Resolves once the membership is stored. */
  async start(options: CallOptions): Promise<void> {
    try {
      await this.#check(this.data);
      await this.#waitFor(options, (signal) => this.#presence.reconciler.publish(signal));
    } catch (error) {
      // An unconfirmed removal is retried in the background, and must not replace the reason for the failure.
      await this.close().catch(() => withOutcome("unknown")(error));
      throw error;
    }
  }

  async #waitFor(options: CallOptions, work: (signal: AbortSignal) => Promise<void>): Promise<void> {
    const getLastError = (): unknown => this.#presence.lastError ?? new Error("no response from the cluster");
    const subject = `membership ${this.id} in group ${this.group}`;
    await waitForCluster(this.#client, subject, options, ({ signal }) => work(signal), getLastError);
  }

  #authorAt(epoch: number, version: number): Author {
    this.#since ??= new Date(this.#client.clock.wallMs()).toISOString();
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

  #report(error: unknown): void {
    const { state } = this;
    const previous = this.#reported;
    if (state === previous) return;
    this.#reported = state;
    safeEmit(() => this.emit("state", state, previous));
    if (this.#presence.end === undefined || this.#hasEnded) return;
    this.#hasEnded = true;
    const replaced = `membership ${this.id} in group ${this.group} has ended: another process joined with the same ID`;
    safeEmit(() => this.emit("close", state === "replaced" ? new ClosedError(replaced) : error));
  }
}
