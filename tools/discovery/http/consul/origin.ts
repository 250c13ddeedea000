// Consul has one agent per host, so its clients send IDs that are unique only on their host, omit their address, and
// check `localhost`. This file decides which host a request comes from.

import { hostname } from "node:os";
import { splitHostPort } from "../../../../lib/net/host-port.ts";
import { dialsOwnMachine } from "../../../../lib/net/loopback.ts";
import { hostProbeTtlMs, needsRunOn, type PersistentCheck, targetOf } from "../../../../recipes/for-tools.ts";
import type { LocalHost } from "../../local-host.ts";
import type { HttpRequest } from "../request.ts";
import { HttpError, unavailable } from "../response.ts";
import { removalAfter } from "./service-definition.ts";

export type IdScope = "address" | "global";

export interface Origin {
  /** Where the caller's IDs are unique. */
  readonly scope: string;
  /** The caller's scope while this host was the only one. Clients never register again, so theirs may still be there. */
  readonly formerScope: string;
  /** The default of `Address`; `undefined` if the caller's address is unknown. */
  readonly address: string | undefined;
  /** Sets the host that must run a check. @throws {HttpError} 400 if no host is known to reach its target. */
  place(check: PersistentCheck, instanceHost: string): PersistentCheck;
  /** Returns a check that fails with this host, like Consul's `serfHealth`, if the instance is on it. */
  hostChecks(id: string, instanceHost: string, deregisterAfterMs: number): Promise<readonly PersistentCheck[]>;
}

export async function originOf(request: HttpRequest, localHost: LocalHost, idScope: IdScope): Promise<Origin> {
  const { remoteAddress: caller } = request;
  const isGlobal = idScope === "global";
  const [viaLoopback, viaBridge] = [dialsOwnMachine(caller), localHost.isOnBridge(caller)];
  const isLocal = viaLoopback || caller === splitHostPort(request.localAddress).host;
  const host = viaLoopback || viaBridge ? await localHost.address() : isLocal ? caller : undefined;
  if (host === undefined && (viaLoopback || viaBridge) && !isGlobal) {
    throw unavailable(
      "failed to detect the address of this host; start quorate registry serve with --consul-advertise-addr",
    );
  }
  const isSingleHost = host !== undefined && dialsOwnMachine(host);
  // Other hosts cannot reach a container bridge, and often cannot resolve this host's name.
  const resolvesOnlyLocally = (target: string): boolean =>
    localHost.isOnBridge(target) || target.toLowerCase() === hostname().toLowerCase();
  const place: Origin["place"] = (check, instanceHost) => {
    if (check.ttl !== undefined) return check;
    const target = targetOf(check).host;
    // A loopback target is valid only for a caller on this host. With global IDs, such a caller may be a proxy.
    const isOwn = dialsOwnMachine(target) ? isLocal && (!isGlobal || isSingleHost) : undefined;
    if (isOwn === false) {
      const cause = `a check of ${target} would probe the registry server's host, not the caller's`;
      throw new HttpError(400, `Invalid check: ${cause}; use the address of the instance`);
    }
    const isBound = isSingleHost ? needsRunOn(check, instanceHost) : (isOwn ?? resolvesOnlyLocally(target));
    return isBound && host !== undefined ? { ...check, runOn: host } : check;
  };
  const hostChecks: Origin["hostChecks"] = async (id, instanceHost, deregisterAfterMs) => {
    const isLocalInstance = instanceHost === host || dialsOwnMachine(instanceHost) || resolvesOnlyLocally(instanceHost);
    if (host === undefined || isSingleHost || isGlobal || !isLocalInstance) return [];
    // Use the detected address: a checker that cannot list its interfaces recognizes its host only by that.
    const runOn = await localHost.address();
    if (runOn === undefined) return [];
    const removal = removalAfter(deregisterAfterMs);
    return [
      { id: hostCheckId(id), name: "Host", ttl: `${hostProbeTtlMs}ms`, runOn, initialStatus: "passing", ...removal },
    ];
  };
  if (isGlobal) return { scope: "consul", formerScope: "consul", address: undefined, place, hostChecks };
  const plain = { scope: caller, formerScope: caller, address: caller, place, hostChecks };
  if (host === undefined || isSingleHost) return plain;
  if (isLocal) return { ...plain, scope: host, address: host };
  return { ...plain, scope: `${caller}@${host}` };
}

export const hostCheckId = (serviceId: string): string => `_host:${serviceId}`;
