// Multiplexes the keepalives of clients with the same credentials onto one upstream stream. Requests for the same lease
// are coalesced, but never with one already in flight: a client measures the TTL from its own request, so an earlier
// renewal would be unsafe.
//
// Behind an HTTP/2 proxy, the upstream connection outlives a member that hangs. A client then times out and opens another
// stream, which must not lead to the same upstream stream.

import { ServerError } from "nice-grpc-common";
import { readInt64Field, WireReader } from "../../../lib/bytes/wire-reader.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import type { CallFailure, Metadata, StreamCall } from "../../../sdk/for-recipes.ts";
import { RequestStream } from "../../../server/services/grpc/request-stream.ts";
import { ResponseStream } from "../../../server/services/grpc/response-stream.ts";
import { type CallContext, wantsLeader } from "../../../server/transport/call-context.ts";
import { EncodedMessage } from "../../../server/transport/grpc/encoded-message.ts";
import type { ClientMemory } from "../grpc/client-memory.ts";
import { credentialsKeyOf, credentialsOf, type Upstream } from "../grpc/upstream.ts";

const path = "/etcdserverpb.Lease/LeaseKeepAlive";
const requestIdTag = 8;
const responseIdTag = 16;
const unavailable = 14;
/** The proxy stops reading from a client that has this many pending responses. */
const maxWaiting = 1_000;
/**
 * An upstream stream that owes a response and has been silent this long gets no new clients. It stays open for those that it
 * has, because the cluster may only be slow. The time is below the interval at which the SDK hedges its stream.
 */
const maxSilenceMs = 250;

/** An encoded keepalive request and its lease ID. */
export interface KeepAlive {
  readonly id: bigint;
  readonly request: Uint8Array;
}

export const readKeepAlive = (request: Uint8Array): KeepAlive => ({
  id: readInt64Field(new WireReader(request), requestIdTag),
  request,
});

/** A request that awaits its response. Responses are sent in request order. */
interface PendingRenewal {
  readonly client: ClientKeepAlives;
  answer: EncodedMessage | undefined;
}

/**
 * The requests for one lease: those in flight, and those waiting for the next renewal. A client may appear more than
 * once.
 */
interface LeaseQueue {
  readonly request: Uint8Array;
  inFlight: readonly PendingRenewal[];
  next: PendingRenewal[];
}

/** Rejects if a lease must not be renewed. Returns undefined if it may be renewed at once. */
type RenewalCheck = (id: bigint, context: CallContext) => Promise<void> | undefined;

/** One client's keepalive stream. */
class ClientKeepAlives {
  readonly responseStream: ResponseStream<EncodedMessage>;
  readonly #renewals: PendingRenewal[] = [];
  readonly #requestStream: RequestStream<KeepAlive> | undefined;
  #isHalfClosed = false;
  #isEnded = false;

  constructor(
    requests: AsyncIterable<KeepAlive>,
    context: CallContext,
    shared: SharedKeepAlives,
    check: RenewalCheck | undefined,
  ) {
    this.responseStream = new ResponseStream({
      signal: context.signal,
      next: () => (this.#renewals[0]?.answer === undefined ? undefined : this.#renewals.shift()!.answer),
      onSent: () => {
        if (this.#renewals.length < maxWaiting / 2) this.#requestStream?.resume();
        this.#finishIfDone();
      },
      onEnd: () => {
        this.#isEnded = true;
        this.#requestStream?.stop();
        shared.leave(this);
      },
    });
    this.#requestStream = new RequestStream(requests, {
      take: (keepAlive) => {
        const renewal: PendingRenewal = { client: this, answer: undefined };
        this.#renewals.push(renewal);
        const ask = (): void => {
          if (!this.#isEnded) shared.ask(keepAlive, renewal);
        };
        const checked = check?.(keepAlive.id, context);
        if (checked === undefined) ask();
        else checked.then(ask, (error: unknown) => this.responseStream.end(error));
        return this.#renewals.length < maxWaiting;
      },
      onEnd: (error) => {
        this.#isHalfClosed = true;
        if (error !== undefined) this.responseStream.end(error);
        else this.#finishIfDone();
      },
    });
  }

  get isWaiting(): boolean {
    return this.#renewals.length > 0;
  }

  #finishIfDone(): void {
    if (this.#isHalfClosed && this.#renewals.length === 0) this.responseStream.finish();
  }
}

/** The clients that have the same credentials, and their upstream stream. */
class SharedKeepAlives {
  readonly #upstream: Upstream;
  readonly #clock: Clock;
  readonly #metadata: Metadata;
  readonly #onEmpty: () => void;
  readonly #clients = new Set<ClientKeepAlives>();
  readonly #leases = new Map<bigint, LeaseQueue>();
  readonly #closing = new AbortController();
  #call: StreamCall | undefined;
  #isOpening = false;
  /** When the last response arrived, or when a request was made while none was pending. */
  #silentSinceMs = 0;

  constructor(upstream: Upstream, clock: Clock, metadata: Metadata, onEmpty: () => void) {
    this.#upstream = upstream;
    this.#clock = clock;
    this.#metadata = metadata;
    this.#onEmpty = onEmpty;
  }

  get isSilent(): boolean {
    return this.#leases.size > 0 && this.#clock.nowMs() - this.#silentSinceMs >= maxSilenceMs;
  }

  join(
    requests: AsyncIterable<KeepAlive>,
    context: CallContext,
    check: RenewalCheck | undefined,
  ): AsyncIterable<EncodedMessage> {
    const client = new ClientKeepAlives(requests, context, this, check);
    this.#clients.add(client);
    return client.responseStream;
  }

  leave(client: ClientKeepAlives): void {
    this.#clients.delete(client);
    if (this.#clients.size > 0) return;
    this.close();
    this.#onEmpty();
  }

  close(): void {
    this.#closing.abort();
    this.#call?.cancel();
  }

  ask({ id, request }: KeepAlive, renewal: PendingRenewal): void {
    if (this.#leases.size === 0) this.#silentSinceMs = this.#clock.nowMs();
    const queue = this.#leases.getOrInsertComputed(id, () => ({ request, inFlight: [], next: [] }));
    queue.next.push(renewal);
    if (this.#call === undefined) this.#open();
    else this.#send(queue);
  }

  #send(queue: LeaseQueue): void {
    if (queue.inFlight.length > 0 || queue.next.length === 0) return;
    queue.inFlight = queue.next;
    queue.next = [];
    this.#call?.write(queue.request);
  }

  #open(): void {
    if (this.#isOpening) return;
    this.#isOpening = true;
    let isEnded = false;
    const onEnd = (failure: CallFailure | undefined): void => {
      isEnded = true;
      this.#isOpening = false;
      this.#onEnd(failure);
    };
    const handlers = {
      onMessage: (message: Uint8Array) => this.#onMessage(message),
      onEnd,
    };
    this.#upstream.stream(path, this.#metadata, handlers, this.#closing.signal).then((call) => {
      // A call on an unusable connection ends before it is returned.
      if (isEnded) return;
      this.#isOpening = false;
      if (this.#closing.signal.aborted) return call.cancel();
      this.#call = call;
      for (const queue of this.#leases.values()) this.#send(queue);
    }, onEnd);
  }

  #onMessage(message: Uint8Array): void {
    this.#silentSinceMs = this.#clock.nowMs();
    const id = readInt64Field(new WireReader(message), responseIdTag);
    const queue = this.#leases.get(id);
    if (queue === undefined) return;
    const { inFlight } = queue;
    queue.inFlight = [];
    if (queue.next.length === 0) this.#leases.delete(id);
    else this.#send(queue);
    const answer = new EncodedMessage([message]);
    for (const renewal of inFlight) {
      renewal.answer = answer;
      renewal.client.responseStream.wake();
    }
  }

  /** Fails the clients with pending requests. The outcome is unknown, but retrying a keepalive is safe. */
  #onEnd(failure: CallFailure | undefined): void {
    this.#call = undefined;
    this.#leases.clear();
    const error = new ServerError(failure?.status ?? unavailable, failure?.message ?? "upstream stream closed");
    for (const client of [...this.#clients]) if (client.isWaiting) client.responseStream.end(error);
  }
}

export class KeepAliveService {
  readonly #upstream: Upstream;
  readonly #clock: Clock;
  readonly #memory: ClientMemory;
  readonly #check: RenewalCheck | undefined;
  /** The groups that new clients join, by their credentials and whether they require a leader. */
  readonly #current = new Map<string, SharedKeepAlives>();
  /** All groups that have clients. */
  readonly #all = new Set<SharedKeepAlives>();

  constructor(upstream: Upstream, clock: Clock, memory: ClientMemory, check?: RenewalCheck) {
    this.#memory = memory;
    this.#check = check;
    this.#upstream = upstream;
    this.#clock = clock;
  }

  keepAlive(requests: AsyncIterable<KeepAlive>, context: CallContext): AsyncIterable<EncodedMessage> {
    return this.#groupFor(context).join(requests, context, this.#check);
  }

  #groupFor(context: CallContext): SharedKeepAlives {
    const requiresLeader = wantsLeader(context);
    const metadata = { ...credentialsOf(context), ...(requiresLeader && { hasleader: "true" }) };
    const groupKey = `${credentialsKeyOf(metadata)} ${requiresLeader}`;
    const current = this.#current.get(groupKey);
    if (current !== undefined && !current.isSilent) return current;
    const release = this.#memory.reserveStream(context);
    const shared = new SharedKeepAlives(this.#upstream, this.#clock, metadata, () => {
      release();
      this.#all.delete(shared);
      if (this.#current.get(groupKey) === shared) this.#current.delete(groupKey);
    });
    this.#all.add(shared);
    this.#current.set(groupKey, shared);
    return shared;
  }

  close(): void {
    for (const shared of this.#all) shared.close();
  }
}
