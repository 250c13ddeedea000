import { type Client, op } from "../../sdk/index.ts";

const keysPerTxn = 125;

/** Writes `count` empty keys, named `prefix` followed by a number. */
export async function fill(client: Client, prefix: string, count: number): Promise<void> {
  for (let first = 0; first < count; first += keysPerTxn) {
    const puts = Array.from({ length: Math.min(keysPerTxn, count - first) }, (_, index) =>
      op.put(prefix + (first + index), ""),
    );
    await client
      .txn()
      .then(...puts)
      .commit();
  }
}
