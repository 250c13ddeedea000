// Limits what clients keep open on the proxy: watches, and the upstream streams that their calls occupy.

import { ServerError, Status } from "nice-grpc-common";
import { MemoryBudget } from "../../../lib/memory-budget.ts";
import type { CallContext, ConnectionInfo } from "../../../server/transport/call-context.ts";

const kibibyte = 1024;
const mebibyte = 1024 * kibibyte;
/** The approximate memory of an upstream stream. */
export const streamBytes = 32 * kibibyte;
/** This is 8,192 upstream streams, which leaves other calls some of the 10,000 that a member allows. */
const maxTotalBytes = 256 * mebibyte;
const connectionShare = 3 / 4;
/** Each connection may use this much until all together take twice the total. */
const guaranteedBytes = 512 * kibibyte;

export class ClientMemory {
  readonly #total: MemoryBudget;
  readonly #connections = new WeakMap<ConnectionInfo, MemoryBudget>();

  constructor(heapLimitBytes: number) {
    this.#total = new MemoryBudget(Math.min(maxTotalBytes, heapLimitBytes / 4));
  }

  budgetOf({ connection }: CallContext): MemoryBudget {
    const maxBytes = this.#total.maxBytes * connectionShare;
    return this.#connections.getOrInsertComputed(
      connection,
      () => new MemoryBudget(maxBytes, this.#total, guaranteedBytes),
    );
  }

  /**
   * Charges an upstream stream to the caller's connection. Returns a function to call once when the stream has ended.
   * @throws ServerError if the connection or the proxy has reached its limit.
   */
  reserveStream(context: CallContext): () => void {
    const budget = this.budgetOf(context);
    if (budget.tryReserve(streamBytes)) return () => budget.release(streamBytes);
    const text = "grpc-proxy: failed to open a stream to a member: too many calls and watches are open; close some";
    throw new ServerError(Status.RESOURCE_EXHAUSTED, text);
  }
}
