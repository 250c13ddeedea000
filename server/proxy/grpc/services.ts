// Defines the proxy's gRPC services. Messages are forwarded as opaque bytes unless a namespace applies. Watches,
// keepalives, serializable reads and MemberList have their own handlers.
import type { CompatServiceDefinition, MethodDefinition } from "nice-grpc";
import type { CallContext } from "nice-grpc-common";
import {
  AuthDefinition,
  ClusterDefinition,
  KVDefinition,
  LeaseDefinition,
  MaintenanceDefinition,
  WatchDefinition,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import { HealthDefinition } from "../../../proto/gen/health/v1/health.ts";
import { ElectionDefinition } from "../../../proto/gen/v3electionpb/v3election.ts";
import { LockDefinition } from "../../../proto/gen/v3lockpb/v3lock.ts";
import type { Rewrites } from "./namespace.ts";
import { passStream } from "./pass-stream.ts";
import type { Upstream } from "./upstream.ts";

const definitions = [
  KVDefinition,
  WatchDefinition,
  LeaseDefinition,
  ClusterDefinition,
  MaintenanceDefinition,
  AuthDefinition,
  LockDefinition,
  ElectionDefinition,
  HealthDefinition,
] as const;

/** A handler that replaces plain forwarding for one method. */
export interface OwnCall {
  /** Decodes a request. A thrown error is reported as an invalid request. Default: the raw bytes. */
  readonly decode?: (request: Uint8Array) => unknown;
  readonly answer: (request: never, context: CallContext) => unknown;
}

export interface PassedService {
  readonly definition: CompatServiceDefinition;
  readonly implementation: { readonly [method: string]: (request: never, context: CallContext) => unknown };
}

const same = <Bytes>(bytes: Bytes): Bytes => bytes;

/** @param own Handlers keyed by gRPC path. All other methods are forwarded. */
export function createPassedServices(
  upstream: Upstream,
  own: ReadonlyMap<string, OwnCall>,
  rewrites: ReadonlyMap<string, Rewrites>,
): readonly PassedService[] {
  return definitions.map(({ fullName, methods }) => {
    const definition: { [method: string]: MethodDefinition<unknown, unknown, Uint8Array, Uint8Array> } = {};
    const implementation: { [method: string]: (request: never, context: CallContext) => unknown } = {};
    for (const [key, { name, requestStream, responseStream }] of Object.entries(methods)) {
      const path = `/${fullName}/${name}`;
      const { request = same, response = same } = rewrites.get(path) ?? {};
      const handled = own.get(path);
      definition[key] = {
        path,
        requestStream,
        responseStream,
        requestSerialize: same as (request: unknown) => Uint8Array,
        requestDeserialize: handled?.decode ?? request,
        responseSerialize: same as (response: unknown) => Uint8Array,
        responseDeserialize: same,
        options: {},
      };
      if (handled !== undefined) implementation[key] = handled.answer;
      else if (responseStream) {
        implementation[key] = (message, context) => passStream(upstream, path, message, context, response);
      } else {
        implementation[key] = async (message, context) => response(await upstream.unary(path, message, context));
      }
    }
    return { definition, implementation };
  });
}
