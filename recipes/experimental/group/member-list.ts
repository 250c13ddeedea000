// A live list of the members of a group.
import type { CallOptions, Client, Codec, KeyValue, QuorateError, WatchBatch } from "../../../sdk/index.ts";
import { ContextEmitter } from "../../../sdk/internal/async-context.ts";
import { safeEmit } from "../../../sdk/internal/safe-emit.ts";
import { throttle, type Warn, warnFor } from "../../../sdk/internal/warn.ts";
import { RangeMirror } from "../../../sdk/internal.ts";
import { emitInvalid } from "../../internal/callbacks.ts";
import { ListWatch } from "../../internal/list-watch.ts";
import type { MemberRecord } from "./member-record.ts";

/**
 * A member of a {@link Group}.
 *
 * @experimental
 */
export interface GroupMember<T = unknown> {
  /** The member ID, unique within the group. */
  readonly id: string;
  /** The member's published data. */
  readonly data: T;
  /** Join time according to the member's clock; `undefined` if another client library wrote the key. */
  readonly joinedAt: Date | undefined;
  /** Distinguishes this member from earlier ones with the same ID. Changes whenever the member rejoins. */
  readonly incarnation: string;
  /** Revision at which the member joined. The oldest member has the lowest. */
  readonly joinRevision: bigint;
}

/**
 * A live list of a group's members, returned by {@link Group.members}. While the cluster is unreachable the list keeps
 * its last state, and {@link staleForMs} reports its age.
 *
 * @experimental
 */
export class GroupMemberList<T = unknown>
  extends ContextEmitter<{
    /** Emitted after each change has been applied. */
    change: [
      change: {
        /** The store revision that this reflects. */
        readonly revision: bigint;
        /** All members after the change, sorted by ID. */
        readonly members: readonly GroupMember<T>[];
        readonly joined: readonly GroupMember<T>[];
        /** Members that left gracefully. */
        readonly left: readonly GroupMember<T>[];
        /** Members whose key disappeared without a graceful leave. They crashed, or are partitioned and may rejoin. */
        readonly lost: readonly GroupMember<T>[];
        /** Members whose data changed, or that left and rejoined within this change. */
        readonly updated: readonly GroupMember<T>[];
      },
    ];
    /** A key holds malformed JSON or data that fails the schema. The member's last valid version is kept. */
    invalid: [key: string, error: Error];
    /** The list or its client was closed. Emitted once. */
    close: [];
    /** The watch failed and is being retried. */
    warning: [error: QuorateError];
  }>
  implements AsyncDisposable
{
  /** The group name. */
  readonly group: string;
  readonly #range: ListWatch<MemberRecord<T>>;
  readonly #warnOfInvalid: Warn;
  #sorted: readonly GroupMember<T>[] = [];
  #isClosed = false;
  readonly #members = new RangeMirror((kv: KeyValue<MemberRecord<T>>) => {
    const id = this.#idOf(kv.key);
    return id === undefined || kv.value.author?.isLeaving ? undefined : toMember(id, kv);
  });
  #revision = 0n;

  /** @internal Use {@link Group.members}. */
  constructor(client: Client, group: string, codec: Codec<MemberRecord<T>, never>) {
    super();
    this.group = group;
    const warn = warnFor(client, "QuorateRegistryWarning", this);
    this.#warnOfInvalid = throttle(client.clock, warn);
    this.#range = new ListWatch(client, {
      range: { prefix: `${group}/` },
      codec,
      onBatch: (batch) => this.#apply(batch),
      action: `update the members of group ${group}`,
      effect: "the last list stays in use",
      warn,
      onEnd: () => void this.close(),
    });
  }

  /** The members, sorted by ID. */
  get members(): readonly GroupMember<T>[] {
    return this.#sorted;
  }

  /** Returns the member with this ID, if any. */
  get(id: string): GroupMember<T> | undefined {
    return this.#members.entries.get(`${this.group}/${id}`);
  }

  /** The store revision that the list reflects. */
  get revision(): bigint {
    return this.#revision;
  }

  /** Milliseconds since the list was last known to be up to date; 0 while it is. */
  staleForMs(): number {
    return this.#range.staleForMs();
  }

  /** Stops watching. The list keeps its last state. Idempotent. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    await this.#range.close();
    safeEmit(() => this.emit("close"));
  }

  /** Calls `close()` at the end of an `await using` block. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** @internal Waits for the initial list. */
  async start(options: CallOptions): Promise<void> {
    await this.#range.untilFirst(`the members of group ${this.group}`, options);
  }

  /** Returns `undefined` for the prefix itself and for the keys of nested groups. */
  #idOf(key: string): string | undefined {
    const id = key.slice(this.group.length + 1);
    return id === "" || id.includes("/") ? undefined : id;
  }

  #apply(batch: WatchBatch<MemberRecord<T>>): void {
    const tombstones = this.#members.apply(batch).filter(({ after, event }) => event?.type === "put" && !after);
    this.#revision = batch.revision;
    this.#show(new Set(tombstones.map(({ key }) => this.#idOf(key))));
    for (const event of batch.events) {
      if (event.type !== "invalid" || this.#idOf(event.key) === undefined) continue;
      emitInvalid(this, this.#warnOfInvalid, event.key, event.error);
    }
  }

  #show(leftIds: ReadonlySet<string | undefined>): void {
    const before = new Map(this.#sorted.map((member) => [member.id, member]));
    const members = [...this.#members.entries.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
    const gone = this.#sorted.filter(({ id }) => this.get(id) === undefined);
    const touched = members.filter((member) => before.get(member.id) !== member);
    this.#sorted = members;
    if (gone.length + touched.length === 0) return;
    const change = {
      revision: this.#revision,
      members,
      joined: touched.filter(({ id }) => !before.has(id)),
      left: gone.filter(({ id }) => leftIds.has(id)),
      lost: gone.filter(({ id }) => !leftIds.has(id)),
      updated: touched.filter(({ id }) => before.has(id)),
    };
    safeEmit(() => this.emit("change", change));
  }
}

function toMember<T>(id: string, { value, createRevision }: KeyValue<MemberRecord<T>>): GroupMember<T> {
  const { data, author } = value;
  return {
    id,
    data,
    joinedAt: author === undefined ? undefined : new Date(author.since),
    incarnation: author === undefined ? String(createRevision) : `${author.id}/${author.epoch}`,
    joinRevision: createRevision,
  };
}
