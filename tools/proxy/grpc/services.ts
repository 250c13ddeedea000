// Defines the proxy's gRPC services. Messages are forwarded as opaque bytes unless a namespace applies. Watches,
// keepalives, serializable reads and MemberList have their own handlers.

import type { MemoryBudget } from "../../../lib/memory-budget.ts";
import type { CallFailure, StreamCall } from "../../../sdk/for-recipes.ts";
import { serviceDefinitions } from "../../../server/services/auth/rpc-path.ts";
import { ResponseStream } from "../../../server/services/grpc/response-stream.ts";
import type { CallContext } from "../../../server/transport/call-context.ts";
import type { MethodDefinition, ServiceDefinition } from "../../../server/transport/grpc/grpc-method.ts";
import type { ClientMemory } from "./client-memory.ts";
import type { Namespace } from "./namespace.ts";
import { isAllowedInNamespace, notForwardedError } from "./namespace-scope.ts";
import { metadataOf, type OwnCall, toServerError, type Upstream } from "./upstream.ts";

export interface PassedService {
  readonly definition: ServiceDefinition;
  readonly implementation: { readonly [method: string]: (request: never, context: CallContext) => unknown };
}

const same = <Bytes>(bytes: Bytes): Bytes => bytes;
/** Unary calls that occupy an upstream stream for as long as another client chooses. */
const waitingPaths = ["/v3lockpb.Lock/Lock", "/v3electionpb.Election/Campaign"];

/**
 * @param own Handlers keyed by gRPC path. All other methods are forwarded, unless the namespace does not allow them.
 * @param queuePool The queued messages of all streams.
 */
export function createPassedServices(
  upstream: Upstream,
  own: ReadonlyMap<string, OwnCall>,
  namespace: Namespace | undefined,
  queuePool: MemoryBudget,
  memory: ClientMemory,
): readonly PassedService[] {
  // A namespace does not apply to Quorate's own services, some of which would reveal the keys outside it.
  const passed = serviceDefinitions
    .filter(({ fullName }) => namespace === undefined || !fullName.startsWith("quoratepb."))
    // The lease would be bound to the proxy's connection.
    .filter(({ fullName }) => fullName !== "quoratepb.LeaseBinding");
  return passed.map(({ fullName, methods }) => {
    const definition: { [method: string]: MethodDefinition } = {};
    const implementation: { [method: string]: (request: never, context: CallContext) => unknown } = {};
    for (const [key, { name, requestStream, responseStream }] of Object.entries(methods)) {
      const path = `/${fullName}/${name}`;
      const { request = same, response = same } = namespace?.rewrites.get(path) ?? {};
      const handled = own.get(path);
      definition[key] = {
        path,
        requestStream,
        responseStream,
        requestDeserialize: handled?.decode ?? request,
        responseSerialize: same,
      };
      if (handled !== undefined) implementation[key] = handled.answer;
      else if (namespace !== undefined && !isAllowedInNamespace(namespace, path)) {
        implementation[key] = () => {
          throw notForwardedError(name);
        };
      } else if (responseStream) {
        implementation[key] = (message, context) =>
          passStream(upstream, path, message, context, response, queuePool, memory.reserveStream(context));
      } else {
        implementation[key] = async (message, context) => {
          const release = waitingPaths.includes(path) ? memory.reserveStream(context) : undefined;
          return response(await upstream.unary(path, message, context).finally(release));
        };
      }
    }
    return { definition, implementation };
  });
}

// Forwards a server-streaming call, such as Snapshot, with backpressure from the client to the member.

/** The upstream call is paused when this many messages are buffered. */
const maxWaiting = 8;

function passStream(
  upstream: Upstream,
  path: string,
  request: Uint8Array,
  context: CallContext,
  rewrite: (message: Uint8Array) => Uint8Array,
  queuePool: MemoryBudget,
  release: () => void,
): AsyncIterable<Uint8Array> {
  const waiting: Uint8Array[] = [];
  let call: StreamCall | undefined;
  let isPaused = false;
  let failure: CallFailure | undefined;
  let isEnded = false;
  context.holdsContendedMemory = () => queuePool.isFull && waiting.length > 0;
  const take = (): Uint8Array | undefined => {
    queuePool.release(waiting[0]?.length ?? 0);
    return waiting.shift();
  };
  const responseStream: ResponseStream<Uint8Array> = new ResponseStream({
    signal: context.signal,
    next: take,
    onSent: () => {
      if (failure !== undefined && waiting.length === 0) responseStream.end(toServerError(failure));
      if (!isPaused || waiting.length > maxWaiting / 2) return;
      isPaused = false;
      call?.resume();
    },
    onEnd: () => {
      isEnded = true;
      call?.cancel();
      release();
      while (waiting.length > 0) take();
    },
  });
  const onEnd = (ended: CallFailure | undefined): void => {
    // Deliver the buffered messages before the error.
    failure = ended;
    if (ended === undefined) responseStream.finish();
    else if (waiting.length === 0) responseStream.end(toServerError(ended));
  };
  const onMessage = (message: Uint8Array): void => {
    if (isEnded) return;
    const rewritten = rewrite(message);
    queuePool.reserve(rewritten.length);
    waiting.push(rewritten);
    responseStream.wake();
    if (waiting.length < maxWaiting || isPaused) return;
    isPaused = true;
    call?.pause();
  };
  upstream.stream(path, metadataOf(context), { onMessage, onEnd }, context.signal).then((opened) => {
    call = opened;
    if (context.signal.aborted) return opened.cancel();
    opened.write(request);
    opened.endWriting();
  }, onEnd);
  return responseStream;
}
