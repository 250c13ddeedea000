// Assembles the HTTP handler of the client URLs: health and metrics endpoints, the JSON gateway, the v2 API and access
// control.

import { hostname } from "node:os";
import { Status } from "nice-grpc-common";
import type { StructuredLogger } from "../../lib/log/logger.ts";
import type { SeededRandom } from "../../lib/seeded-random.ts";
import type { Clock } from "../../lib/time/clock.ts";
import type { ApiConfig, ListenerConfig } from "../config.ts";
import type { ReplicaConfig } from "../core/replica/options.ts";
import type { Access } from "../services/auth/access.ts";
import { BasicAuth } from "../services/basic-auth.ts";
import { createGateway } from "../services/gateway/gateway.ts";
import { gatewayRoots } from "../services/gateway/gateway-paths.ts";
import { errorResponse } from "../services/gateway/gateway-status.ts";
import { createKeyEvents } from "../services/gateway/key-events.ts";
import type { BoundService } from "../services/grpc/bound-service.ts";
import { grpcOverheadBytes } from "../services/grpc/register.ts";
import { guardHttp, requireListedHost } from "../services/http/http-access.ts";
import { createRouter, type Mounts } from "../services/http/router.ts";
import { HttpCallers } from "../services/http-callers.ts";
import { LocalCalls } from "../services/local-calls.ts";
import { createDisabledV2 } from "../services/v2/disabled.ts";
import { createV2 } from "../services/v2/v2.ts";
import type { CallObserver } from "../transport/grpc/call-observer.ts";
import type { HttpHandler } from "../transport/http/http-handler.ts";
import { completeLimits } from "../transport/limits.ts";
import { tcpTargetsOf } from "../transport/listen-url.ts";
import { Pacer, stepAllowance } from "../transport/pacer.ts";
import type { MemberMemory } from "./memory.ts";

export interface ClientHttpHandlerOptions {
  readonly config: ApiConfig & ListenerConfig & Pick<ReplicaConfig, "maxRequestBytes">;
  readonly memory: MemberMemory;
  readonly access: Access;
  readonly services: readonly BoundService[];
  /** Records metrics for calls made over HTTP. */
  readonly observer: CallObserver;
  readonly clock: Clock;
  readonly random: SeededRandom;
  readonly logger: StructuredLogger;
  readonly clusterId: bigint;
  readonly appliedIndex: () => number;
  /** Serves the version, health and metrics endpoints. */
  readonly routes: HttpHandler;
  /** Additional handlers, each mounted at `/<name>/`. */
  readonly mounts: Mounts;
  /** While true, the APIs that access keys respond with 503: the state, including permissions, may be out of date. */
  readonly isStarting: () => boolean;
}

const unavailable = errorResponse({ code: Status.UNAVAILABLE, details: "etcdserver: no leader" });

export function createClientHttpHandler(options: ClientHttpHandlerOptions): HttpHandler {
  const { config, memory, services, observer, routes, isStarting, clusterId, appliedIndex, clock, random } = options;
  const pacer = new Pacer(clock, stepAllowance());
  const calls = new LocalCalls(services, { observer, pacer, clock });
  const maxMessageBytes = config.maxRequestBytes + grpcOverheadBytes;
  const callers = new HttpCallers(
    completeLimits(memory.transportLimits),
    memory.transportPools.sendQuota,
    options.access,
    clock,
  );
  const bodyPool = memory.transportPools.receive;
  const basicAuth = new BasicAuth(calls, clock);
  const mounts: { [name: string]: Mounts[string] } = {};
  if (config.enableGrpcGateway) {
    const gateway = createGateway({ calls, callers, maxMessageBytes, bodyPool, clock });
    for (const root of gatewayRoots) mounts[root] = gateway;
    mounts["events"] = createKeyEvents({ calls, callers, basicAuth, clock });
  }
  if (config.enableV2)
    mounts["v2"] = createV2({ calls, callers, basicAuth, bodyPool, clusterId, appliedIndex, clock, random });
  for (const [name, handler] of Object.entries(mounts)) {
    mounts[name] = async (request) => {
      // One read can carry thousands of requests, whose handlers run outside the transport's time slice.
      if (request.protocol === "HTTP/2") await pacer.wait(request.connection.account);
      return isStarting() ? unavailable : handler(request);
    };
  }
  if (!config.enableV2) mounts["v2"] = createDisabledV2(options.logger);
  const router = createRouter({ ...options.mounts, ...mounts }, routes);
  return requireListedHost(config.httpAccess.hostWhitelist, guardMemberHttp(config, router));
}

/** Keeps foreign web pages away from a listener of the member. The hosts of the member's own URLs are not foreign. */
export function guardMemberHttp(config: ApiConfig & ListenerConfig, handler: HttpHandler): HttpHandler {
  const { httpAccess, advertiseClientUrls, listenClientUrls, listenClientHttpUrls, listenMetricsUrls } = config;
  const urls = [...advertiseClientUrls, ...listenClientUrls, ...listenClientHttpUrls, ...listenMetricsUrls];
  const ownHosts = tcpTargetsOf(urls).map(({ host }) => host);
  const hosts = [...httpAccess.hostWhitelist, ...ownHosts, hostname()];
  // Do not advise --host-whitelist: it rejects every host that it does not list, including those of probes.
  return guardHttp({ origins: httpAccess.corsOrigins, hosts }, handler, "--advertise-client-urls, as a URL");
}
