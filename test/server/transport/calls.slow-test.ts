// Tests the service contract on both this transport and a nice-grpc server. DESIGN.md lists the intended differences.
import assert from "node:assert/strict";
import { type TestContext, test } from "node:test";
import { type Channel, type Client, ClientError, createChannel, createClient, Metadata, Status } from "nice-grpc";
import { KVDefinition, PutRequest } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { sleep } from "../../support/wait.ts";
import {
  createEchoService,
  createJournal,
  EchoDefinition,
  type EchoJournal,
  type EchoMessage,
} from "./support/echo-service.ts";
import { type Transport, transports } from "./support/transports.ts";

interface Setting {
  readonly transport: Transport;
  readonly client: Client<typeof EchoDefinition>;
  readonly journal: EchoJournal;
  readonly channel: Channel;
}

/** One test per transport, each with its own server and client. */
function onEach(name: string, run: (setting: Setting, t: TestContext) => Promise<void>): void {
  for (const transport of transports) {
    test(`${transport.name}: ${name}`, async (t) => {
      const journal = createJournal();
      const served = await transport.serve(EchoDefinition, createEchoService(journal));
      const channel = createChannel(served.address, undefined, {
        "grpc.max_receive_message_length": 64 * 1024 * 1024,
        "grpc.max_send_message_length": 64 * 1024 * 1024,
      });
      try {
        await run({ transport, client: createClient(EchoDefinition, channel), journal, channel }, t);
      } finally {
        channel.close();
        await served[Symbol.asyncDispose]();
      }
    });
  }
}

async function statusOf(call: Promise<unknown>): Promise<[Status, string]> {
  const error: unknown = await call.then(
    () => assert.fail("the call was to fail"),
    (reason: unknown) => reason,
  );
  if (!(error instanceof ClientError)) throw error;
  return [error.code, error.details];
}

async function all<T>(iterable: AsyncIterable<T>): Promise<T[]> {
  const items: T[] = [];
  for await (const item of iterable) items.push(item);
  return items;
}

async function* each(...messages: EchoMessage[]): AsyncIterable<EchoMessage> {
  yield* messages;
}

onEach("sequential and concurrent unary calls succeed", async ({ client }) => {
  assert.deepEqual(await client.unary({ text: "one" }), { text: "one" });
  const many = Array.from({ length: 200 }, (_, i) => `call ${i}`);
  const answers = await Promise.all(many.map((text, i) => client.unary({ text, delayMs: (i % 7) * 3 })));
  assert.deepEqual(
    answers,
    many.map((text) => ({ text })),
  );
});

onEach("client, server and bidi streams carry their messages in order", async ({ client }) => {
  assert.equal((await client.collect(each({ text: "a" }, { text: "b" }, { text: "c" }))).text, "abc");
  assert.equal((await client.collect(each())).text, "");
  assert.deepEqual(await all(client.expand({ count: 0 })), []);
  assert.deepEqual(await all(client.chat(each())), []);
  const expanded = await all(client.expand({ text: "n", count: 50 }));
  assert.deepEqual(
    expanded.map(({ text }) => text),
    ["n", ...Array.from({ length: 49 }, (_, i) => `n#${i + 1}`)],
  );
  const chat = await all(client.chat(each({ text: "x", count: 2 }, { text: "y" }, { count: 0 }, { text: "z" })));
  assert.deepEqual(
    chat.map(({ text }) => text),
    ["x", "x#1", "y", "z"],
  );
});

onEach("a bidi call responds before the client half-closes", async ({ client }) => {
  const answered: string[] = [];
  let onAnswer = (): void => undefined;
  async function* requests(): AsyncIterable<EchoMessage> {
    for (const text of ["one", "two", "three"]) {
      const isAnswered = new Promise<void>((resolve) => {
        onAnswer = resolve;
      });
      yield { text };
      await isAnswered;
    }
  }
  for await (const { text } of client.chat(requests())) {
    answered.push(text ?? "");
    onAnswer();
  }
  assert.deepEqual(answered, ["one", "two", "three"]);
});

onEach("every status code and message reaches the client, for every call type", async ({ client }) => {
  for (let code = 1; code <= 16; code++) {
    const request: EchoMessage = { error: code, errorText: `failed with ${code}` };
    const expected = [code, `failed with ${code}`];
    assert.deepEqual(await statusOf(client.unary(request)), expected);
    assert.deepEqual(await statusOf(client.collect(each(request))), expected);
    assert.deepEqual(await statusOf(all(client.expand({ ...request, count: code % 3 }))), expected);
    assert.deepEqual(await statusOf(all(client.chat(each(request)))), expected);
  }
});

onEach("status messages preserve every character", async ({ client }) => {
  for (const errorText of ["", "100 % sure", "Grüße, 世界 \u{1f510}", 'quotes " and \\ back', "tab\tand\nnewline"]) {
    assert.deepEqual(await statusOf(client.unary({ error: Status.ABORTED, errorText })), [Status.ABORTED, errorText]);
  }
});

onEach(
  "other errors become UNKNOWN without exposing their message; AbortError becomes CANCELLED",
  async ({ client }) => {
    const [unknownCode, unknownText] = await statusOf(client.unary({ error: "bug" }));
    assert.equal(unknownCode, Status.UNKNOWN);
    assert(!unknownText.includes("secret"), unknownText);
    assert.deepEqual(await statusOf(client.unary({ error: "abort" })), [
      Status.CANCELLED,
      "The operation was cancelled",
    ]);
    assert.deepEqual(await statusOf(all(client.expand({ error: "abort", count: 2 }))), [
      Status.CANCELLED,
      "The operation was cancelled",
    ]);
  },
);

onEach("request metadata reaches the handler", async ({ client }) => {
  const metadata = Metadata({ "x-text": "plain", "x-many": ["a", "b"] });
  assert.equal((await client.unary({ metadata: "x-text" }, { metadata })).text, "plain");
  assert.equal((await client.unary({ metadata: "x-many" }, { metadata })).text, "a, b");
  for (const reserved of ["grpc-timeout", "content-type", "te", "grpc-accept-encoding", ":path"]) {
    assert.equal((await client.unary({ metadata: reserved }, { metadata })).text, "", reserved);
  }
});

onEach("cancelling a call aborts its handler's signal", async ({ client, journal }) => {
  for (const start of [
    (signal: AbortSignal) => client.unary({ waitForAbort: true }, { signal }),
    (signal: AbortSignal) => client.collect(each({ waitForAbort: true }), { signal }),
    (signal: AbortSignal) => all(client.expand({ waitForAbort: true }, { signal })),
    (signal: AbortSignal) => all(client.chat(each({ waitForAbort: true }), { signal })),
  ]) {
    journal.events.length = 0;
    const ac = new AbortController();
    const call = start(ac.signal);
    await journal.until("waiting");
    ac.abort();
    await assert.rejects(call, { name: "AbortError" });
    await journal.until("aborted");
  }
});

onEach("a generator is closed when its client disconnects", async ({ client, journal }) => {
  const iterator = client.expand({ text: "x", sizeBytes: 100_000, count: 1_000_000 })[Symbol.asyncIterator]();
  await iterator.next();
  await iterator.return?.();
  await journal.until("expand ended");
  assert(journal.events.length < 500, `${journal.events.length} messages were produced after the client disconnected`);
});

onEach("a deadline ends the call and aborts the handler", async ({ client, journal }) => {
  // nice-grpc's client has no deadline option, so set `grpc-timeout` directly.
  const metadata = Metadata();
  metadata.set("grpc-timeout", "50m");
  // Retry if the deadline expired before the handler started.
  while (!journal.events.includes("waiting")) {
    const [code] = await statusOf(client.unary({ waitForAbort: true }, { metadata }));
    assert.equal(code, Status.DEADLINE_EXCEEDED);
  }
  await journal.until("aborted");
  const [streamCode] = await statusOf(all(client.expand({ count: 3, waitForAbort: true }, { metadata })));
  assert.equal(streamCode, Status.DEADLINE_EXCEEDED);
  metadata.set("grpc-timeout", "10S");
  assert.equal((await client.unary({ text: "in time" }, { metadata })).text, "in time");
});

test("a slow call is acknowledged on request, and still ends with its status", async () => {
  await using served = await transports[0]!.serve(EchoDefinition, createEchoService(createJournal()));
  const channel = createChannel(served.address);
  using _closing = { [Symbol.dispose]: () => channel.close() };
  const client = createClient(EchoDefinition, channel);
  const acks: (string | undefined)[] = [];
  const onHeader = (header: Metadata): number => acks.push(header.get("quorate-ack-after"));
  await client.unary({ text: "plain" }, { onHeader });
  await client.unary({ text: "quick" }, { onHeader, metadata: Metadata({ "quorate-ack-after": "1H" }) });
  const metadata = Metadata({ "quorate-ack-after": "1m", "grpc-timeout": "100m" });
  const [code] = await statusOf(client.unary({ waitForAbort: true }, { onHeader, metadata }));
  assert.equal(code, Status.DEADLINE_EXCEEDED);
  assert.deepEqual(acks, [undefined, "supported", "supported"]);
});

onEach("large messages are delivered in both directions, and oversized ones are rejected", async ({ client }) => {
  const text = "m".repeat(1_500_000);
  assert.equal((await client.unary({ text })).text?.length, text.length);
  assert.equal((await client.collect(each({ text }, { text }))).text?.length, 2 * text.length);
  const [code, details] = await statusOf(client.unary({ text: "m".repeat(2 * 1024 * 1024) }));
  assert.equal(code, Status.RESOURCE_EXHAUSTED);
  assert.match(details, /eceived message larger than max \(2097163 vs\.? 2097152\)/);
  assert.equal((await client.unary({ sizeBytes: 8_000_000 })).text?.length, 8_000_000);
});

onEach("a slow client applies backpressure to the handler", async ({ client, journal }) => {
  const iterator = client.expand({ sizeBytes: 10_000, count: 5_000 })[Symbol.asyncIterator]();
  await iterator.next();
  await sleep(300);
  const sent = journal.events.length;
  assert(sent < 4_000, `${sent} messages of 10 kB were produced for a client that is not reading`);
  let count = 1;
  while ((await iterator.next()).done !== true) count += 1;
  assert.equal(count, 5_000);
});

onEach("unknown methods and services are UNIMPLEMENTED", async ({ channel }) => {
  const other = createClient({ unary: { ...EchoDefinition.unary, path: "/test.Echo/Nothing" } } as const, channel);
  assert.equal((await statusOf(other.unary({})))[0], Status.UNIMPLEMENTED);
  const nowhere = createClient({ unary: { ...EchoDefinition.unary, path: "/test.Nowhere/Unary" } } as const, channel);
  assert.equal((await statusOf(nowhere.unary({})))[0], Status.UNIMPLEMENTED);
});

onEach("a request that cannot be decoded is INTERNAL", async ({ channel }) => {
  const raw = { ...EchoDefinition.unary, requestSerialize: () => Buffer.from("{") };
  const client = createClient({ unary: raw } as const, channel);
  assert.equal((await statusOf(client.unary({})))[0], Status.INTERNAL);
});

for (const transport of transports) {
  test(`${transport.name}: generated definitions, with responses that name only some fields`, async () => {
    const seen: string[] = [];
    const served = await transport.serve(
      { ...KVDefinition, methods: { put: KVDefinition.methods.put, range: KVDefinition.methods.range } },
      {
        async put(request, { peer }) {
          seen.push(Buffer.from(request.key).toString());
          assert.match(peer, /^127\.0\.0\.1:\d+$/);
          return { header: { revision: 7n } };
        },
        async range() {
          return {};
        },
      },
    );
    const channel = createChannel(served.address);
    try {
      const client = createClient(KVDefinition, channel);
      const put = await client.put(PutRequest.fromPartial({ key: Buffer.from("k"), value: Buffer.alloc(1000) }));
      assert.equal(put.header?.revision, 7n);
      assert.deepEqual((await client.range({})).kvs, []);
      assert.deepEqual(seen, ["k"]);
    } finally {
      channel.close();
      await served[Symbol.asyncDispose]();
    }
  });
}
