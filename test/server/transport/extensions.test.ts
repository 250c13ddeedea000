// Tests the transport's extensions: callback responses, pre-encoded messages, push sources, observers and gzip.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { createChannel, createClient, ServerError, Status } from "nice-grpc";
import type { Metrics } from "../../../lib/metrics.ts";
import {
  type CallContext,
  isTransportContext,
  respondsLater,
  type TransportCallContext,
} from "../../../server/transport/call-context.ts";
import { createCallMetrics } from "../../../server/transport/grpc/call-metrics.ts";
import { EncodedMessage } from "../../../server/transport/grpc/encoded-message.ts";
import { type MessageSink, type PushSource, pushTo } from "../../../server/transport/grpc/push-source.ts";
import { GrpcServer, type GrpcServerOptions } from "../../../server/transport/grpc-server.ts";
import { sleep } from "../../support/wait.ts";
import { http2 } from "./support/clients.ts";
import { createEchoService, createJournal, EchoDefinition, type EchoMessage } from "./support/echo-service.ts";
import { listen } from "./support/transports.ts";
import { grpcMessage } from "./support/wire.ts";

const { unary, expand } = EchoDefinition;
const journal = createJournal();

async function withServer(
  add: (server: GrpcServer) => unknown,
  use: (client: ReturnType<typeof createClient<typeof EchoDefinition>>, url: string) => Promise<void>,
  options: GrpcServerOptions = {},
): Promise<void> {
  const server = new GrpcServer({ onError: () => undefined, ...options });
  add(server);
  await using served = await listen(server);
  const channel = createChannel(served.address);
  try {
    await use(createClient(EchoDefinition, channel), `http://${served.address}`);
  } finally {
    channel.close();
  }
}

test("a unary handler may return a value or a promise, or respond later", async () => {
  const contexts: TransportCallContext[] = [];
  const handler = (request: EchoMessage, context: CallContext): EchoMessage | Promise<EchoMessage> => {
    if (request.text === "value") return { text: "at once" };
    if (request.text === "promise") return Promise.resolve({ text: "promised" });
    if (request.text === "throw") throw new ServerError(Status.NOT_FOUND, "thrown");
    assert(isTransportContext(context));
    contexts.push(context);
    return respondsLater as never;
  };
  await withServer(
    (server) => server.add({ unary }, { unary: handler }),
    async (client) => {
      assert.equal((await client.unary({ text: "value" })).text, "at once");
      assert.equal((await client.unary({ text: "promise" })).text, "promised");
      await assert.rejects(client.unary({ text: "throw" }), /NOT_FOUND: thrown/);
      const later = client.unary({ text: "later" });
      const failing = client.unary({ text: "fail later" });
      while (contexts.length < 2) await new Promise(setImmediate);
      contexts[0]!.respond({ text: "finally" });
      contexts[0]!.respond({ text: "twice does nothing" });
      contexts[1]!.fail(new ServerError(Status.ABORTED, "no"));
      contexts[1]!.respond({});
      assert.equal((await later).text, "finally");
      await assert.rejects(failing, /ABORTED: no/);
    },
  );
});

test("a handler that returns no message fails the call", async () => {
  await withServer(
    (server) => server.add({ unary }, { unary: () => undefined as never }),
    async (client) => {
      await assert.rejects(client.unary({}), (error: { code?: Status }) => error.code === Status.UNKNOWN);
    },
  );
});

test("a streaming handler that returns no iterable fails the call", async () => {
  await withServer(
    (server) => server.add({ expand }, { expand: () => undefined as never }),
    async (client) => {
      const iterator = client.expand({})[Symbol.asyncIterator]();
      await assert.rejects(iterator.next(), (error: { code?: Status }) => error.code === Status.UNKNOWN);
    },
  );
});

test("a broken invariant in a handler stops the process", () => {
  const module = (name: string): string => JSON.stringify(new URL(`../../../${name}.ts`, import.meta.url).href);
  const support = JSON.stringify(new URL("./support/memory-link.ts", import.meta.url).href);
  const wire = JSON.stringify(new URL("./support/wire.ts", import.meta.url).href);
  const script = `
    import { assert } from ${module("lib/assert")};
    import { MemoryLink } from ${support};
    import { dataFrame, grpcHeaders, grpcMessage, headersFrame } from ${wire};
    const path = "/test.Broken/Method";
    const method = { path, requestStream: false, responseStream: false, requestDeserialize: (bytes) => bytes };
    const link = MemoryLink.open({}, (server) =>
      server.add({ method }, { method: async () => assert(false, "one is not two") }));
    link.send(headersFrame(1, grpcHeaders(path), false), dataFrame(1, grpcMessage(Buffer.alloc(1)), true));
    setTimeout(() => process.exit(0), 5_000);`;
  const result = spawnSync(process.execPath, ["--input-type=module", "-e", script], { encoding: "utf8" });
  assert.notEqual(result.status, 0);
  assert.match(result.stderr, /InvariantError: one is not two/);
});

test("pre-encoded messages are sent unchanged", async () => {
  const text = "x".repeat(50_000);
  const bytes = Buffer.from(JSON.stringify({ text }));
  const message = new EncodedMessage([bytes.subarray(0, 10), bytes.subarray(10, 20_000), bytes.subarray(20_000)]);
  await withServer(
    (server) => server.add({ unary }, { unary: async () => message as never }),
    async (client) => assert.equal((await client.unary({})).text, text),
  );
});

test("responses of any size are sent, and an encoder that throws fails only its call", async () => {
  const responseSerialize = ({ sizeBytes = 0 }: EchoMessage): Uint8Array => {
    if (sizeBytes === 13) throw new Error("unlucky");
    return Buffer.from(JSON.stringify({ text: "e".repeat(sizeBytes) }));
  };
  const errors: unknown[] = [];
  await withServer(
    (server) => server.add({ unary: { ...unary, responseSerialize } }, { unary: (request: EchoMessage) => request }),
    async (client) => {
      for (const sizeBytes of [0, 1, 1000, 16_000, 16_384, 20_000, 70_000, 1_000_000]) {
        assert.equal((await client.unary({ sizeBytes })).text?.length, sizeBytes);
      }
      await assert.rejects(client.unary({ sizeBytes: 13 }), /INTERNAL/);
      assert.equal((await client.unary({ sizeBytes: 14 })).text?.length, 14);
      const many = Array.from({ length: 300 }, (_, i) => 100 + i * 37);
      const answers = await Promise.all(many.map((sizeBytes) => client.unary({ sizeBytes })));
      assert.deepEqual(
        answers.map(({ text }) => text!.length),
        many,
      );
    },
    { onError: (error) => errors.push(error) },
  );
  assert.equal(errors.length, 1);
});

test("a push source respects backpressure", async () => {
  const total = 3_000;
  let written = 0;
  let isHeldBack = 0;
  const source = (): PushSource<EchoMessage> => ({
    [pushTo](sink: MessageSink<EchoMessage>) {
      const more = (): void => {
        while (written < total) {
          written += 1;
          if (!sink.write({ text: `${written}`.padEnd(2000) }) && written < total) {
            isHeldBack += 1;
            return;
          }
        }
        sink.end();
      };
      sink.onReady = more;
      more();
    },
    [Symbol.asyncIterator]: () => assert.fail("a push source is not asked for messages"),
  });
  await withServer(
    (server) => server.add({ expand }, { expand: source }),
    async (client) => {
      let count = 0;
      for await (const { text } of client.expand({})) {
        count += 1;
        assert.equal(Number(text), count);
        if (count === 1) {
          await sleep(100);
          assert(written < total, "the source was not held back");
        }
      }
      assert.equal(count, total);
      assert(isHeldBack > 0);
    },
  );
});

test("a push source can fail, and detects cancellation through the signal", async () => {
  const aborted: string[] = [];
  await withServer(
    (server) =>
      server.add(
        { expand },
        {
          expand: (request: EchoMessage, context: CallContext): PushSource<EchoMessage> => ({
            [pushTo](sink: MessageSink<EchoMessage>) {
              sink.write({ text: "first" });
              if (request.text === "fail") sink.end(new ServerError(Status.DATA_LOSS, "gone"));
              context.signal.addEventListener("abort", () => {
                aborted.push(String((context.signal.reason as { kind?: string }).kind));
                assert.equal(sink.write({ text: "too late" }), false);
                sink.end();
              });
            },
            [Symbol.asyncIterator]: () => assert.fail(),
          }),
        },
      ),
    async (client) => {
      await assert.rejects(async () => {
        for await (const { text } of client.expand({ text: "fail" })) assert.equal(text, "first");
      }, /DATA_LOSS: gone/);
      for await (const _ of client.expand({})) break;
      while (aborted.length === 0) await new Promise(setImmediate);
      assert.deepEqual(aborted, ["cancelled"]);
    },
  );
});

test("a push source that throws, immediately or in a callback, fails only its own call", async () => {
  const throwing = (when: string): PushSource<EchoMessage> => ({
    [pushTo](sink: MessageSink<EchoMessage>) {
      if (when === "at once") throw new ServerError(Status.ABORTED, when);
      sink.onReady = () => {
        throw new ServerError(Status.ABORTED, when);
      };
      while (sink.write({ text: "x".repeat(5_000) }));
    },
    [Symbol.asyncIterator]: () => assert.fail(),
  });
  await withServer(
    (server) =>
      server.add({ expand, unary }, { expand: ({ text }) => throwing(text!), unary: () => ({ text: "fine" }) }),
    async (client) => {
      for (const when of ["at once", "later"]) {
        await assert.rejects(
          async () => {
            for await (const _ of client.expand({ text: when }));
          },
          new RegExp(`ABORTED: ${when}`),
        );
        assert.equal((await client.unary({})).text, "fine");
      }
    },
  );
});

test("an observer sees every call", async () => {
  const seen: string[] = [];
  await withServer(
    (server) => server.add(EchoDefinition, createEchoService(journal)),
    async (client) => {
      await client.unary({ text: "a" });
      await client.unary({ error: 5 }).catch(() => undefined);
      for await (const _ of client.expand({ count: 3 }));
    },
    {
      observer: {
        onStart: ({ name }) => seen.push(`start ${name}`),
        onMessage: ({ name }, direction, sizeBytes) => {
          assert(sizeBytes > 0);
          seen.push(`${direction} ${name}`);
        },
        afterCall: ({ name }, { code }, durationSeconds) => {
          assert(durationSeconds >= 0 && durationSeconds < 60);
          seen.push(`end ${name} ${code}`);
        },
      },
    },
  );
  const of = (name: string, ...events: string[]): string[] => events.map((event) => event.replace("*", name));
  assert.deepEqual(seen, [
    ...of("Unary", "start *", "received *", "sent *", "end * 0"),
    ...of("Unary", "start *", "received *", "end * 5"),
    ...of("Expand", "start *", "received *", "sent *", "sent *", "sent *", "end * 0"),
  ]);
});

test("call metrics count by method and code", async () => {
  const counts = new Map<string, number>();
  const key = (name: string, labels: object = {}): string => `${name} ${Object.values(labels).join(" ")}`;
  const add = (name: string, labels?: object) => (amount: number) =>
    void counts.set(key(name, labels), (counts.get(key(name, labels)) ?? 0) + amount);
  const metrics: Metrics = {
    counter: (name, labels) => ({ add: add(name, labels) }),
    gauge: () => ({ set: () => undefined }),
    histogram: (name, labels) => ({ observe: () => add(name, labels)(1) }),
  };
  await withServer(
    (server) => server.add(EchoDefinition, createEchoService(journal)),
    async (client) => {
      await client.unary({});
      await client.unary({ error: 5 }).catch(() => undefined);
      for await (const _ of client.expand({ count: 4 }));
    },
    { observer: createCallMetrics(metrics) },
  );
  assert.deepEqual(Object.fromEntries(counts), {
    "etcd_server_client_requests_total unary unknown": 2,
    "etcd_server_client_requests_total stream unknown": 1,
    "grpc_server_started_total unary test.Echo Unary": 2,
    "grpc_server_msg_received_total unary test.Echo Unary": 2,
    "grpc_server_msg_sent_total unary test.Echo Unary": 1,
    "grpc_server_handled_total unary test.Echo Unary OK": 1,
    "grpc_server_handled_total unary test.Echo Unary NotFound": 1,
    "grpc_server_handling_seconds unary test.Echo Unary": 2,
    "grpc_server_started_total server_stream test.Echo Expand": 1,
    "grpc_server_msg_received_total server_stream test.Echo Expand": 1,
    "grpc_server_msg_sent_total server_stream test.Echo Expand": 4,
    "grpc_server_handled_total server_stream test.Echo Expand OK": 1,
    "grpc_server_handling_seconds server_stream test.Echo Expand": 1,
  });
});

test("gzip requests are accepted, and responses are not compressed", async () => {
  const service = (server: GrpcServer): unknown => server.add(EchoDefinition, createEchoService(journal));
  const post = async (url: string, path: string, body: Buffer, more: Record<string, string>) => {
    const headers = { "content-type": "application/grpc", te: "trailers", ...more };
    return http2(url + path, { method: "POST", headers, body });
  };
  const text = "compressible ".repeat(1000);
  const packed = grpcMessage(gzipSync(JSON.stringify({ text })), 1);
  await withServer(service, async (_client, url) => {
    const { body, headers } = await post(url, "/test.Echo/Unary", packed, {
      "grpc-encoding": "gzip",
      "grpc-accept-encoding": "gzip",
    });
    assert.equal(JSON.parse(body.slice(5)).text, text);
    assert.equal(headers["grpc-encoding"], undefined);
    // Several messages of a stream, some compressed and some not, keep their order.
    const mixed = Buffer.concat([
      grpcMessage(gzipSync('{"text":"1"}'), 1),
      grpcMessage(Buffer.from('{"text":"2"}')),
      grpcMessage(gzipSync('{"text":"3"}'), 1),
    ]);
    const collected = await post(url, "/test.Echo/Collect", mixed, { "grpc-encoding": "gzip" });
    assert.equal(JSON.parse(collected.body.slice(5)).text, "123");
  });
});
