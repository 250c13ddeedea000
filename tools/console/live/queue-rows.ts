// Reads the status and the items of a queue as JSON, for the console and for `quorate queue`.

import { isUtf8 } from "node:buffer";
import {
  describeAuthor,
  Queue,
  type QueueEntry,
  type QueueInfo,
  readQueueInfo,
  readQueueState,
} from "../../../recipes/for-tools.ts";
import { bytesCodec, type CallOptions, type Client } from "../../../sdk/index.ts";
import { readAttributions } from "../../diagnostics/attribution.ts";
import type { ItemRow, QueueRow, QueueStatus } from "../shared/queues.ts";

/** The tools do not know a queue's codec. */
export const openQueue = (client: Client, name: string): Queue<Uint8Array> =>
  new Queue(client, name, { codec: bytesCodec });

export const toQueueRow = ({ pause, ...counts }: QueueInfo): QueueRow => ({
  ...counts,
  pause: pause && { by: describeAuthor(pause, pause.by), at: pause.at?.toJSON(), reason: pause.reason },
});

export async function readQueueStatus(client: Client, name: string, options: CallOptions): Promise<QueueStatus> {
  // The revision is read first, so that the counts include all that a write with it can change.
  const { isMarked, revision } = await readQueueState(client, name, 1, options);
  const row = toQueueRow(await readQueueInfo(client, name, options));
  const exists = isMarked || row.pause !== undefined || row.ready + row.delayed + row.claimed + row.deadLetters > 0;
  return { ...row, exists, revision: Number(revision) };
}

/** A waiting item stores no time of its own. Quorate knows when its key was written, until that is compacted. */
export async function toItemRows(
  client: Client,
  entries: readonly QueueEntry<Uint8Array>[],
  signal?: AbortSignal,
): Promise<readonly ItemRow[]> {
  const untimed = entries.filter(({ startedAt, failedAt }) => (startedAt ?? failedAt) === undefined);
  const changes = untimed.map(({ key, revision }) => ({ key, revision: Number(revision) }));
  const written = await readAttributions(client, changes, signal);
  return entries.map((entry) => {
    const { id, state, priority, failures, reason, worker } = entry;
    const bytes = Buffer.from(entry.value ?? []);
    const encoding = isUtf8(bytes) ? "utf-8" : "base64";
    const revision = Number(entry.revision);
    const since = (entry.startedAt ?? entry.failedAt)?.toJSON() ?? written.get(revision)?.time;
    const payload = { value: bytes.toString(encoding), encoding, sizeBytes: bytes.length } as const;
    return { id, state, priority, failures, reason, since, dueAt: entry.dueAt?.toJSON(), worker, ...payload, revision };
  });
}
