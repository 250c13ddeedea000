// The member's side of a pipeline, on an in-memory connection with a manual clock. Messages use the generated codec, which
// checks the hand-written one.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ServerError, Status } from "nice-grpc-common";
import { type PipelineCall, PipelineRequest, PipelineResponse } from "../../../proto/gen/quoratepb/pipeline.ts";
import { respondsLater, type TransportCallContext } from "../../../server/transport/call-context.ts";
import { EncodedMessage } from "../../../server/transport/grpc/encoded-message.ts";
import { abortKindOf } from "../../../server/transport/grpc/grpc-status.ts";
import { errorCode, frameType } from "../../../server/transport/http2-constants.ts";
import { completeLimits, streamOverheadBytes, type TransportLimits } from "../../../server/transport/limits.ts";
import { createPools } from "../../../server/transport/pools.ts";
import { MemoryLink } from "./support/memory-link.ts";
import { dataFrame, frame, grpcHeaders, grpcMessage, type Headers, headersFrame, uint32 } from "./support/wire.ts";

const path = "/test.Held/Call";
const pipelinePath = "/quoratepb.Pipeline/Calls";
const method = { path, requestStream: false, responseStream: false, requestDeserialize: (bytes: Uint8Array) => bytes };
const response = (...chunks: readonly (string | Buffer)[]) =>
  new EncodedMessage(chunks.map((chunk) => Buffer.from(chunk)));

/** Opens a pipeline on stream 1. Its handler only records each call's context. */
function open(overrides: Partial<TransportLimits> = {}, headers: Headers = []) {
  const contexts: TransportCallContext[] = [];
  const events: string[] = [];
  const limits = completeLimits(overrides);
  const pools = createPools(limits);
  const handler = (_: unknown, context: unknown): never => {
    contexts.push(context as TransportCallContext);
    return respondsLater as never;
  };
  const observer = {
    afterCall: (called: { path: string }, { code }: { code: number }) =>
      called.path === path && events.push(`call ${code}`),
    afterHandler: (_: unknown, { code }: { code: number }) => events.push(`handler ${code}`),
  };
  const link = MemoryLink.open({ limits, pools, observer }, (server) =>
    server.add({ method }, { method: handler }).addPipeline([path]),
  );
  link.send(headersFrame(1, grpcHeaders(pipelinePath, headers), false));
  const messages = (): PipelineResponse[] => {
    const body = link.body(1);
    const decoded: PipelineResponse[] = [];
    for (let at = 5; at <= body.length && at + body.readUInt32BE(at - 4) <= body.length;) {
      const end = at + body.readUInt32BE(at - 4);
      decoded.push(PipelineResponse.decode(body.subarray(at, end)));
      at = end + 5;
    }
    return decoded;
  };
  return {
    ...{ link, contexts, events, pools, messages },
    send(calls: readonly Partial<PipelineCall>[], cancels: number[] = []): Promise<void> {
      const request = PipelineRequest.encode(PipelineRequest.fromPartial({ calls: [...calls], cancels })).finish();
      link.send(dataFrame(1, grpcMessage(request), false));
      return link.settle();
    },
    /** The last result of each call so far, as `slot:status` or `slot:refused`. */
    async outcomes(): Promise<string[]> {
      await link.settle();
      const last = messages().flatMap(({ results }) => results.filter(({ hasMore }) => !hasMore));
      return last.map(({ slot, status, isRefused }) => `${slot}:${isRefused ? "refused" : status}`);
    },
    grant(bytes: number): Promise<void> {
      link.send(...[0, 1].map((streamId) => frame(frameType.windowUpdate, 0, streamId, uint32(bytes))));
      return link.settle();
    },
  };
}

const slots = (count: number, first = 0) => Array.from({ length: count }, (_, index) => ({ slot: first + index }));
const nothingHeld = { received: 0, sending: 0, requests: 0, headers: 0 };

test("calls complete independently, and results that are ready together share a message", async () => {
  const { send, contexts, events, messages, outcomes } = open();
  assert.deepEqual(messages()[0]?.settings, { slotCount: 1024, methods: [path] });
  await send([{ slot: 0 }, { slot: 300 }, { slot: 2 }]);
  contexts[2]!.fail(new ServerError(Status.NOT_FOUND, "nö"));
  contexts[1]!.respond(response("a", "b"));
  assert.deepEqual(await outcomes(), ["2:5", "300:0"]);
  const results = messages()[1]!.results.map(({ details, message }) => details + Buffer.from(message));
  assert.deepEqual(results, ["nö", "ab"]);
  assert.deepEqual(events, ["handler 5", "call 5", "handler 0", "call 0"]);
});

test("metadata applies to its call and the following ones, and the stream's headers to none", async () => {
  const { send, contexts } = open({}, [["token", "stream"]]);
  const withToken = (token: string) => ({ metadata: { headers: [{ name: "token", value: token }] } });
  await send([{ slot: 0 }, { slot: 1, ...withToken("a") }, { slot: 2 }, { slot: 3, ...withToken("b\n") }]);
  await send([
    { slot: 4, ...withToken("c") },
    { slot: 5, metadata: { headers: [] } },
  ]);
  assert.deepEqual(
    contexts.map(({ metadata }) => metadata.get("token")),
    [undefined, "a", "a", undefined, "c", undefined],
  );
});

test("a deadline or a cancellation ends only its call, whose handler is still observed", async () => {
  const { link, send, contexts, events, outcomes } = open();
  await send([{ slot: 0, timeoutMs: 100 }, { slot: 1 }, { slot: 2, timeoutMs: 101 }]);
  await send([], [1, 7]);
  link.advance(100);
  assert.deepEqual(await outcomes(), ["1:1", "0:4"]);
  assert.deepEqual(
    contexts.map(({ signal }) => abortKindOf(signal)),
    ["deadline", "cancelled", undefined],
  );
  await send([{ slot: 1 }]);
  contexts[1]!.respond(response("late"));
  assert.deepEqual(await outcomes(), ["1:1", "0:4"], "the canceled call does not answer for the next one in its slot");
  assert.deepEqual(events, ["call 1", "call 4", "handler 0"]);
});

test("canceled calls count against the limit until their handlers finish, also on the next pipeline", async () => {
  const { link, send, contexts, outcomes } = open({ maxStreams: 16 });
  await send(slots(8));
  await send([], [0]);
  await send([{ slot: 0 }]);
  assert.deepEqual(await outcomes(), ["0:1", "0:refused"]);
  link.send(
    frame(frameType.rstStream, 0, 1, uint32(errorCode.cancel)),
    headersFrame(3, grpcHeaders(pipelinePath), false),
  );
  assert.equal(link.statusOf(3), Status.UNIMPLEMENTED);
  assert(contexts.every(({ signal }) => signal.aborted));
  for (const context of contexts) context.respond(response(""));
  assert.deepEqual(link.server.heldBytes, nothingHeld);
  link.send(headersFrame(5, grpcHeaders(pipelinePath), false));
  assert(link.body(5).length > 0);
});

test("a request that exceeds the request budget fails alone", async () => {
  const { send, outcomes, contexts } = open({ maxServerRequestBytes: 5000 });
  await send([0, 1].map((slot) => ({ slot, message: Buffer.alloc(3000) })));
  assert.deepEqual(await outcomes(), ["1:8"]);
  assert.equal(contexts[0]!.signal.aborted, false);
});

test("a large response is sent in parts, and a later small one passes it", async () => {
  const { link, send, contexts, messages, outcomes, grant } = open();
  const chunks = [Buffer.alloc(50_000, "a"), Buffer.alloc(0), Buffer.alloc(1, "b"), Buffer.alloc(950_000, "c")];
  await send(slots(2));
  contexts[0]!.respond(response(...chunks));
  await link.settle();
  contexts[1]!.respond(response("small"));
  await grant(150_000);
  assert.deepEqual(await outcomes(), ["1:0"]);
  assert.equal(link.server.heldBytes.sending, 950_000);
  await grant(1_000_000);
  assert.deepEqual(await outcomes(), ["1:0", "0:0"]);
  const parts = messages().flatMap(({ results }) => results.filter(({ slot }) => slot === 0));
  assert(Buffer.concat(parts.map(({ message }) => message)).equals(Buffer.concat(chunks)));
  assert.equal(link.server.heldBytes.sending, 0);
});

test("a client that does not read loses the responses beyond its quota, and canceling frees the others", async () => {
  const { link, send, contexts, outcomes, grant } = open({ maxSendBufferBytes: 500_000 });
  await send(slots(3));
  for (const context of contexts) context.respond(response(Buffer.alloc(200_000)));
  await send([], [1]);
  assert.equal(link.server.heldBytes.sending, 200_000);
  await grant(1_000_000);
  assert.deepEqual(await outcomes(), ["2:8", "1:1", "0:0"]);
});

test("a slowly read response is dropped only while other clients need its memory", async () => {
  const { link, send, contexts, outcomes, grant, pools } = open();
  const trickle = async (seconds: number): Promise<void> => {
    for (let i = 0; i < seconds; i++) {
      await grant(40_000);
      link.advance(1000);
    }
  };
  await send(slots(2));
  contexts[0]!.respond(response(Buffer.alloc(5_000_000)));
  await trickle(15);
  assert.deepEqual(await outcomes(), []);
  pools.sendQuota.large.isAwaited = true;
  await trickle(4);
  contexts[1]!.respond(response("still served"));
  assert.deepEqual(await outcomes(), ["0:14", "1:0"]);
  assert.equal(link.server.heldBytes.sending, 0);
});

test("a slot stays in use while its result waits for the client", async () => {
  const { link, send, contexts } = open();
  await send(slots(2));
  contexts[0]!.respond(response(Buffer.alloc(500_000)));
  await link.settle();
  contexts[1]!.fail(new ServerError(Status.ABORTED, "waiting"));
  assert(link.server.heldBytes.headers > 3 * streamOverheadBytes, "both calls are charged, and the stream");
  await send([{ slot: 1 }]);
  assert.equal(link.resetCode(1), errorCode.cancel);
  assert.deepEqual([contexts.length, link.server.heldBytes], [2, nothingHeld]);
});

test("graceful shutdown finishes the started calls, refuses later ones, and says so last", async () => {
  const { link, send, contexts, messages, outcomes } = open();
  await send([{ slot: 0 }]);
  void link.server.drain(5000);
  await send([{ slot: 1 }]);
  assert.deepEqual(
    [await outcomes(), link.statusOf(1), contexts[0]!.signal.aborted],
    [["1:refused"], undefined, false],
  );
  contexts[0]!.respond(response("done"));
  assert.deepEqual(await outcomes(), ["1:refused", "0:0"]);
  assert.deepEqual([messages().map(({ isLast }) => isLast), link.statusOf(1)], [[false, false, false, true], 0]);
});

test("an invalid message ends the stream without is_last, and starts no further call", async () => {
  const headers = slots(33).map(({ slot }) => ({ name: `h${slot}`, value: "" }));
  const cases: readonly (readonly [Partial<PipelineCall>, RegExp])[] = [
    [{ slot: 0 }, /slot 0 is not available/],
    [{ slot: 1024 }, /slot 1024 is not available/],
    [{ slot: 1, method: 1 }, /method 1 is unknown/],
    [{ slot: 1, metadata: { headers } }, /exceeds 32 headers/],
    [{ slot: 1, metadata: { headers: [{ name: "token", value: "t".repeat(9000) }] } }, /exceeds 8192 bytes/],
  ];
  for (const [call, cause] of cases) {
    const { link, send, contexts, messages } = open();
    await send([{ slot: 0 }]);
    await send([call, { slot: 2 }]);
    assert.match(link.headersOf(1)["grpc-message"]!, cause);
    assert.deepEqual([contexts.map(({ signal }) => signal.aborted), messages().length], [[true], 1]);
  }
  const overfull = open({ maxStreams: 16 });
  await overfull.send(slots(9).map(() => ({ slot: 0 })));
  assert.deepEqual([overfull.contexts.length, overfull.link.statusOf(1)], [0, Status.INTERNAL]);
  const { link } = open();
  link.send(dataFrame(1, Buffer.concat([Buffer.of(0), uint32(65_537)]), false));
  assert.equal(link.statusOf(1), Status.RESOURCE_EXHAUSTED);
});

test("pipelined calls count against a connection's share of an event loop iteration", () => {
  const { link } = open();
  const request = PipelineRequest.encode(PipelineRequest.fromPartial({ calls: slots(1024) })).finish();
  link.socket.deliver(dataFrame(1, grpcMessage(request), false));
  assert(link.socket.isPaused);
});

test("there is no pipeline through a proxy, with compression, or with few streams", () => {
  const links = [
    open({}, [["x-forwarded-for", "192.0.2.1"]]),
    open({}, [["grpc-encoding", "gzip"]]),
    open({ maxStreams: 15 }),
  ].map(({ link }) => link);
  assert.deepEqual(
    links.map((link) => link.statusOf(1)),
    Array(3).fill(Status.UNIMPLEMENTED),
  );
});
