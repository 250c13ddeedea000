// Writes changes to the mirror's destination in source order, batched into transactions and retried until they succeed.
// A source revision is not split across transactions unless it is too large, so the destination only passes through
// states that the source had.

import { type Client, methods, type wire } from "../../../sdk/index.ts";
import { byteStringFrom } from "../../lib/byte-string.ts";
import { type RetryOptions, retry } from "./retry.ts";

/** A put, or a delete if `value` is undefined. */
export interface Change {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
}

/** Maximum batch size, well below the default request size limit. */
const joinedBytesMax = 512 * 1024;
const none = new Uint8Array(0);

export class MirrorWriter {
  readonly #client: Client;
  readonly #operationsMax: number;
  readonly #options: RetryOptions;
  readonly #waiting = new Map<string, Change>();
  #waitingBytes = 0;
  /** Number of changes committed at the destination. */
  #written = 0;

  constructor(client: Client, operationsMax: number, options: RetryOptions) {
    this.#client = client;
    this.#operationsMax = operationsMax;
    this.#options = options;
  }

  get written(): number {
    return this.#written;
  }

  /** Adds the changes of one revision. They may be buffered until {@link flush}. */
  async add(changes: readonly Change[]): Promise<void> {
    const sizeBytes = changes.reduce((sum, { key, value = none }) => sum + key.length + value.length, 0);
    const isFull =
      this.#waiting.size + changes.length > this.#operationsMax || this.#waitingBytes + sizeBytes > joinedBytesMax;
    // A transaction cannot write the same key twice.
    if (isFull || changes.some(({ key }) => this.#waiting.has(byteStringFrom(key)))) await this.flush();
    for (const change of changes) {
      const changeBytes = change.key.length + (change.value?.length ?? 0);
      const isOver = this.#waiting.size >= this.#operationsMax || this.#waitingBytes + changeBytes > joinedBytesMax;
      if (isOver) await this.flush();
      this.#waiting.set(byteStringFrom(change.key), change);
      this.#waitingBytes += changeBytes;
    }
  }

  /** Commits all buffered changes. */
  async flush(): Promise<void> {
    if (this.#waiting.size === 0) return;
    const request: wire.TxnRequest = {
      compare: [],
      success: [...this.#waiting.values()].map(toOperation),
      failure: [],
    };
    const { signal } = this.#options;
    await retry(() => this.#client.raw.call(methods.kv.txn, request, { signal }), this.#options);
    this.#written += this.#waiting.size;
    this.#waiting.clear();
    this.#waitingBytes = 0;
  }
}

function toOperation({ key, value }: Change): wire.RequestOp {
  if (value === undefined) {
    return { request: { $case: "requestDeleteRange", value: { key, rangeEnd: none, prevKv: false } } };
  }
  const put = { key, value, lease: 0n, prevKv: false, ignoreValue: false, ignoreLease: false };
  return { request: { $case: "requestPut", value: put } };
}
