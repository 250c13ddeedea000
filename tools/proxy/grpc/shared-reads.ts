// Coalesces identical concurrent serializable reads. Responses are not cached, so none is staler than the member's own
// would be.

import { readInt64Field, WireReader } from "../../../lib/bytes/wire-reader.ts";
import type { CallContext } from "../../../server/transport/call-context.ts";
import { credentialsKeyOf, metadataOf } from "./upstream.ts";

export type Read = (request: Uint8Array, context: CallContext) => Promise<Uint8Array>;

const serializableTag = 56;

export const isSerializable = (request: Uint8Array): boolean =>
  readInt64Field(new WireReader(request), serializableTag) !== 0n;

/** Appends `serializable: false` to an encoded request. In protobuf, the last occurrence of a scalar field wins. */
export const toLinearizable = (request: Uint8Array): Uint8Array =>
  Buffer.concat([request, Buffer.from([serializableTag, 0])]);

export class SharedReads {
  readonly #read: Read;
  readonly #inFlight = new Map<string, Promise<Uint8Array>>();
  #hits = 0;
  #misses = 0;

  constructor(read: Read) {
    this.#read = read;
  }

  /** For metrics: reads that were coalesced, sent upstream, and still in flight. */
  get counts(): { readonly hits: number; readonly misses: number; readonly inFlight: number } {
    return { hits: this.#hits, misses: this.#misses, inFlight: this.#inFlight.size };
  }

  async read(request: Uint8Array, context: CallContext): Promise<Uint8Array> {
    const name = `${credentialsKeyOf(metadataOf(context))} ${Buffer.from(request).toString("latin1")}`;
    const known = this.#inFlight.get(name);
    if (known !== undefined) {
      this.#hits += 1;
      // The first caller may have timed out or cancelled, so retry with this caller's context.
      return known.catch(() => this.#read(request, context));
    }
    this.#misses += 1;
    const reading = this.#read(request, context).finally(() => this.#inFlight.delete(name));
    this.#inFlight.set(name, reading);
    return reading;
  }
}
