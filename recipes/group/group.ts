// Processes that know of one another: who is there, and what each has to say of itself.
import {
  type Client,
  type Codec,
  type SchemaInput,
  type SchemaOutput,
  type StandardSchema,
  validate,
} from "../../sdk/index.ts";
import { checkedName } from "../internal/ownership/contenders.ts";
import type { WaitOptions } from "../internal/waiting.ts";
import { type SessionInit, type Sessions, sessionsOf } from "../session/session-source.ts";
import { GroupMemberList } from "./member-list.ts";
import { type MemberRecord, memberCodec } from "./member-record.ts";
import { type JoinOptions, Membership } from "./membership.ts";

export interface GroupOptions<S extends StandardSchema = StandardSchema> {
  /** What the members' data must fit. Any Standard Schema (zod, valibot, arktype, ...). Default: any JSON. */
  readonly schema?: S;
  /**
   * The session to join under: when it ends, the others see the member go. Default: the one that the recipes of the client
   * share.
   */
  readonly session?: SessionInit | undefined;
}

/**
 * A group by name, such as the workers that share some work. Its members are the keys `<name>/<id>`, each under a lease: who
 * dies is gone for the others within the TTL of its session.
 *
 * Members see one another come and go at slightly different times. What only one may do at a time takes a {@link Mutex} or an
 * {@link Election}.
 *
 * @example
 * const workers = new Group(client, "workers", { schema: z.object({ slots: z.number() }) });
 * await using membership = await workers.join({ data: { slots: 4 } });
 * await using list = await workers.members();
 * list.on("change", ({ joined, left, lost }) => console.log(`+${joined.length} -${left.length + lost.length}`));
 * console.log(list.members.map(({ id, data }) => `${id}: ${data.slots}`));
 */
export class Group<S extends StandardSchema = StandardSchema> {
  readonly name: string;
  readonly #client: Client;
  readonly #sessions: Sessions;
  readonly #schema: S | undefined;

  /** Nothing is sent before the first call. */
  constructor(client: Client, name: string, options: GroupOptions<S> = {}) {
    this.name = checkedName(name);
    this.#client = client;
    this.#schema = options.schema;
    this.#sessions = sessionsOf(client, options.session);
  }

  /**
   * Joins the group. Resolves once the others can see it.
   *
   * @throws {WaitTimeoutError} after `timeout`, with what was in the way; without it, it waits as long as it takes.
   *   `SchemaError` for data that the schema refuses.
   */
  async join(options: JoinOptions<SchemaInput<S>> & WaitOptions = {}): Promise<Membership<SchemaInput<S>>> {
    const { signal, timeout, ...rest } = options;
    const schema = this.#schema;
    const check = (data: unknown): unknown => (schema === undefined ? undefined : validate(schema, data));
    const membership = new Membership<SchemaInput<S>>(this.#client, this.#sessions, this.name, { ...rest, check });
    await membership.start({ signal, timeout });
    return membership;
  }

  /**
   * A live list of the members. Resolves with the first list, be it empty. It takes no membership to see it.
   *
   * @throws {WaitTimeoutError} as {@link join}.
   */
  async members(options: WaitOptions = {}): Promise<GroupMemberList<SchemaOutput<S>>> {
    const codec = memberCodec(this.#schema) as Codec<MemberRecord<SchemaOutput<S>>, never>;
    const list = new GroupMemberList(this.#client, this.name, codec);
    try {
      await list.start(options);
    } catch (error) {
      await list.close();
      throw error;
    }
    return list;
  }
}
