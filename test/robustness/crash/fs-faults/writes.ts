// Records acknowledged writes and checks that a member still has them.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { allKeys, openWire, type Wire } from "../../../support/wire.ts";

/** Releases WAL segments as early as possible, so that replay cannot hide a store that lost writes. */
export const shortWalRetention = ["--snapshot-catchup-entries=1"];

export async function withWire<T>(endpoint: string, work: (wire: Wire) => Promise<T>): Promise<T> {
  const wire = openWire(endpoint);
  try {
    return await work(wire);
  } finally {
    wire.close();
  }
}

export class AcknowledgedWrites {
  readonly #values: Map<string, Buffer>;

  constructor(earlier?: AcknowledgedWrites) {
    this.#values = new Map(earlier === undefined ? [] : earlier.#values);
  }

  /** Adds keys and about `walMebibytes` of WAL while the store stays small, then flushes the store. */
  write(endpoint: string, walMebibytes: number): Promise<void> {
    return withWire(endpoint, async ({ kv }) => {
      const padding = Buffer.from("padding");
      let revision = 0n;
      for (let i = 0; i < walMebibytes; i++) {
        // The branch that is not taken reaches only the WAL.
        await kv.txn({
          success: [{ request: { $case: "requestPut", value: { key: padding } } }],
          failure: [{ request: { $case: "requestPut", value: { key: padding, value: Buffer.alloc(2 ** 20) } } }],
        });
        const [key, value] = [`key/${this.#values.size}`, randomBytes(i % 3 === 0 ? 20_000 : 100)];
        revision = (await kv.put({ key: Buffer.from(key), value })).header!.revision;
        this.#values.set(key, value);
      }
      await kv.compact({ revision, physical: true });
    });
  }

  /** Reads the member's own store, which is up to date once the member is ready. */
  async verify(endpoint: string): Promise<void> {
    const { kvs } = await withWire(endpoint, ({ kv }) => kv.range({ ...allKeys, serializable: true }));
    const found = new Map(kvs.map(({ key, value }) => [Buffer.from(key).toString(), value]));
    const lost = [...this.#values].filter(([key, value]) => !value.equals(found.get(key) ?? Buffer.alloc(0)));
    assert.deepEqual(
      lost.map(([key]) => key),
      [],
      "acknowledged writes were lost",
    );
  }
}
