// Group membership: a set of processes that can list each other and publish data about themselves.

import type { CallOptions, Client, Codec, SchemaInput, SchemaOutput, StandardSchema } from "../../../sdk/index.ts";
import { checkOptions } from "../../../sdk/internal/options.ts";
import { validate } from "../../../sdk/internal.ts";
import type { RecipeOptions } from "../../options.ts";
import { checkedName } from "../../ownership/contenders.ts";
import { type Sessions, sessionsOf } from "../../session/session-source.ts";
import { GroupMemberList } from "./member-list.ts";
import { type MemberRecord, memberCodec } from "./member-record.ts";
import { type JoinOptions, Membership } from "./membership.ts";

/**
 * Options of {@link Group}.
 *
 * @experimental
 */
export interface GroupOptions<S extends StandardSchema = StandardSchema> extends RecipeOptions {
  /** Standard Schema (zod, valibot, arktype, ...) that validates member data. Default: any JSON value. */
  readonly schema?: S;
}

/**
 * A group of processes, such as workers that partition some work. Each member is a leased key `<name>/<id>`, so a
 * crashed member disappears within its session TTL.
 *
 * Members observe changes at slightly different times. Use a {@link Mutex} or an {@link Election} for mutual exclusion.
 *
 * @experimental
 * @example
 * const workers = new Group(client, "workers", { schema: z.object({ slots: z.number() }) });
 * await using membership = await workers.join({ data: { slots: 4 } });
 * await using list = await workers.members();
 * list.on("change", ({ joined, left, lost }) => console.log(`+${joined.length} -${left.length + lost.length}`));
 * console.log(list.members.map(({ id, data }) => `${id}: ${data.slots}`));
 */
export class Group<S extends StandardSchema = StandardSchema> {
  /** The name given at creation, from which the keys in the store are derived. */
  readonly name: string;
  readonly #client: Client;
  readonly #sessions: Sessions;
  readonly #schema: S | undefined;

  /** Sends no requests. `name` must not be empty. */
  constructor(client: Client, name: string, options: GroupOptions<S> = {}) {
    checkOptions(options, ["schema", "session"], "Group");
    this.name = checkedName(name);
    this.#client = client;
    this.#schema = options.schema;
    this.#sessions = sessionsOf(client, options.session);
  }

  /**
   * Joins the group. Resolves once the membership is stored.
   *
   * @throws {TimeoutError} `timeout` (default: `"30s"`) elapsed. If the cluster has not confirmed that no membership is
   *   left, `outcome` is `unknown`, and the removal continues in the background.
   * @throws {CodecError} `data` does not match the schema.
   */
  async join(options: JoinOptions<SchemaInput<S>> & CallOptions = {}): Promise<Membership<SchemaInput<S>>> {
    checkOptions(options, ["id", "data", "signal", "timeout"], "join");
    const { signal, timeout, ...rest } = options;
    const schema = this.#schema;
    const check = (data: unknown): unknown => (schema === undefined ? undefined : validate(schema, data));
    const membership = new Membership<SchemaInput<S>>(this.#client, this.#sessions, this.name, { ...rest, check });
    await membership.start({ signal, timeout });
    return membership;
  }

  /**
   * Returns a live list of the members once it has loaded, even if it is empty. The caller does not have to be a
   * member.
   *
   * @throws {TimeoutError} `timeout` (default: `"30s"`) elapsed.
   */
  async members(options: CallOptions = {}): Promise<GroupMemberList<SchemaOutput<S>>> {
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
