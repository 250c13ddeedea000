// The JSON gateway: etcd's API for whoever has nothing but HTTP. It translates and decides nothing; calls go through the
// services as a gRPC client's do.
import { type MethodShape, methodShapes } from "../../../proto/gen/descriptors.ts";
import type { Clock } from "../../lib/clock.ts";
import { MemoryBudget } from "../../lib/memory-budget.ts";
import { type GrpcStatus, statusCode } from "../../transport/grpc/grpc-status.ts";
import {
  discardBody,
  type HttpHandler,
  type HttpRequest,
  type HttpResponse,
} from "../../transport/http/http-handler.ts";
import { guaranteedConnectionBytes } from "../../transport/limits.ts";
import type { HttpCallers } from "../http-callers.ts";
import type { LocalCaller, LocalCalls } from "../local-calls.ts";
import { methodAt } from "./gateway-paths.ts";
import { clientStatusOf, errorJson, httpStatusOf, notFound, wrongMethod } from "./gateway-status.ts";
import { JsonRequest, RequestTooLargeError } from "./json-request.ts";
import { type JsonResponseOptions, toBody, toLine } from "./json-response.ts";
import { JsonError } from "./json-values.ts";

export interface GatewayOptions {
  readonly calls: LocalCalls;
  readonly callers: HttpCallers;
  /** Largest message in wire form. */
  readonly messageBytesMax: number;
  /** Holds the text of requests that are being read or served. */
  readonly bodyPool: MemoryBudget;
  readonly clock: Clock;
}

/** A request whose path is known. */
interface Call {
  readonly method: string;
  readonly isRequestStream: boolean;
  readonly body: JsonRequest;
  readonly caller: LocalCaller;
  readonly encoding: JsonResponseOptions;
}

const headers = { "content-type": "application/json" };

/** Serves `/v3/` and whatever else the same paths lie below. */
export function createGateway({ calls, callers, messageBytesMax, bodyPool, clock }: GatewayOptions): HttpHandler {
  return async (request) => {
    const method = methodAt(pathOf(request));
    if (method === undefined || request.method !== "POST") {
      await discardBody(request);
      return failure(method === undefined ? notFound : wrongMethod);
    }
    const shape = methodShapes[method] as MethodShape;
    const budget = new MemoryBudget(Number.POSITIVE_INFINITY, bodyPool, guaranteedConnectionBytes);
    const caller = callers.callerOf(request);
    const body = new JsonRequest(callers.withGuardedBody(request, caller), {
      type: shape.request,
      messageBytesMax,
      budget,
      clock,
    });
    const encoding = { type: shape.response, sendQuota: caller.sendQuota, clock };
    const call = { method, isRequestStream: shape.requestStream, body, caller, encoding };
    try {
      return shape.responseStream ? await handleStream(calls, call) : await handleUnary(calls, call);
    } catch (error) {
      body.release();
      // One that goes on and on is cut off instead.
      if (!shape.requestStream) await body.finish().catch(() => undefined);
      if (error instanceof JsonError) return failure({ code: statusCode.invalidArgument, details: error.message });
      if (error instanceof RequestTooLargeError) return failure(error.status);
      return failure(clientStatusOf(error, request.signal));
    }
  };
}

async function handleUnary(calls: LocalCalls, { method, body, caller, encoding }: Call): Promise<HttpResponse> {
  const message = await body.next();
  // What follows the message is nobody's.
  await body.finish();
  const response = await calls.unary(method, message ?? new Uint8Array(), caller);
  body.release();
  return { status: 200, headers, body: toBody(response, encoding) };
}

async function handleStream(calls: LocalCalls, call: Call): Promise<HttpResponse> {
  const { method, isRequestStream, body, caller } = call;
  // The response's body is never iterated if the client has already left, so its `finally` block is not enough.
  caller.signal.addEventListener("abort", () => body.release(), { once: true });
  const first = await body.next();
  const requests = isRequestStream ? remaining(first, body) : (first ?? new Uint8Array());
  const responses = calls.stream(method, requests, caller);
  try {
    // Until there is an answer it may still be a failure, and have a status.
    const response = await responses.next();
    return { status: 200, headers, body: toLines(response, responses, call) };
  } catch (error) {
    body.release();
    const status = clientStatusOf(error, caller.signal);
    return { status: httpStatusOf(status), headers, body: errorLine(status) };
  }
}

/** All messages of the request. One that cannot be read ends them and not the encoding, as in etcd. */
async function* remaining(first: Uint8Array | undefined, body: JsonRequest): AsyncGenerator<Uint8Array> {
  try {
    for (let message = first; message !== undefined; message = await body.next()) yield message;
  } catch (error) {
    if (!(error instanceof JsonError)) throw error;
  } finally {
    body.release();
  }
}

async function* toLines(
  first: IteratorResult<Uint8Array, void>,
  responses: AsyncGenerator<Uint8Array, void>,
  { body, caller, encoding }: Call,
): AsyncGenerator<string> {
  try {
    for (let response = first; response.done !== true; response = await responses.next()) {
      yield* toLine(response.value, encoding);
    }
  } catch (error) {
    yield errorLine(clientStatusOf(error, caller.signal));
  } finally {
    body.release();
    await responses.return();
  }
}

const errorLine = (status: GrpcStatus): string => `{"error":${errorJson(status)}}\n`;

const failure = (status: GrpcStatus): HttpResponse => ({
  status: httpStatusOf(status),
  headers,
  body: errorJson(status),
});

function pathOf({ target }: HttpRequest): string {
  const path = target.split(/[?#]/, 1)[0] as string;
  try {
    return decodeURIComponent(path);
  } catch {
    return path;
  }
}
