// Stored format of a group member, one leased key each:
//   key    <group>/<id>
//   value  {"data":...,"member":{"id":"...","epoch":1,"version":1,"since":"2030-01-31T12:00:00.000Z"}}
// A value without `member` was written by another client library; the whole JSON value is then the member's data.
import { type Codec, InvalidArgumentError, type StandardSchema } from "../../../sdk/index.ts";
import { validate } from "../../../sdk/internal.ts";

/** Identifies the process that wrote a record. */
export interface Author {
  /** Random ID, generated per membership. */
  readonly id: string;
  /** Incremented each time the key is recreated. */
  readonly epoch: number;
  /** Incremented with each write. */
  readonly version: number;
  /** Join time according to the member's clock, in ISO 8601. */
  readonly since: string;
  /** Written just before the key is deleted, to distinguish a graceful leave from a lease expiry. */
  readonly isLeaving?: true;
}

export interface MemberRecord<T> {
  readonly data: T;
  readonly author: Author | undefined;
}

export const encodeMember = (data: unknown, author: Author): string => JSON.stringify({ data, member: author });

const decoder = new TextDecoder("utf-8", { fatal: true });

/** Parses a stored member. Throws if the value is not JSON. */
export function readMember(stored: Uint8Array): MemberRecord<unknown> {
  const parsed: unknown = JSON.parse(decoder.decode(stored));
  if (typeof parsed === "object" && parsed !== null && "member" in parsed && isAuthor(parsed.member)) {
    return { data: "data" in parsed ? parsed.data : undefined, author: parsed.member };
  }
  return { data: parsed, author: undefined };
}

const isAuthor = (value: unknown): value is Author =>
  typeof value === "object" &&
  value !== null &&
  "id" in value &&
  typeof value.id === "string" &&
  "epoch" in value &&
  typeof value.epoch === "number" &&
  "since" in value &&
  typeof value.since === "string";

/** Returns a decode-only codec that validates member data against `schema`, if given. */
export function memberCodec(schema: StandardSchema | undefined): Codec<MemberRecord<unknown>, never> {
  return {
    name: "member",
    encode: () => {
      throw new TypeError("the member codec is decode-only");
    },
    decode: async (stored) => {
      const record = readMember(stored);
      // A leaving member's record carries no data to validate.
      const isValidated = schema !== undefined && record.author?.isLeaving !== true;
      return isValidated ? { ...record, data: await validate(schema, record.data) } : record;
    },
  };
}

export function checkedMemberId(id: string): string {
  if (id !== "" && !id.includes("/")) return id;
  throw new InvalidArgumentError(`invalid id: expected a non-empty string without slashes, got ${JSON.stringify(id)}`);
}
