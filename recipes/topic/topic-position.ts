// The position of a topic's reader, and the messages that follow it. A reader counts the messages that it has passed. Those
// that were published but are neither passed nor retained have expired.

import { bytesCodec, type Client, compare, type KeyInfo, op, QuorateError } from "../../sdk/index.ts";
import { suggestCommand } from "../internal/suggest-command.ts";
import { readTxn, retry, type WaitDeadline } from "../internal/waiting.ts";
import { isChildKey, lenientText } from "../ownership/contenders.ts";

export const messageKeyPrefix = (topic: string): string => `${topic}/messages/n-`;
export const publishedKey = (topic: string): string => `${topic}/published/count`;
const positionKey = (topic: string, reader: string): string => `${topic}/readers/${reader}`;
const countKey = (topic: string, reader: string): string => `${topic}/counts/${reader}`;

/** Keys per list request. The server sorts all retained messages for each one, so a backlog needs large pages. */
const maxListedKeys = 20_000;

/** How far a reader has come. */
export interface Cursor {
  /** Position of the last message. */
  readonly position: bigint;
  /** Number of messages that were delivered, reported as missed, or published before the reader started. */
  readonly count: number;
}

/** Tells a message from a key of a topic whose name is nested under this one. */
export const isMessage = (topic: string, { key }: Pick<KeyInfo, "key">): boolean =>
  isChildKey(messageKeyPrefix(topic), key);

interface Positions {
  /** `undefined` if the reader has no name or has stored nothing. */
  readonly stored: (Cursor & { readonly modRevision: bigint }) | undefined;
  /** Before the oldest retained message. */
  readonly oldest: Cursor;
  /** After the newest message. */
  readonly now: Cursor;
}

/** @throws {QuorateError} `FUTURE_REVISION` if the stored position is one of another history. */
export async function readPositions(
  client: Client,
  topic: string,
  reader: string | undefined,
  deadline: WaitDeadline,
): Promise<Positions> {
  const { responses, revision } = await readTxn(client, deadline, [
    op.get(positionKey(topic, reader ?? ""), { codec: lenientText }),
    op.get(countKey(topic, reader ?? ""), { codec: lenientText }),
    op.get(publishedKey(topic), { codec: bytesCodec }),
    op.count({ prefix: messageKeyPrefix(topic) }),
  ]);
  const [saved, savedCount, published, retained] = responses;
  const total = Number(published?.version ?? 0);
  const oldest = { position: 0n, count: Math.max(0, total - retained) };
  const now = { position: revision, count: total };
  if (reader === undefined || saved === undefined || !/^\d+$/.test(saved.value)) {
    return { stored: undefined, oldest, now };
  }
  const [, position, countText] = /^(\d+) (\d+)$/.exec(savedCount?.value ?? "") ?? [];
  // If the position was edited, its count is unknown. The total cannot report a false loss, and the backlog corrects it.
  const count = position === saved.value ? Number(countText) : total;
  const cursor = { position: BigInt(saved.value), count };
  if (isOfAnotherHistory(cursor, saved, published)) {
    const remedy = suggestCommand(client, "del", positionKey(topic, reader));
    throw new QuorateError(
      "FUTURE_REVISION",
      `failed to read topic ${topic}: position ${cursor.position} of reader ${reader} was copied from another cluster, ` +
        `so the reader could skip messages. To start it again where its option \`from\` says, run: ${remedy}`,
    );
  }
  return { stored: { ...cursor, modRevision: saved.modRevision }, oldest, now };
}

/** Returns whether no reader of this cluster can have stored `cursor` in the key `saved`. */
function isOfAnotherHistory({ position, count }: Cursor, saved: KeyInfo, published: KeyInfo | undefined): boolean {
  // A position is stored after its revision.
  if (position >= saved.modRevision) return true;
  // It has passed more messages than were counted. If the counter was deleted since the reader stored this, it is the newer key.
  return published !== undefined && count > published.version && published.createRevision <= saved.modRevision;
}

/** A reader that ran while the counter was deleted has a count that is too high. It stores none, so that it is estimated. */
export function storeCursor(client: Client, topic: string, reader: string, { position, count }: Cursor) {
  const storeCount = client
    .txn()
    .if(compare(publishedKey(topic)).version("<", BigInt(count)))
    .then(op.delete(countKey(topic, reader)))
    .else(op.put(countKey(topic, reader), `${position} ${count}`));
  return client.txn().then(op.put(positionKey(topic, reader), String(position)), storeCount.asOp());
}

interface Backlog {
  readonly revision: bigint;
  /** The first page of the keys after the cursor, oldest first. */
  readonly keys: readonly KeyInfo[];
  readonly isLastPage: boolean;
  /** How many messages after the cursor have expired. A negative number corrects the cursor's count. */
  readonly missed: number;
}

export async function readBacklog(
  client: Client,
  topic: string,
  { position, count }: Cursor,
  deadline: WaitDeadline,
): Promise<Backlog> {
  const range = { prefix: messageKeyPrefix(topic) };
  const filter = { createRevision: { min: position + 1n }, sort: { by: "createRevision" } } as const;
  const { responses, revision } = await readTxn(client, deadline, [
    op.keys(range, { ...filter, limit: maxListedKeys }),
    op.get(publishedKey(topic), { codec: bytesCodec }),
    op.count(range),
  ]);
  if (revision < position) {
    throw new QuorateError(
      "FUTURE_REVISION",
      `failed to read topic ${topic}: position ${position} is ahead of store revision ${revision}, ` +
        "so the store was restored or copied. Delete the saved position, if any, and start a new reader",
    );
  }
  const [keys, published, retained] = responses;
  const isLastPage = keys.length < maxListedKeys;
  // Before the last page, `retained` may include messages that were already read, so further losses can follow.
  const ahead = isLastPage ? keys.filter((info) => isMessage(topic, info)).length : retained;
  const missed = Number(published?.version ?? 0) - count - ahead;
  // A negative result corrects an estimated count, or follows a deletion of the counter.
  return { revision, keys, isLastPage, missed: isLastPage ? missed : Math.max(0, missed) };
}

/**
 * Moves a named reader past the message at `position`, or else past the messages that have expired. It never passes any
 * other message, so it is safe to repeat.
 *
 * @returns How many messages were skipped.
 * @throws {QuorateError} `NOT_FOUND` if the reader has no position. `FAILED_PRECONDITION` if the message is not its next.
 *   `CONFLICT` if the reader has moved meanwhile.
 */
export async function skipMessages(
  client: Client,
  {
    topic,
    reader,
    position,
  }: { readonly topic: string; readonly reader: string; readonly position?: bigint | undefined },
  deadline: WaitDeadline,
): Promise<number> {
  const failed = `failed to move reader ${reader} of topic ${topic}`;
  const { stored } = await readPositions(client, topic, reader, deadline);
  if (stored === undefined) {
    throw new QuorateError("NOT_FOUND", `${failed}: it has no stored position; check the names and the namespace`);
  }
  if (position !== undefined && position <= stored.position) return 0;
  const { keys, missed } = await readBacklog(client, topic, stored, deadline);
  const next = keys.find((info) => isMessage(topic, info))?.createRevision;
  if (position !== undefined && position !== next) {
    const cause =
      next !== undefined && next < position
        ? `its next message is ${next}, not ${position}; let it read the earlier messages first`
        : `no retained message has the position ${position}; to skip expired messages, name no message`;
    throw new QuorateError("FAILED_PRECONDITION", `${failed}: ${cause}`);
  }
  const skipped = position === undefined ? missed : 1;
  if (skipped <= 0) return 0;
  const cursor = { position: position ?? stored.position, count: stored.count + skipped };
  const move = storeCursor(client, topic, reader, cursor)
    .if(compare(positionKey(topic, reader)).modRevision("==", stored.modRevision))
    .else(op.get(countKey(topic, reader), { codec: lenientText }));
  const result = await retry(deadline, (signal) => move.commit({ signal }));
  if (result.succeeded || result.responses[0]?.value === `${cursor.position} ${cursor.count}`) return skipped;
  throw new QuorateError("CONFLICT", `${failed}: it has moved meanwhile; check whether it is still stopped`);
}
