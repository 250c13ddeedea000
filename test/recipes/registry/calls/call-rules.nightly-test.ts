// Generates sequences of calls by name over real connections, and compares each attempt with call-model.ts. Every sequence
// runs twice, with other paths, bodies, signals and `Retry-After`, none of which may change anything.
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import * as grpc from "@grpc/grpc-js";
import { createRandom, type SeededRandom } from "../../../../lib/seeded-random.ts";
import { globalClock } from "../../../../lib/time/global-clock.ts";
import { Registry, type ServiceCallOptions, type ServiceRequestInit } from "../../../../recipes/index.ts";
import type { Client, QuorateError } from "../../../../sdk/index.ts";
import { iterations } from "../../../support/iterations.ts";
import { searchSeed } from "../../../support/seed.ts";
import { eachTarget } from "../../support.ts";
import { type Backend, deadAddress, ledgerDefinition, startGrpc, startHttp } from "../backends.ts";
import { CallModel, type Fault, type ModelCall, type Trace } from "./call-model.ts";

const oneOf = <T>(random: SeededRandom, items: readonly T[]): T => items[random.below(items.length)]!;

/** The call in flight, which the instances consult. */
interface Script extends ModelCall {
  /** Draws whatever no rule may depend on. */
  readonly noise: SeededRandom;
  /** Records that an instance has received the request, and returns its fault. An expiry has happened by then. */
  receive(instance: number): Promise<Fault>;
}

interface Protocol {
  readonly faults: readonly Fault[];
  /** Starts an instance. */
  serve(instance: number): Promise<Backend>;
  /** `call` resolves with a {@link Trace.result}. */
  open(
    registry: Registry,
    service: string,
    options: ServiceCallOptions,
  ): { call(script: Script): Promise<string>; close(): unknown };
}

const statuses: Partial<Record<Fault, readonly number[]>> = {
  ok: [200, 201, 204],
  clientError: [400, 404, 408, 409, 421, 429],
  serverError: [500, 501, 505],
  unavailable: [502, 503, 504],
};
const paths = ["/", "/checkout", "/orders/ID", "/avatars/NAME", "/graphql", "/poll?after=ID"];
const bodies = ["", "text", '{"query":"{ a }"}', '{"query":"mutation { pay }"}'];

/** A stream that stays open until the request has arrived, so that it cannot be sent again. */
function openStream(body: string): { readonly stream: ReadableStream; readonly end: () => void } {
  const { readable, writable } = new TransformStream();
  const writer = writable.getWriter();
  void writer.write(Buffer.from(body));
  return { stream: readable, end: () => void writer.close() };
}

function drawRequest({ isRepeatable, noise }: Script) {
  const isStreamed = !isRepeatable && noise.below(20) === 0;
  const method = isStreamed
    ? "PUT"
    : oneOf(noise, ["GET", "HEAD", "OPTIONS", "PUT", "DELETE", "POST", "POST", "PATCH"]);
  const isDefault = isStreamed || isRepeatable === (method !== "POST" && method !== "PATCH");
  const body = method === "GET" || method === "HEAD" ? undefined : oneOf(noise, isStreamed ? ["part"] : bodies);
  const headers = { accept: oneOf(noise, ["*/*", "application/graphql-response+json"]) };
  const init: ServiceRequestInit = {
    method,
    headers,
    idempotent: isDefault ? undefined : isRepeatable,
    duplex: "half",
  };
  const name = oneOf(noise, ["ann", "bob", "cy", "di", "ed", "flo"]);
  const path = oneOf(noise, paths)
    .replace("ID", String(noise.below(1000)))
    .replace("NAME", name);
  return { path, init, body, isStreamed };
}

function http(t: TestContext): Protocol {
  let current: {
    script: Script;
    body: string;
    abort: () => void;
    endBody: (() => void) | undefined;
    isIntact: boolean;
  };
  // A `timeout` fires the attempt's timer, which must be that of 5 minutes whether or not the call has a signal.
  let fireTimeout: (() => void) | undefined;
  const { setTimer } = globalClock;
  t.mock.method(globalClock, "setTimer", (...args: Parameters<typeof setTimer>) => {
    if (args[0] === 300_000) fireTimeout = args[1];
    return setTimer(...args);
  });
  const serve = (instance: number) =>
    startHttp(async (request, response) => {
      const { script, endBody } = current;
      current.endBody = undefined;
      endBody?.();
      current.isIntact &&= (await text(request)) === current.body;
      const fault = await script.receive(instance);
      if (fault === "abort") return current.abort();
      if (fault === "timeout" && fireTimeout !== undefined) return fireTimeout();
      if (fault === "reset" || fault === "timeout") return request.socket.destroy();
      const retryAfter = oneOf(script.noise, [undefined, "0", "30", "Fri, 01 Jan 2100 00:00:00 GMT"]);
      if (retryAfter !== undefined) response.setHeader("retry-after", retryAfter);
      return response.writeHead(oneOf(script.noise, statuses[fault]!)).end();
    });
  const open: Protocol["open"] = (registry, service, options) => {
    const fetch = registry.createFetch({ ...options, serviceHosts: { billing: service } });
    const call = async (script: Script): Promise<string> => {
      const { path, init, body, isStreamed } = drawRequest(script);
      const controller = new AbortController();
      const streamed = isStreamed ? openStream(body!) : undefined;
      const reason = new DOMException("", oneOf(script.noise, ["AbortError", "TimeoutError"]));
      const abort = (): void => controller.abort(reason);
      current = { script, body: body ?? "", abort, endBody: streamed?.end, isIntact: true };
      fireTimeout = undefined;
      const signal = script.faults.includes("abort") || script.noise.below(2) === 0 ? controller.signal : null;
      try {
        const response = await fetch(`http://billing${path}`, {
          ...init,
          signal,
          body: streamed?.stream ?? body ?? null,
        });
        await response.text();
        return Object.entries(statuses).find(([, codes]) => codes.includes(response.status))![0];
      } catch (error) {
        if (error === reason) return "abort";
        const { code, outcome } = error as QuorateError;
        const results: Record<string, string> = {
          "CONNECTION_FAILED notApplied": "refused",
          "CONNECTION_FAILED unknown": "reset",
          "ATTEMPT_TIMEOUT unknown": "timeout",
        };
        return results[`${code} ${outcome}`] ?? String(error);
      } finally {
        assert(current.isIntact, "an instance received another body");
      }
    };
    return { call, close: () => fetch.close() };
  };
  return { faults: ["clientError", "serverError", "unavailable", "reset", "timeout", "abort"], serve, open };
}

const { status } = grpc;
const grpcCodes: Partial<Record<Fault, readonly grpc.status[]>> = {
  clientError: [status.INVALID_ARGUMENT, status.NOT_FOUND, status.RESOURCE_EXHAUSTED, status.ABORTED],
  serverError: [status.UNKNOWN, status.UNIMPLEMENTED, status.INTERNAL, status.DATA_LOSS],
  // grpc-js reports a broken connection and an elapsed `attemptTimeout` with these codes.
  reset: [status.UNAVAILABLE],
  timeout: [status.DEADLINE_EXCEEDED],
  final: [status.UNAVAILABLE],
};

function grpcChannel(): Protocol {
  let current: { script: Script; cancel: () => void };
  const serve = (instance: number) =>
    startGrpc(async (_, reply) => {
      const { script, cancel } = current;
      const fault = await script.receive(instance);
      if (fault === "abort") return cancel();
      if (fault === "ok") return reply(null, fault);
      const metadata = new grpc.Metadata();
      const pushback = oneOf(script.noise, fault === "final" ? ["-1", "soon"] : [undefined, "0", "30000"]);
      if (pushback !== undefined) metadata.set("grpc-retry-pushback-ms", pushback);
      reply({ code: oneOf(script.noise, grpcCodes[fault]!), details: fault, metadata });
    });
  const open: Protocol["open"] = (registry, service, options) => {
    const channel = registry.createGrpcChannel(grpc, service, {
      ...options,
      definition: ledgerDefinition,
      attemptTimeout: "1m",
    });
    const client = new grpc.Client(service, grpc.credentials.createInsecure(), { channelOverride: channel });
    const call = (script: Script) =>
      new Promise<string>((resolve) => {
        const { path, requestSerialize, responseDeserialize } =
          ledgerDefinition[script.isRepeatable ? "get" : "charge"];
        const limit = oneOf(script.noise, [{}, { deadline: Date.now() + 3_600_000 }]);
        // A grpc-js server takes a request that deserializes to an empty string for a missing one.
        const request = oneOf(script.noise, bodies.slice(1));
        const pending = client.makeUnaryRequest(
          path,
          requestSerialize,
          responseDeserialize,
          request,
          limit,
          (error) => {
            if (error === null) resolve("ok");
            else if (error.code === status.CANCELLED) resolve("abort");
            else if (error.details.startsWith("failed to connect")) resolve("refused");
            else resolve(error.details.endsWith("no longer registered") ? "reset" : error.details);
          },
        );
        current = { script, cancel: () => pending.cancel() };
      });
    return { call, close: () => channel.close() };
  };
  return { faults: ["clientError", "serverError", "final", "reset", "timeout", "abort"], serve, open };
}

function sockets(): Protocol {
  let current: Script;
  const serve = async (instance: number): Promise<Backend> => {
    const server = createServer(async (socket) => socket.end((await current.receive(instance)) === "ok" ? "ok" : ""));
    await once(server.listen(0, "127.0.0.1"), "listening");
    const { port } = server.address() as AddressInfo;
    return { port, address: `127.0.0.1:${port}`, [Symbol.dispose]: () => void server.close() };
  };
  const open: Protocol["open"] = (registry, service, options) => {
    const connector = registry.createConnector({ ...options, serviceHosts: { billing: service } });
    const call = (script: Script): Promise<string> => {
      current = script;
      return text(connector.connect("billing")).then(
        (received) => received || "reset",
        (error: NodeJS.ErrnoException) => (error.code === "ECONNREFUSED" ? "refused" : String(error)),
      );
    };
    return { call, close: () => connector.close() };
  };
  return { faults: ["reset"], serve, open };
}

interface Sequence {
  readonly reachable: readonly boolean[];
  readonly calls: readonly ModelCall[];
}

/** Each sequence has a few kinds of fault at its own rate, so that some reach ejections and the end of the budget. */
function drawSequence(random: SeededRandom, { faults }: Protocol, canRepeat: boolean): Sequence {
  const reachable = Array.from({ length: 1 + random.below(4) }, () => random.below(5) > 0);
  const kinds = Array.from({ length: 3 }, () => oneOf(random, faults));
  const rate = oneOf(random, [0.4, 0.8, 0.95]);
  const drawFault = (): Fault =>
    random.below(25) === 0 ? "expiry" : random.next() < rate ? oneOf(random, kinds) : "ok";
  const calls = Array.from({ length: reachable.includes(true) ? 30 : 3 }, () => ({
    isRepeatable: canRepeat && random.below(3) > 0,
    faults: [drawFault(), drawFault(), drawFault()],
  }));
  return { reachable, calls };
}

interface Service {
  readonly client: Client;
  readonly name: string;
  readonly backends: readonly Backend[];
}

/** Registers the instances of `sequence`, and makes its calls with a new caller. */
async function run(
  protocol: Protocol,
  { client, name, backends }: Service,
  sequence: Sequence,
  noise: SeededRandom,
): Promise<Trace[]> {
  const keyOf = (instance: number): string => `services/${name}/${instance}`;
  const register = (isReachable: boolean, id: number) =>
    client.kv.put(
      keyOf(id),
      JSON.stringify({ Op: 0, Addr: isReachable ? backends[id]!.address : deadAddress(id + 1) }),
    );
  await Promise.all(sequence.reachable.map(register));
  let listed = sequence.reachable.length;
  let picked: number[] = [];
  let onChange = (): void => undefined;
  const caller = protocol.open(new Registry(client), name, {
    strategy: (candidates) => {
      picked.push(Number(candidates[0]!.endpoint.id));
      return candidates[0]!;
    },
    filter: () => {
      onChange();
      return true;
    },
    ejection: { duration: "1h", maxDuration: "1h" },
    retry: { backoff: 1 },
    connectTimeout: "1m",
  });
  const expire = async (instance: number): Promise<void> => {
    listed -= 1;
    await Promise.all([new Promise<void>((resolve) => (onChange = resolve)), client.kv.delete(keyOf(instance))]);
  };
  const traces: Trace[] = [];
  try {
    for (const call of sequence.calls) {
      picked = [];
      const received: number[] = [];
      const receive = async (instance: number): Promise<Fault> => {
        const fault = call.faults[received.push(instance) - 1] ?? "ok";
        if (fault === "expiry" && listed > 1) await expire(instance);
        return fault === "expiry" ? "ok" : fault;
      };
      traces.push({ picked, received, result: await caller.call({ ...call, noise, receive }) });
      // A success is recorded when the response has closed.
      await setImmediate();
    }
  } finally {
    await caller.close();
  }
  return traces;
}

eachTarget(
  (world) => {
    async function check(t: TestContext, protocol: Protocol, canRepeat: boolean): Promise<void> {
      const seed = searchSeed();
      const random = createRandom(seed);
      const client = await world.connect();
      const backends = await Promise.all([0, 1, 2, 3].map(protocol.serve));
      for (const backend of backends) t.after(backend[Symbol.dispose]);
      const found = { sentTwice: 0, dependsOnNoise: 0, differsFromModel: 0 };
      let example: string | undefined;
      for (let index = 0; index < iterations(24, 500); index++) {
        const sequence = drawSequence(random, protocol, canRepeat);
        const runWith = (label: string) =>
          run(
            protocol,
            { client, name: `${world.prefix()}billing`, backends },
            sequence,
            random.fork(`${index} ${label}`),
          );
        const [traces, again] = [await runWith("first"), await runWith("second")];
        const model = new CallModel(sequence.reachable);
        const expected = sequence.calls.map((call) => model.call(call));
        if (!isDeepStrictEqual(traces, again)) found.dependsOnNoise += 1;
        for (const actual of [traces, again]) {
          found.sentTwice += actual.filter(
            ({ received }, at) => !sequence.calls[at]!.isRepeatable && received.length > 1,
          ).length;
          const at = actual.findIndex((trace, each) => !isDeepStrictEqual(trace, expected[each]));
          if (at < 0) continue;
          found.differsFromModel += 1;
          const { reachable, calls } = sequence;
          example ??= JSON.stringify({
            seed,
            index,
            at,
            reachable,
            ...calls[at],
            actual: actual[at],
            expected: expected[at],
          });
        }
      }
      assert.deepEqual(
        found,
        { sentTwice: 0, dependsOnNoise: 0, differsFromModel: 0 },
        `${JSON.stringify(found)}: ${example}`,
      );
    }

    test("fetch follows the rules", (t) => check(t, http(t), true));
    test("a gRPC channel follows the rules", (t) => check(t, grpcChannel(), true));
    test("sockets follow the rules", (t) => check(t, sockets(), false));
  },
  { isAlone: true },
);
