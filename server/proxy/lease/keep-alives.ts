// Keepalives of all clients with the same rights on one stream to a member. Requests for the same lease are joined, but
// never with one that has left already: whoever counts a lease from its own request must not get an older renewal.
import { type CallContext, ServerError } from "nice-grpc-common";
import type { CallFailure, Metadata, StreamCall } from "../../../sdk/index.ts";
import { WireReader } from "../../lib/wire-reader.ts";
import { RequestStream } from "../../services/grpc/request-stream.ts";
import { ResponseStream } from "../../services/grpc/response-stream.ts";
import { EncodedMessage } from "../../transport/grpc/encoded-message.ts";
import { metadataOf, rightsOf, type Upstream } from "../grpc/upstream.ts";

const path = "/etcdserverpb.Lease/LeaseKeepAlive";
const requestIdTag = 8;
const responseIdTag = 16;
const unavailable = 14;
/** Answers that may wait for a client before its requests are left unread. */
const waitingMax = 1_000;

/** The id of the lease that a message is about; proto fields differ between request and response. */
function leaseOf(message: Uint8Array, idTag: number): bigint {
  const reader = new WireReader(message);
  let id = 0n;
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag === idTag) id = reader.readInt64AsBigint();
    else reader.skip(tag);
  }
  return id;
}

/** A request: the lease that it is about, and its bytes. */
export interface KeepAlive {
  readonly id: bigint;
  readonly request: Uint8Array;
}

export const readKeepAlive = (request: Uint8Array): KeepAlive => ({ id: leaseOf(request, requestIdTag), request });

/** A client's request that waits for its answer. Answers leave in the order of the requests. */
interface Question {
  readonly client: ClientKeepAlives;
  answer: EncodedMessage | undefined;
}

/** Who asks for one lease: those whose question is under way, and those who are for the next one. Some ask twice. */
interface LeaseQueue {
  readonly request: Uint8Array;
  asked: readonly Question[];
  next: Question[];
}

/** One client's stream. */
class ClientKeepAlives {
  readonly outlet: ResponseStream<EncodedMessage>;
  readonly #questions: Question[] = [];
  readonly #inlet: RequestStream<KeepAlive> | undefined;
  #hasSaidAll = false;

  constructor(requests: AsyncIterable<KeepAlive>, context: CallContext, shared: SharedKeepAlives) {
    this.outlet = new ResponseStream({
      signal: context.signal,
      next: () => (this.#questions[0]?.answer === undefined ? undefined : this.#questions.shift()!.answer),
      onSent: () => {
        if (this.#questions.length < waitingMax / 2) this.#inlet?.resume();
        this.#finishIfDone();
      },
      onEnd: () => {
        this.#inlet?.stop();
        shared.leave(this);
      },
    });
    this.#inlet = new RequestStream(requests, {
      take: (keepAlive) => {
        const question: Question = { client: this, answer: undefined };
        this.#questions.push(question);
        shared.ask(keepAlive, question);
        return this.#questions.length < waitingMax;
      },
      onEnd: (error) => {
        this.#hasSaidAll = true;
        if (error !== undefined) this.outlet.end(error);
        else this.#finishIfDone();
      },
    });
  }

  get isWaiting(): boolean {
    return this.#questions.length > 0;
  }

  #finishIfDone(): void {
    if (this.#hasSaidAll && this.#questions.length === 0) this.outlet.finish();
  }
}

/** Clients with the same rights, and their stream to a member. */
class SharedKeepAlives {
  readonly #upstream: Upstream;
  readonly #metadata: Metadata;
  readonly #onEmpty: () => void;
  readonly #clients = new Set<ClientKeepAlives>();
  readonly #leases = new Map<bigint, LeaseQueue>();
  readonly #closing = new AbortController();
  #call: StreamCall | undefined;
  #isOpening = false;

  constructor(upstream: Upstream, metadata: Metadata, onEmpty: () => void) {
    this.#upstream = upstream;
    this.#metadata = metadata;
    this.#onEmpty = onEmpty;
  }

  join(requests: AsyncIterable<KeepAlive>, context: CallContext): AsyncIterable<EncodedMessage> {
    const client = new ClientKeepAlives(requests, context, this);
    this.#clients.add(client);
    return client.outlet;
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

  ask({ id, request }: KeepAlive, question: Question): void {
    const queue = this.#leases.get(id) ?? { request, asked: [], next: [] };
    this.#leases.set(id, queue);
    queue.next.push(question);
    if (this.#call === undefined) this.#open();
    else this.#send(queue);
  }

  #send(queue: LeaseQueue): void {
    if (queue.asked.length > 0 || queue.next.length === 0) return;
    queue.asked = queue.next;
    queue.next = [];
    this.#call?.write(queue.request);
  }

  #open(): void {
    if (this.#isOpening) return;
    this.#isOpening = true;
    const handlers = {
      onMessage: (message: Uint8Array) => this.#onMessage(message),
      onEnd: (failure: CallFailure | undefined) => this.#onEnd(failure),
    };
    this.#upstream.stream(path, this.#metadata, handlers, this.#closing.signal).then(
      (call) => {
        this.#isOpening = false;
        if (this.#closing.signal.aborted) return call.cancel();
        this.#call = call;
        for (const queue of this.#leases.values()) this.#send(queue);
      },
      (error: CallFailure) => {
        this.#isOpening = false;
        this.#onEnd(error);
      },
    );
  }

  #onMessage(message: Uint8Array): void {
    const id = leaseOf(message, responseIdTag);
    const queue = this.#leases.get(id);
    if (queue === undefined) return;
    const { asked } = queue;
    queue.asked = [];
    if (queue.next.length === 0) this.#leases.delete(id);
    else this.#send(queue);
    const answer = new EncodedMessage([message]);
    for (const question of asked) {
      question.answer = answer;
      question.client.outlet.wake();
    }
  }

  /** Nobody knows which renewals arrived: who waits is told, and asks again, which does no harm. */
  #onEnd(failure: CallFailure | undefined): void {
    this.#call = undefined;
    this.#leases.clear();
    const error = new ServerError(failure?.status ?? unavailable, failure?.message ?? "the member ended the stream");
    for (const client of [...this.#clients]) if (client.isWaiting) client.outlet.end(error);
  }
}

export class KeepAliveService {
  readonly #upstream: Upstream;
  readonly #shared = new Map<string, SharedKeepAlives>();

  constructor(upstream: Upstream) {
    this.#upstream = upstream;
  }

  keepAlive(requests: AsyncIterable<KeepAlive>, context: CallContext): AsyncIterable<EncodedMessage> {
    const metadata = metadataOf(context);
    const rights = rightsOf(metadata);
    const shared =
      this.#shared.get(rights) ??
      new SharedKeepAlives(this.#upstream, metadata, () => {
        if (this.#shared.get(rights) === shared) this.#shared.delete(rights);
      });
    this.#shared.set(rights, shared);
    return shared.join(requests, context);
  }

  close(): void {
    for (const shared of this.#shared.values()) shared.close();
  }
}
