// A call must end in the same way with and without middleware. Each fault hits the first attempt of a put and of a get,
// on a member and behind a proxy. A write is sent again, or reported as not applied, only if the fault proves that it was not.
import assert from "node:assert/strict";
import { constants } from "node:http2";
import { describe, test } from "node:test";
import { gzipSync } from "node:zlib";
import type { ClientMiddleware } from "nice-grpc";
import type { Clock } from "../../../lib/time/clock.ts";
import { globalClock } from "../../../lib/time/global-clock.ts";
import { AuthenticateResponse, PutResponse } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { grpcStatus } from "../../../sdk/connection/grpc-status.ts";
import { type Client, type ClientOptions, connect, type QuorateError } from "../../../sdk/index.ts";
import { lenientLiveness } from "../harness.ts";
import { type ScriptedCall, ScriptedServer } from "../scripted-server.ts";

const timeoutMs = 12_000;
const maxReceiveBytes = 1000;
const grpcHeaders = { ":status": 200, "content-type": "application/grpc" };

interface Run {
  readonly server: ScriptedServer;
  readonly client: Client;
  /** A valid response to a put and to a get. */
  readonly response: Uint8Array;
  abort(): void;
  /** Skips to the end of the call's timeout. */
  expire(): void;
}

interface Fault {
  readonly name: string;
  /** Runs instead of the server's response to the first attempt. */
  readonly onRequest?: (call: ScriptedCall, run: Run) => unknown;
  readonly beforeCall?: (run: Run) => unknown;
  /** Runs in the tick in which the call was made. */
  readonly afterCall?: (run: Run) => unknown;
  readonly options?: Partial<ClientOptions>;
  /** Where the fault may be taken as proof that a write was not applied. Default: nowhere. */
  readonly isDefinite?: "always" | "onMember" | undefined;
  /** What a put must result in, as `code outcome requests`. */
  readonly expected?: string | undefined;
}

/** Resolves once the client has read all that was sent. A PING overtakes queued frames, so one is not enough. */
async function roundTrip({ stream: { session } }: ScriptedCall): Promise<void> {
  for (let count = 0; count < 2; count++) await new Promise((resolve) => session!.ping(resolve));
}

/** How much of the response is sent before a fault. */
const stages: { readonly [name: string]: (call: ScriptedCall, run: Run) => void } = {
  "before headers": () => undefined,
  "after headers": (call) => call.sendHeaders(),
  "after a message": (call, { response }) => call.send(response),
};

const atEachStage = ({ name, onRequest, ...rest }: Fault): Fault[] =>
  Object.entries(stages).map(([stage, send]) => ({
    ...rest,
    name: `${name} ${stage}`,
    async onRequest(call, run) {
      send(call, run);
      await roundTrip(call);
      await onRequest?.(call, run);
    },
  }));

const indeterminate = "INDETERMINATE unknown 1";
/** A server returns these before it applies a request. */
const definiteStatuses = new Set([
  ...["invalidArgument", "notFound", "alreadyExists", "permissionDenied", "resourceExhausted"],
  ...["failedPrecondition", "outOfRange", "unimplemented", "unauthenticated"],
]);

const statuses = [...Object.entries(grpcStatus).slice(1), ["undefined", 99] as const].flatMap(([name, code]) =>
  atEachStage({
    name: `status ${name}`,
    onRequest: (call) => call.end(code, "scripted"),
    isDefinite: definiteStatuses.has(name) ? "always" : undefined,
    expected: name === "permissionDenied" ? "PERMISSION_DENIED notApplied 1" : undefined,
  }),
);

/** Texts that grpc-js or a proxy also generates, which must not be trusted if they come from the server. */
const texts = [
  "Stream refused by server",
  "No connection established",
  "no healthy upstream",
  "Call cancelled",
].flatMap((text) =>
  atEachStage({ name: `the text ${text}`, onRequest: (call) => call.end(14, text), expected: indeterminate }),
);

const resets = Array.from({ length: constants.NGHTTP2_HTTP_1_1_REQUIRED + 1 }, (_, code) =>
  atEachStage({
    name: `RST_STREAM ${code}`,
    onRequest: ({ stream }, { server }) => server.reset(stream.id!, code),
    ...(code === constants.NGHTTP2_REFUSED_STREAM ? { isDefinite: "onMember" } : { expected: indeterminate }),
  }),
).flat();

const httpErrors = [200, 302, 400, 401, 403, 404, 413, 429, 500, 502, 503, 504].flatMap((status) =>
  ["", "<html>An error page</html>"].map(
    (body): Fault => ({
      name: `HTTP ${status} ${body === "" ? "without" : "with"} a body`,
      onRequest({ stream }) {
        stream.respond({ ":status": status, "content-type": "text/html" }, { endStream: body === "" });
        if (body !== "") stream.end(body);
      },
      expected: indeterminate,
    }),
  ),
);

const frameOf = (flag: number, message: Uint8Array): Buffer =>
  Buffer.concat([Buffer.from([flag, 0, 0, 0, message.length]), message]);

function answerEncoded(call: ScriptedCall, encoding: string, message: Uint8Array): void {
  call.sendHeaders({ "grpc-encoding": encoding });
  call.stream.write(frameOf(1, message));
  call.end();
}

const malformed: { readonly [name: string]: NonNullable<Fault["onRequest"]> } = {
  "OK without headers": (call) => call.end(),
  "OK without a message"(call) {
    call.sendHeaders();
    call.end();
  },
  "two messages"(call, { response }) {
    call.send(response);
    call.answer(response);
  },
  "two messages without a status"(call, { response }) {
    call.send(response);
    call.send(response);
  },
  "an oversized message": (call) => call.answer(new Uint8Array(maxReceiveBytes + 1)),
  "a message that decompresses beyond the limit": (call) =>
    answerEncoded(call, "gzip", gzipSync(new Uint8Array(maxReceiveBytes + 1))),
  "invalid gzip data": (call, { response }) => answerEncoded(call, "gzip", response),
  "an unsupported encoding": (call, { response }) => answerEncoded(call, "zstd", response),
  "half a message"(call, { response }) {
    call.sendHeaders();
    call.stream.write(frameOf(0, response).subarray(0, 7));
    call.end();
  },
  "no trailers"({ stream }, { response }) {
    stream.respond(grpcHeaders);
    stream.end(frameOf(0, response));
  },
};

const endings: { readonly [name: string]: (run: Run) => unknown } = {
  abort: (run) => run.abort(),
  timeout: (run) => run.expire(),
  "closing the client": ({ client }) => client.close(),
};

const credentials = { username: "user", password: "password" };

const faults: readonly Fault[] = [
  { name: "none", onRequest: (call, { response }) => call.answer(response), expected: "OK applied 1" },
  {
    name: "none, with compression",
    onRequest: (call, { response }) => answerEncoded(call, "gzip", gzipSync(response)),
    expected: "OK applied 1",
  },
  ...statuses,
  ...texts,
  ...resets,
  ...httpErrors,
  ...Object.entries(malformed).map(([name, onRequest]) => ({ name, onRequest, expected: indeterminate })),
  {
    name: "an undecodable message",
    onRequest: (call) => call.answer(Buffer.from([10, 9])),
    expected: "INTERNAL applied 1",
  },
  ...atEachStage({ name: "a closed socket", onRequest: (_, { server }) => server.cut(), expected: indeterminate }),
  ...atEachStage({
    name: "GOAWAY with an error",
    onRequest: ({ stream }, { server }) => server.goaway(constants.NGHTTP2_INTERNAL_ERROR, stream.id!),
    expected: indeterminate,
  }),
  {
    name: "GOAWAY that includes the call",
    async onRequest(call, { server, response }) {
      await roundTrip(call);
      server.goaway(constants.NGHTTP2_NO_ERROR, call.stream.id!);
      call.answer(response);
    },
    expected: "OK applied 1",
  },
  {
    name: "GOAWAY that excludes the call",
    onRequest: ({ stream }, { server }) => server.goaway(constants.NGHTTP2_NO_ERROR, stream.id! - 2),
    isDefinite: "always",
    expected: "OK applied 2",
  },
  ...Object.entries(endings).flatMap(([name, end]): Fault[] => [
    ...(name === "timeout" ? [] : [{ name: `${name} before the call`, beforeCall: end }]),
    ...atEachStage({ name, onRequest: (_, run) => end(run) }),
  ]),
  { name: "abort as the call starts", afterCall: (run) => run.abort() },
  {
    name: "no leader",
    onRequest: (call) => call.end(grpcStatus.unavailable, "etcdserver: no leader"),
    isDefinite: "always",
  },
  {
    name: "an expired token",
    options: { credentials },
    onRequest: (call) => call.end(grpcStatus.unauthenticated, "etcdserver: invalid auth token"),
    isDefinite: "always",
    expected: "OK applied 2",
  },
  {
    name: "a rejected fixed token",
    options: { token: "fixed" },
    onRequest: (call) => call.end(grpcStatus.unauthenticated, "etcdserver: invalid auth token"),
    isDefinite: "always",
  },
  { name: "an oversized request", options: { channelOptions: { "grpc.max_send_message_length": 20 } } },
];

const passThrough: ClientMiddleware = (call, options) => call.next(call.request, options);

/** Returns the real clock, and a function that lets the timeout of the latest call expire. */
function createClock(): { clock: Clock; expire(): void } {
  let skippedMs = 0;
  let onTimeout: (() => void) | undefined;
  const setTimer: Clock["setTimer"] = (delayMs, callback, options) => {
    if (delayMs > timeoutMs / 2 && delayMs <= timeoutMs) onTimeout = callback;
    return globalClock.setTimer(delayMs, callback, options);
  };
  const expire = (): void => {
    skippedMs += timeoutMs;
    onTimeout!();
  };
  return { clock: { ...globalClock, nowMs: () => globalClock.nowMs() + skippedMs, setTimer }, expire };
}

async function observe(fault: Fault, method: "Put" | "Range", isMember: boolean, middleware: ClientMiddleware[]) {
  await using server = await ScriptedServer.start();
  if (isMember) server.identifyAsMember();
  const { header } = server;
  let logins = 0;
  server.on("/etcdserverpb.Auth/Authenticate", (call) =>
    call.answer(AuthenticateResponse.encode({ header, token: `token${++logins}` }).finish()),
  );
  const { clock, expire } = createClock();
  await using client = await connect({
    endpoints: server.endpoint,
    ...lenientLiveness,
    ...{ clock, maxReceiveBytes, middleware, retry: { backoff: 1 } },
    ...fault.options,
  });
  const controller = new AbortController();
  const response = PutResponse.encode(PutResponse.fromPartial({ header })).finish();
  const run: Run = { server, client, response, abort: () => controller.abort(), expire };
  const requests: unknown[] = [];
  server.on(`/etcdserverpb.KV/${method}`, (call, message) => {
    const { ":authority": _, "grpc-timeout": timeout, ...headers } = call.metadata;
    requests.push({ headers, timeoutUnit: String(timeout).at(-1), message: Buffer.from(message).toString("hex") });
    if (requests.length === 1) void fault.onRequest?.(call, run);
    else call.answer(response);
  });

  await fault.beforeCall?.(run);
  const key = "a key of more than twenty bytes";
  const options = { timeout: timeoutMs, signal: controller.signal };
  const calling = method === "Put" ? client.kv.put(key, "1", options) : client.kv.get(key, options);
  fault.afterCall?.(run);
  const result = await calling.then(
    () => ({ code: "OK", outcome: "applied", message: "" }),
    ({ name, code, outcome, retryable, grpcStatus, message }: QuorateError) => ({
      ...{ name, code, outcome, retryable, grpcStatus },
      message: message.replaceAll(server.endpoint, "ENDPOINT").replace(/\d+ ms/, "N ms"),
    }),
  );
  return { ...result, requests: [...requests] };
}

describe("a fault ends a call in the same way with and without middleware", { concurrency: 4 }, () => {
  for (const fault of faults) {
    test(`fault: ${fault.name}`, async () => {
      for (const isMember of [true, false]) {
        for (const method of ["Put", "Range"] as const) {
          const seen = await observe(fault, method, isMember, []);
          const label = `${method} ${isMember ? "on a member" : "behind a proxy"}: ${JSON.stringify(seen)}`;
          assert.deepEqual(await observe(fault, method, isMember, [passThrough]), seen);
          if (method === "Range") continue;
          const { code, outcome, requests } = seen;
          if (fault.expected !== undefined)
            assert.equal(`${code} ${outcome} ${requests.length}`, fault.expected, label);
          if (fault.isDefinite === "always" || (fault.isDefinite === "onMember" && isMember)) continue;
          assert(requests.length <= (outcome === "notApplied" ? 0 : 1), label);
        }
      }
    });
  }
});
