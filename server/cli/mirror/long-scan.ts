// Scans a range of any size in key order. After a compaction or a transient error, the scan resumes at a newer
// revision.
import { bytes, type Client, ClientError } from "../../../sdk/index.ts";
import { type RetryOptions, retry } from "./retry.ts";

export interface ScannedKey {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

export interface ByteRange {
  readonly from: Uint8Array;
  /** Exclusive upper bound; undefined for no bound. */
  readonly to: Uint8Array | undefined;
}

/** Calls `onRevision` with the start key and the read revision each time the scan starts or resumes. */
export async function* longScan(
  client: Client,
  { from, to }: ByteRange,
  options: RetryOptions,
  onRevision: (from: Uint8Array, revision: bigint) => void = () => undefined,
): AsyncGenerator<ScannedKey, void, undefined> {
  const { signal } = options;
  let start = from;
  for (;;) {
    const rest = { from: start, ...(to === undefined ? {} : { to }) };
    const { revision } = await retry(() => client.kv.list(rest, { codec: bytes, limit: 1, signal }), options);
    onRevision(start, revision);
    const scan = client.kv.scan(rest, { codec: bytes, revision, signal });
    for (;;) {
      let next: Awaited<ReturnType<typeof scan.next>>;
      try {
        next = await scan.next();
      } catch (error) {
        const canResume = error instanceof ClientError && (error.code === "COMPACTED" || error.retryable);
        if (!canResume || signal.aborted) throw error;
        break;
      }
      if (next.done) return;
      const { keyBytes, value } = next.value;
      yield { key: keyBytes, value };
      start = Buffer.concat([keyBytes, Buffer.alloc(1)]);
    }
  }
}
