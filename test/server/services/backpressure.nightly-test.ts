// Tests that streams paused by backpressure always resume, so that every request gets a response.
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../../lib/log/logger.ts";
import { noMetrics } from "../../../lib/metrics.ts";
import { createRandom, type SeededRandom } from "../../../lib/seeded-random.ts";
import { WatchRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { Replica } from "../../../server/core/replica/replica.ts";
import { StateMachine } from "../../../server/core/state/state-machine.ts";
import { BufferedBackend } from "../../../server/core/storage/buffered-backend.ts";
import { MemoryStore } from "../../../server/core/storage/memory-store.ts";
import { WatchHub } from "../../../server/core/watch/watch-hub.ts";
import { Access } from "../../../server/services/auth/access.ts";
import { noTokens } from "../../../server/services/auth/auth-components.ts";
import { Header } from "../../../server/services/grpc/header.ts";
import { Interceptor } from "../../../server/services/grpc/interceptor.ts";
import { createLeaseWireService } from "../../../server/services/grpc/lease-service.ts";
import { RangeReads } from "../../../server/services/grpc/range-reads.ts";
import { WatchSender } from "../../../server/services/grpc/watch-sender.ts";
import { createWatchService } from "../../../server/services/grpc/watch-service.ts";
import type { CallContext } from "../../../server/transport/call-context.ts";
import { type MessageSink, type PushSource, pushTo } from "../../../server/transport/grpc/push-source.ts";
import { seedFromEnvironment } from "../../support/seed.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";

const seed = seedFromEnvironment();
const clock = new VirtualClock();
const header = new Header({ clusterId: 1n, memberId: 1n, raftTerm: () => 1, revision: () => 1 });
const state = new StateMachine(new BufferedBackend(new MemoryStore()));
const interceptor = new Interceptor({
  access: new Access({ state, tokens: noTokens, clock, readBarrier: () => undefined }),
  logger: silentLogger,
  clock,
  hasLeader: () => true,
  isLearner: () => false,
  onCorruption: assert.fail,
  electionTimeoutMs: 1000,
});

/** A client of one stream, in either push or iteration mode. */
class Client<Request> {
  answers = 0;
  /** Peak number of requests without a response. */
  unansweredMax = 0;
  #sent = 0;
  readonly #requests: readonly Request[];
  readonly #controller = new AbortController();
  #service: MessageSink<Request> | undefined;
  #mayPush = true;
  #out: MessageSink<unknown> | undefined;
  #iterator: AsyncIterator<unknown> | undefined;
  /** Responses to read before pausing again. */
  #appetite = Number.POSITIVE_INFINITY;
  /** Whether the client has paused. Only then is `onReady` called. */
  #isFull = false;
  #isPulling = false;

  constructor(requests: readonly Request[]) {
    this.#requests = requests;
  }

  /** Opens the stream in push or iteration mode. */
  open(
    serve: (requests: AsyncIterable<Request>, context: CallContext) => AsyncIterable<unknown>,
    pushes: boolean,
  ): void {
    const context = { metadata: new Map(), signal: this.#controller.signal } as unknown as CallContext;
    const source = serve(pushes ? this.#pushed() : this.#iterated(), context);
    if (pushes) {
      const out: MessageSink<unknown> = {
        onReady: undefined,
        write: () => {
          this.answers++;
          this.#isFull = --this.#appetite <= 0;
          return !this.#isFull;
        },
        end: () => assert(this.#controller.signal.aborted, "the stream ended by itself"),
      };
      this.#out = out;
      (source as PushSource<unknown>)[pushTo](out);
    } else this.#iterator = source[Symbol.asyncIterator]();
  }

  #pushed(): AsyncIterable<Request> {
    const source = {
      [pushTo]: (sink: MessageSink<Request>) => {
        this.#service = sink;
        sink.onReady = () => {
          this.#mayPush = true;
          this.#push();
        };
      },
    };
    return source as unknown as PushSource<Request>;
  }

  async *#iterated(): AsyncIterable<Request> {
    for (const request of this.#requests) {
      this.#note();
      yield request;
    }
    // The client keeps the stream open.
    const { signal } = this.#controller;
    await new Promise((resolve) => signal.addEventListener("abort", resolve));
  }

  #note(): void {
    this.#sent++;
    this.unansweredMax = Math.max(this.unansweredMax, this.#sent - this.answers);
  }

  #push(): void {
    while (this.#mayPush && this.#sent < this.#requests.length) {
      this.#mayPush = false;
      const request = this.#requests[this.#sent] as Request;
      this.#note();
      if (this.#service?.write(request) === true) this.#mayPush = true;
    }
  }

  send(): void {
    this.#push();
  }

  /** Reads up to `count` more responses. */
  read(count: number): void {
    this.#appetite = count;
    if (this.#iterator !== undefined) void this.#pull(this.#iterator);
    else if (this.#isFull) {
      this.#isFull = false;
      this.#out?.onReady?.();
    }
  }

  async #pull(iterator: AsyncIterator<unknown>): Promise<void> {
    if (this.#isPulling) return;
    this.#isPulling = true;
    while (this.#appetite-- > 0) {
      const isOver = await iterator.next().then(
        ({ done }) => done === true,
        () => true,
      );
      if (isOver) return;
      this.answers++;
    }
    this.#isPulling = false;
  }

  close(): void {
    this.#controller.abort();
  }
}

/** A keepalive stream with a fake replica that responds immediately or on demand. */
function keepAlives(random: SeededRandom, answersAtOnce: () => boolean) {
  const waiting: (() => void)[] = [];
  const replica = {
    lessor: { isPrimary: true, tryRenewSync: () => 60 },
    leadershipBarrier: () => (answersAtOnce() ? undefined : Promise.resolve()),
    leaderForwarder: { renewLease: () => new Promise<number>((resolve) => waiting.push(() => resolve(60))) },
  } as unknown as Replica;
  const reads = new RangeReads(new VirtualClock());
  const service = createLeaseWireService({ replica, header, interceptor, clock, random, reads, minTtlSeconds: 1 });
  return {
    requests: Array.from({ length: 4500 }, (_, index) => BigInt(index + 1)),
    serve: Reflect.get(service.implementation, "leaseKeepAlive") as never,
    answerSome: (count: number) => {
      for (const answer of waiting.splice(0, count)) answer();
    },
  };
}

/** A watch stream with a fake hub that responds to each create request. */
function watchers(random: SeededRandom) {
  const hub = new WatchHub({ currentRevision: 1, compactRevision: -1, readEvents: () => [] } as never, () => undefined);
  const service = createWatchService({
    logger: silentLogger,
    hub,
    readBarrier: () => undefined,
    header,
    interceptor,
    clock,
    metrics: noMetrics,
    random,
    progressIntervalMs: 600_000,
    fragmentBytes: 1_000_000,
  });
  const create = { $case: "createRequest", value: { key: Buffer.from("k"), rangeEnd: Buffer.alloc(0), filters: [] } };
  const request = {
    requestUnion: { ...create, value: { ...create.value, startRevision: 0n, watchId: 0n, fragment: false } },
  } as unknown as WatchRequest;
  return {
    requests: Array.from({ length: 24_000 }, () => request),
    serve: Reflect.get(service.implementation, "watch") as never,
    answerSome: () => undefined,
  };
}

const streams = {
  "keepalives answered at once": (random: SeededRandom) => keepAlives(random, () => true),
  "keepalives that ask others": (random: SeededRandom) => keepAlives(random, () => false),
  "keepalives of both kinds": (random: SeededRandom) => keepAlives(random, () => random.below(3) > 0),
  "watchers that are made": watchers,
};

const readers: { readonly [name: string]: (random: SeededRandom) => number } = {
  "a client that reads all at once": () => Number.POSITIVE_INFINITY,
  "a client that reads one by one": () => 1,
  "a client that reads by fits and starts": (random) => random.below(3000),
};

for (const [stream, open] of Object.entries(streams)) {
  for (const [reader, appetite] of Object.entries(readers)) {
    for (const pushes of [true, false]) {
      test(`${stream}, ${reader}, ${pushes ? "pushed" : "iterated"}`, async () => {
        const random = createRandom(seed).fork(stream + reader);
        const { requests, serve, answerSome } = open(random);
        const client = new Client<unknown>(requests);
        client.open(serve, pushes);
        client.send();
        for (let rounds = 0; client.answers < requests.length; rounds++) {
          assert(
            rounds < requests.length * 4,
            `stalled after ${client.answers} responses to ${requests.length} requests`,
          );
          answerSome(1 + random.below(700));
          await new Promise(setImmediate);
          client.read(appetite(random));
          await new Promise(setImmediate);
        }
        assert(client.unansweredMax < requests.length, "the client was never held up");
        client.close();
      });
    }
  }
}

test("a watch stream copies one fragment at a time, so a stalled client does not hold a copy of the revision", () => {
  const events = new Array(64).fill(Buffer.alloc(2 ** 20));
  const message = { kind: "events", events, bytes: 2 ** 26, allowsFragments: true, watchId: 1n, revision: 1 };
  const options = { header, fragmentBytes: 2 ** 21, sendMetrics: { begin: () => 0 } as never };
  const stream = { retain: () => undefined, releaseRetained: () => undefined } as never;
  const sender = new WatchSender(options, stream, { take: () => message } as never, {} as never, assert.fail);
  const before = process.memoryUsage().arrayBuffers;
  assert(sender.next()!.sizeBytes > 2 ** 20);
  assert(process.memoryUsage().arrayBuffers - before < 2 ** 23);
});

for (const hasleader of ["true", "false"]) {
  test(`the transport learns what a watch stream holds, with hasleader: ${hasleader}`, () => {
    const controller = new AbortController();
    const context = {
      metadata: new Map([["hasleader", hasleader]]),
      signal: controller.signal,
    } as never as CallContext;
    const serve: (requests: unknown, context: CallContext) => unknown = watchers(createRandom(seed)).serve;
    serve({ [pushTo]: () => undefined }, context);
    assert.equal(context.holdsContendedMemory?.(), false);
    controller.abort();
  });
}

const probe = { key: Uint8Array.of(1), rangeEnd: Uint8Array.of(1), startRevision: -1n, progressNotify: true };
const visitsOfAllWatchers = {
  "progress request": WatchRequest.fromPartial({ requestUnion: { $case: "progressRequest", value: {} } }),
  probe: WatchRequest.fromPartial({ requestUnion: { $case: "createRequest", value: probe } }),
};

for (const [name, request] of Object.entries(visitsOfAllWatchers)) {
  test(`a stream with many watchers gets one ${name} per event loop iteration`, async () => {
    const { requests, serve } = watchers(createRandom(seed));
    const client = new Client([...requests.slice(0, 1000), request, request, request]);
    client.open(serve, true);
    client.send();
    await new Promise(setImmediate);
    assert.equal(client.answers, 1001);
    await clock.advance(1);
    assert.equal(client.answers, 1003);
    client.close();
  });
}
