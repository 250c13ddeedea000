// Partial decoding of watch responses. Events stay encoded, and one copy of them is sent to every client under its own
// watch ID.

import { maxVarintBytes } from "../../../lib/bytes/wire-put.ts";
import { WireReader } from "../../../lib/bytes/wire-reader.ts";
import { WireWriter } from "../../../lib/bytes/wire-writer.ts";
import type { MemoryBudget } from "../../../lib/memory-budget.ts";
import { type ResponseHeader, WatchResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { EncodedMessage } from "../../../server/transport/grpc/encoded-message.ts";

/** An encoded event, including its protobuf tag and length. */
export interface WireEvent {
  readonly bytes: Uint8Array;
  readonly revision: number;
}

/** An upstream response, split into its decoded fields and its encoded events. */
export interface UpstreamResponse {
  readonly about: WatchResponse;
  readonly events: readonly WireEvent[];
}

const eventsTag = 0x5a;
const keyValueTag = 0x12;
const modRevisionTag = 0x18;

/** Parses a response. `rewrite` transforms each encoded event. */
export function readResponse(message: Uint8Array, rewrite?: (event: Uint8Array) => Uint8Array): UpstreamResponse {
  const reader = new WireReader(message);
  const events: WireEvent[] = [];
  const rest: Uint8Array[] = [];
  while (reader.hasMore) {
    const start = reader.position;
    const tag = reader.readTag();
    if (tag !== eventsTag) {
      reader.skip(tag);
      rest.push(reader.bytes.subarray(start, reader.position));
      continue;
    }
    const event = reader.readBytes();
    const revision = revisionOfEvent(event);
    const bytes = rewrite === undefined ? reader.bytes.subarray(start, reader.position) : toField(rewrite(event));
    events.push({ bytes, revision });
  }
  return { about: WatchResponse.decode(Buffer.concat(rest)), events };
}

function revisionOfEvent(event: Uint8Array): number {
  const reader = new WireReader(event);
  if (!skipTo(reader, keyValueTag)) return 0;
  reader.enter();
  return skipTo(reader, modRevisionTag) ? reader.readInt64() : 0;
}

/** Advances to the value of a field. Returns false if the message lacks it. */
function skipTo(reader: WireReader, wantedTag: number): boolean {
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag === wantedTag) return true;
    reader.skip(tag);
  }
  return false;
}

/** The memory of one batch, which counts once for as long as any client's queue holds it. */
export class SharedCharge {
  readonly #bytes: number;
  #holders = 0;

  constructor(bytes: number) {
    this.#bytes = bytes;
  }

  retain(pool: MemoryBudget): void {
    if (this.#holders++ === 0) pool.reserve(this.#bytes);
  }

  release(pool: MemoryBudget): void {
    if (--this.#holders === 0) pool.release(this.#bytes);
  }
}

/** Events for many clients. Their bytes are concatenated only once. */
export class EventBatch {
  readonly header: ResponseHeader | undefined;
  readonly events: readonly WireEvent[];
  #body: Uint8Array | undefined;
  #charge: SharedCharge | undefined;

  constructor(header: ResponseHeader | undefined, events: readonly WireEvent[]) {
    this.header = header;
    this.events = events;
  }

  get first(): number {
    return this.events[0]!.revision;
  }

  get last(): number {
    return this.events.at(-1)!.revision;
  }

  get body(): Uint8Array {
    this.#body ??= Buffer.concat(this.events.map(({ bytes }) => bytes));
    return this.#body;
  }

  get charge(): SharedCharge {
    this.#charge ??= new SharedCharge(this.body.length);
    return this.#charge;
  }

  /** Returns the events at or after a revision. */
  from(revision: number): EventBatch {
    if (revision <= this.first) return this;
    return new EventBatch(
      this.header,
      this.events.filter((event) => event.revision >= revision),
    );
  }

  /** Encodes the batch for one client, in fragments of about `fragmentBytes` if it is larger. */
  *messagesFor(watchId: bigint, fragmentBytes: number): Iterable<EncodedMessage> {
    if (this.body.length <= fragmentBytes) {
      yield new EncodedMessage([aboutBytes({ header: this.header, watchId }), this.body]);
      return;
    }
    let part: Uint8Array[] = [];
    let partBytes = 0;
    for (const { bytes } of this.events) {
      if (part.length > 0 && partBytes + bytes.length > fragmentBytes) {
        yield new EncodedMessage([aboutBytes({ header: this.header, watchId, fragment: true }), ...part]);
        part = [];
        partBytes = 0;
      }
      part.push(bytes);
      partBytes += bytes.length;
    }
    yield new EncodedMessage([aboutBytes({ header: this.header, watchId }), ...part]);
  }
}

const emptyResponse = WatchResponse.create();

const aboutBytes = (about: Partial<WatchResponse>): Uint8Array =>
  WatchResponse.encode({ ...emptyResponse, ...about }).finish();

/** Encodes a response without events. */
export const messageOf = (about: Partial<WatchResponse>): EncodedMessage => new EncodedMessage([aboutBytes(about)]);

function toField(event: Uint8Array): Uint8Array {
  const writer = new WireWriter(event.length + 1 + maxVarintBytes);
  writer.bytesField(eventsTag >>> 3, event);
  return writer.finish();
}
