// Who is in a group, kept up to date.
import { EventEmitter } from "node:events";
import type { Client, ClientError, Codec, KeyValue, WatchBatch } from "../../sdk/index.ts";
import { FollowedRange } from "../internal/list-watch.ts";
import { LiveValue } from "../internal/live-value.ts";
import { surface } from "../internal/safe-emit.ts";
import type { WaitOptions } from "../internal/waiting.ts";
import type { MemberRecord } from "./member-record.ts";

export interface GroupMember<T = unknown> {
  readonly id: string;
  readonly data: T;
  /** When it joined, by the clock of its machine. `undefined` for programs in other languages. */
  readonly since: Date | undefined;
  /** Tells it from an earlier member of the same id: it changes whenever it had to join anew. */
  readonly incarnation: string;
  /** Revision at which it joined: the member that has been there the longest has the lowest. */
  readonly joinRevision: bigint;
}

export interface MembersChange<T = unknown> {
  readonly revision: bigint;
  readonly members: readonly GroupMember<T>[];
  readonly joined: readonly GroupMember<T>[];
  /** They said farewell. */
  readonly left: readonly GroupMember<T>[];
  /** They went without a word: they died, or are cut off and may come back. */
  readonly lost: readonly GroupMember<T>[];
  /** Their data changed, or they were made anew between two looks. */
  readonly updated: readonly GroupMember<T>[];
}

export interface GroupEvents<T> {
  change: [change: MembersChange<T>];
  /** Something that is no member, or whose data do not fit, was stored. The last good version stays. */
  invalid: [key: string, error: Error];
  /** Following the group failed; it is begun anew. */
  warning: [error: ClientError];
}

/**
 * A live list of a group's members, from {@link Group.members}. It shows what the cluster knows: while that cannot be reached
 * the list stays as it was, and {@link staleForMs} says for how long.
 */
export class GroupMemberList<T = unknown> extends EventEmitter<GroupEvents<T>> implements AsyncDisposable {
  readonly group: string;
  readonly #range: FollowedRange<MemberRecord<T>>;
  readonly #live = new LiveValue<readonly GroupMember<T>[]>([]);
  #members: ReadonlyMap<string, GroupMember<T>> = new Map();
  #revision = 0n;

  /** @internal Use {@link Group.members}. */
  constructor(client: Client, group: string, codec: Codec<MemberRecord<T>, never>) {
    super();
    this.group = group;
    this.#range = new FollowedRange(client, {
      prefix: `${group}/`,
      codec,
      onBatch: (batch) => this.#apply(batch),
      onError: (error) => surface(() => this.emit("warning", error)),
      onEnd: () => void this.close(),
    });
  }

  /** In the order of their ids. */
  get members(): readonly GroupMember<T>[] {
    return this.#live.current;
  }

  get(id: string): GroupMember<T> | undefined {
    return this.#members.get(id);
  }

  /** Revision of the store that the list shows. */
  get revision(): bigint {
    return this.#revision;
  }

  /** Milliseconds since the list was last known to be true; 0 while it is. */
  staleForMs(): number {
    return this.#range.staleForMs();
  }

  /** The members now and after every change. A slow reader gets the newest list, not every one. Ends with the list. */
  changes(): AsyncIterableIterator<readonly GroupMember<T>[]> {
    return this.#live.changes();
  }

  /** Stops following. The list stays as it is. Closing twice is fine. */
  async close(): Promise<void> {
    this.#live.end("the list of members");
    await this.#range.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }

  /** @internal Waits for the cluster's first word. */
  async start(options: WaitOptions): Promise<void> {
    await this.#range.untilFirst(`members of ${this.group}`, options);
  }

  #apply(batch: WatchBatch<MemberRecord<T>>): void {
    const before = this.#members;
    const members = new Map(before);
    const farewells = new Set<string>();
    const idOf = (key: string): string => key.slice(this.group.length + 1);
    if (batch.isFullState) {
      const kept = new Set(batch.events.map(({ key }) => idOf(key)));
      for (const id of before.keys()) if (!kept.has(id)) members.delete(id);
    }
    const refused: (readonly [string, Error])[] = [];
    for (const event of batch.events) {
      const id = idOf(event.key);
      // The group's own key, and what lies further down, are no members.
      if (id === "" || id.includes("/")) continue;
      if (event.type === "invalid") refused.push([event.key, event.error]);
      else if (event.type === "put" && event.kv.value.author?.isLeaving !== true)
        members.set(id, toMember(id, event.kv));
      else {
        members.delete(id);
        if (event.type === "put") farewells.add(id);
      }
    }
    this.#revision = batch.revision;
    this.#show(before, members, farewells);
    for (const [key, error] of refused) surface(() => this.emit("invalid", key, error));
  }

  #show(
    before: ReadonlyMap<string, GroupMember<T>>,
    after: ReadonlyMap<string, GroupMember<T>>,
    farewells: ReadonlySet<string>,
  ): void {
    const gone = [...before.values()].filter(({ id }) => !after.has(id));
    const touched = [...after.values()].filter((member) => before.get(member.id) !== member);
    this.#members = after;
    const members = [...after.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
    const isNews = gone.length + touched.length > 0;
    this.#live.show(members, isNews);
    if (!isNews) return;
    const change: MembersChange<T> = {
      revision: this.#revision,
      members,
      joined: touched.filter(({ id }) => !before.has(id)),
      left: gone.filter(({ id }) => farewells.has(id)),
      lost: gone.filter(({ id }) => !farewells.has(id)),
      updated: touched.filter(({ id }) => before.has(id)),
    };
    surface(() => this.emit("change", change));
  }
}

function toMember<T>(id: string, { value, createRevision }: KeyValue<MemberRecord<T>>): GroupMember<T> {
  const { data, author } = value;
  return {
    id,
    data,
    since: author === undefined ? undefined : new Date(author.since),
    incarnation: author === undefined ? String(createRevision) : `${author.id}/${author.epoch}`,
    joinRevision: createRevision,
  };
}
