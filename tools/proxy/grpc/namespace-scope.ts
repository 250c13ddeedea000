// Keeps the clients of a namespace from the calls that reach outside it. Calls that have keys are rewritten instead
// (namespace.ts).

import { ServerError, Status } from "nice-grpc-common";
import type { Clock } from "../../../lib/time/clock.ts";
import { waitAtMost } from "../../../lib/time/time-limit.ts";
import {
  AlarmRequest,
  AlarmRequest_AlarmAction,
  LeaseGrantResponse,
  LeaseRevokeRequest,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
} from "../../../proto/gen/etcdserverpb/rpc.ts";
import type { RpcPath } from "../../../server/services/auth/rpc-path.ts";
import { isRateLimited } from "../../../server/services/grpc/errors.ts";
import type { CallContext } from "../../../server/transport/call-context.ts";
import type { Namespace } from "./namespace.ts";
import type { OwnCall, Upstream } from "./upstream.ts";

const grantPath = "/etcdserverpb.Lease/LeaseGrant" satisfies RpcPath;
const revokePath = "/etcdserverpb.Lease/LeaseRevoke" satisfies RpcPath;
const timeToLivePath = "/etcdserverpb.Lease/LeaseTimeToLive" satisfies RpcPath;
const alarmPath = "/etcdserverpb.Maintenance/Alarm" satisfies RpcPath;

/** Calls without keys that any client needs. Together with the rewritten ones, they are all that a namespace allows. */
const keylessPaths: ReadonlySet<string> = new Set<RpcPath>([
  "/etcdserverpb.Maintenance/Status",
  "/etcdserverpb.Auth/Authenticate",
  "/etcdserverpb.Auth/AuthStatus",
  "/grpc.health.v1.Health/Check",
  "/grpc.health.v1.Health/Watch",
]);

/** Limits the memory for leases that need no check. A lease that is forgotten is checked again. */
const maxKnownLeases = 100_000;
/** The check of a keepalive waits for the member's apply loop, which the keepalive itself does not. */
const maxRenewalDelayMs = 500;

const outsideError = (action: string, cause: string): ServerError =>
  new ServerError(Status.PERMISSION_DENIED, `quorate: failed to ${action}: ${cause}; connect to a member instead`);

/** The error for a call that a namespace does not allow. */
export const notForwardedError = (name: string): ServerError =>
  outsideError(`forward ${name}`, "it reaches outside the proxy's namespace");

export const isAllowedInNamespace = ({ rewrites }: Namespace, path: string): boolean =>
  rewrites.has(path) || keylessPaths.has(path);

/** Removes the series that name key prefixes from a member's metrics. */
export const withoutPrefixSeries = (metrics: string): string => metrics.replace(/^\w+\{.*\bprefix=".*\n/gm, "");

/** Lease IDs belong to the whole cluster, so a lease can have keys outside the namespace. */
export class NamespaceLeases {
  readonly #upstream: Upstream;
  readonly #namespace: Namespace;
  readonly #clock: Clock;
  /** Leases that were granted through this proxy or have passed the check. */
  readonly #known = new Set<bigint>();

  constructor(upstream: Upstream, namespace: Namespace, clock: Clock) {
    this.#upstream = upstream;
    this.#namespace = namespace;
    this.#clock = clock;
  }

  readonly grant = async (request: Uint8Array, context: CallContext): Promise<Uint8Array> => {
    const response = await this.#upstream.unary(grantPath, request, context);
    this.#remember(LeaseGrantResponse.decode(response).ID);
    return response;
  };

  readonly revoke = async (request: LeaseRevokeRequest, context: CallContext): Promise<Uint8Array> => {
    const hasOutsideKeys = await this.#hasOutsideKeys(request.ID, context).catch((error: unknown) => {
      // A failed check must not keep a client's lock. A rate limit implies auth, so the member checks the user's permissions.
      if (this.#known.has(request.ID) || isRateLimited(error)) return false;
      throw error;
    });
    if (hasOutsideKeys) throw outsideKeysError("revoke");
    this.#known.delete(request.ID);
    return this.#upstream.unary(revokePath, LeaseRevokeRequest.encode(request).finish(), context);
  };

  /**
   * Rejects if the lease must not be renewed. Returns undefined if it needs no check, so that most keepalives do not wait.
   * A check that fails or is slow lets the keepalive pass: that can only delay an expiry, whereas a rejection could end a session.
   */
  readonly checkRenewal = (id: bigint, context: CallContext): Promise<void> | undefined => {
    if (this.#known.has(id)) return undefined;
    const checked = this.#hasOutsideKeys(id, context).then(
      (hasOutsideKeys) => {
        if (hasOutsideKeys) throw outsideKeysError("renew");
        this.#remember(id);
      },
      () => undefined,
    );
    return waitAtMost(this.#clock, checked, maxRenewalDelayMs).then(() => undefined);
  };

  async #hasOutsideKeys(id: bigint, context: CallContext): Promise<boolean> {
    const request = LeaseTimeToLiveRequest.encode({ ID: id, keys: true }).finish();
    try {
      const { keys } = LeaseTimeToLiveResponse.decode(await this.#upstream.unary(timeToLivePath, request, context));
      return !keys.every(this.#namespace.includes);
    } catch (error) {
      // The user may be allowed to write its keys but not to read them. The member then decides by the user's permissions.
      if (error instanceof ServerError && error.code === Status.PERMISSION_DENIED) return false;
      throw error;
    }
  }

  #remember(id: bigint): void {
    if (this.#known.size >= maxKnownLeases) this.#known.clear();
    this.#known.add(id);
  }
}

const outsideKeysError = (verb: string): ServerError =>
  outsideError(`${verb} the lease`, "it has keys outside the proxy's namespace");

/** Returns the handlers of the calls that a namespace allows only for some requests, by gRPC path. */
export function createCheckedCalls(upstream: Upstream, leases: NamespaceLeases): [string, OwnCall][] {
  const listAlarms = async (request: AlarmRequest, context: CallContext): Promise<Uint8Array> => {
    if (request.action !== AlarmRequest_AlarmAction.GET) throw notForwardedError("Alarm");
    return upstream.unary(alarmPath, AlarmRequest.encode(request).finish(), context);
  };
  return [
    [grantPath, { answer: leases.grant }],
    [revokePath, { decode: (message) => LeaseRevokeRequest.decode(message), answer: leases.revoke }],
    [alarmPath, { decode: (message) => AlarmRequest.decode(message), answer: listAlarms }],
  ];
}
