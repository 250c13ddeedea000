// Reads a range of any size in key order. Compactions and interruptions do not end it: what is left is then read at a
// newer revision, and each key says at which one it was read.
import { bytes, type Client, ClientError } from "../../../sdk/index.ts";
import { type Persistence, persist } from "./retry.ts";

export interface ScannedKey {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

export interface ByteRange {
  readonly from: Uint8Array;
  /** The first key that does not belong to it; undefined for no end. */
  readonly to: Uint8Array | undefined;
}

/** Calls `onRevision` with the first key of each stretch and the revision at which it is read. */
export async function* longScan(
  client: Client,
  { from, to }: ByteRange,
  options: Persistence,
  onRevision: (from: Uint8Array, revision: bigint) => void = () => undefined,
): AsyncGenerator<ScannedKey, void, undefined> {
  const { signal } = options;
  let start = from;
  for (;;) {
    const rest = { from: start, ...(to === undefined ? {} : { to }) };
    const { revision } = await persist(() => client.kv.list(rest, { codec: bytes, limit: 1, signal }), options);
    onRevision(start, revision);
    const scan = client.kv.scan(rest, { codec: bytes, revision, signal });
    for (;;) {
      let next: Awaited<ReturnType<typeof scan.next>>;
      try {
        next = await scan.next();
      } catch (error) {
        const mayGoOn = error instanceof ClientError && (error.code === "COMPACTED" || error.retryable);
        if (!mayGoOn || signal.aborted) throw error;
        break;
      }
      if (next.done) return;
      const { keyBytes, value } = next.value;
      yield { key: keyBytes, value };
      start = Buffer.concat([keyBytes, Buffer.alloc(1)]);
    }
  }
}
