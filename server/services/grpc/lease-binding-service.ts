// The LeaseBinding service. proto/internal/quoratepb/binding.proto defines the protocol.
import { ServerError, Status } from "nice-grpc-common";
import { type BindRequest, type BindResponse, LeaseBindingDefinition } from "../../../proto/gen/quoratepb/binding.ts";
import type { LeaseBinding } from "../../core/replica/lease-bindings.ts";
import { StateError } from "../../core/state/errors.ts";
import { isAbortError } from "../../lib/abort.ts";
import { type CallContext, type ConnectionInfo, isProxied } from "../../transport/call-context.ts";
import { abortKindOf } from "../../transport/grpc/grpc-status.ts";
import type { Caller } from "../auth/caller.ts";
import { type BoundService, bindService } from "./bound-service.ts";
import { RequestStream } from "./request-stream.ts";
import { ResponseStream } from "./response-stream.ts";
import type { ServiceOptions } from "./service-options.ts";

const minGraceMs = 100;

interface LeaseBindingServiceOptions extends ServiceOptions {
  /** The limit of streams per connection. Bindings may take half of them, so that keepalives and other calls have room. */
  readonly maxConcurrentStreams: number;
}

export function createLeaseBindingService(options: LeaseBindingServiceOptions): BoundService {
  const streamCounts = new WeakMap<ConnectionInfo, number>();
  return bindService(LeaseBindingDefinition, {
    bind: options.interceptor.stream("/quoratepb.LeaseBinding/Bind", (requests, context, caller) =>
      serveStream(options, streamCounts, requests, context, caller),
    ),
  });
}

function serveStream(
  { replica, header, maxConcurrentStreams }: LeaseBindingServiceOptions,
  streamCounts: WeakMap<ConnectionInfo, number>,
  requests: AsyncIterable<BindRequest>,
  context: CallContext,
  caller: Caller,
): AsyncIterable<BindResponse> {
  // The connection would be the proxy's, and its loss would end the leases of all clients behind it.
  if (isProxied(context.metadata))
    throw new ServerError(Status.UNIMPLEMENTED, "failed to bind a lease: the call came through a proxy");
  const { connection } = context;
  const count = streamCounts.get(connection) ?? 0;
  if (count + 1 > maxConcurrentStreams / 2) {
    const text = `failed to bind a lease: the connection already has ${count} bindings; share sessions, or raise --max-concurrent-streams`;
    throw new ServerError(Status.RESOURCE_EXHAUSTED, text);
  }
  streamCounts.set(connection, count + 1);
  const { leaseBindings, machine } = replica;
  const unsent: BindResponse[] = [];
  let binding: LeaseBinding | undefined;
  let requestStream: RequestStream<BindRequest> | undefined;
  let state: "new" | "binding" | "confirmed" | "ended" = "new";
  const isEnded = (): boolean => state === "ended";
  const responses = new ResponseStream<BindResponse>({
    signal: context.signal,
    next: () => unsent.shift(),
    onSent: () => undefined,
    onEnd: () => {
      const isCrash = state === "confirmed" && abortKindOf(context.signal) === "disconnected";
      state = "ended";
      streamCounts.set(connection, streamCounts.get(connection)! - 1);
      requestStream?.stop();
      if (binding === undefined) return;
      if (isCrash) void leaseBindings.onDisconnected(binding);
      else leaseBindings.unbind(binding);
    },
  });
  const respond = (): void => {
    unsent.push({ header: header.fields() });
    responses.wake();
  };
  const bind = async ({ ID: id, graceMs }: BindRequest): Promise<void> => {
    // Another member may have granted the lease.
    if (!machine.leases.has(id)) await replica.readBarrier();
    if (isEnded()) return;
    caller.check({ kind: "lease-revoke", id, expiry: undefined });
    const lease = machine.leases.get(id);
    if (lease === undefined) throw new StateError("lease-not-found");
    if (graceMs < minGraceMs || graceMs >= lease.ttlSeconds * 1000) {
      const cause = `the grace period must be at least ${minGraceMs} ms and less than the TTL, but is ${graceMs} ms`;
      throw new ServerError(Status.INVALID_ARGUMENT, `failed to bind a lease: ${cause}`);
    }
    binding = await leaseBindings.bind(lease, {
      graceMs,
      principal: caller.principal,
      address: context.peer,
      onEnd: (reason) => responses.end(reason === "revoked" ? new StateError("lease-not-found") : undefined),
    });
    if (binding === undefined) return;
    if (isEnded()) return leaseBindings.unbind(binding);
    respond();
  };
  requestStream = new RequestStream(requests, {
    take: (request) => {
      if (state === "new") {
        state = "binding";
        bind(request).catch((error: unknown) => responses.end(error));
      } else if (state === "binding" && binding !== undefined) {
        state = "confirmed";
        respond();
      } else throw new ServerError(Status.INVALID_ARGUMENT, "failed to bind a lease: unexpected request");
      return true;
    },
    // An aborted call also fails its request stream, possibly before its signal shows why.
    onEnd: (error) => {
      if (!isAbortError(error)) responses.end(error);
    },
  });
  return responses;
}
