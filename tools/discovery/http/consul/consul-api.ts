// Consul's API under /v1/: the catalog and health endpoints, and the routes of the optional features.

import { hostname } from "node:os";
import type { StructuredLogger } from "../../../../lib/log/logger.ts";
import { createSampledLogger } from "../../../../lib/log/sampled-logger.ts";
import { dialsOwnMachine } from "../../../../lib/net/loopback.ts";
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import type { Clock } from "../../../../lib/time/clock.ts";
import type { LocalHost } from "../../local-host.ts";
import type { RegistryView } from "../../registry-view.ts";
import type { BlockingQueries } from "../blocking-queries.ts";
import type { HttpRequest } from "../request.ts";
import { formatJson, HttpError, type HttpResponse, json, unavailable } from "../response.ts";
import type { ResponseCache } from "../response-cache.ts";
import type { Route } from "../route.ts";
import { ConsulAgent, type RegistrationOptions } from "./agent.ts";
import { parseIndex, parseMaxStaleMs, parseWaitMs } from "./blocking.ts";
import { Callers, type CallersOptions } from "./callers.ts";
import { ConsulCatalog, type Subject } from "./catalog.ts";
import { wrap } from "./indexes.ts";
import { ConsulKv } from "./kv.ts";
import { checkReadParameters } from "./parameters.ts";
import { type Reading, Readings } from "./readings.ts";
import { selfRecord } from "./records.ts";

/** The features that act on the cluster as the caller. */
export interface ConsulFeatures extends Omit<CallersOptions, "clock"> {
  /** Default: registration is disabled. */
  readonly registration?: RegistrationOptions | undefined;
  /** The key prefixes that KV reads may access. With an empty list, no key exists. */
  readonly kvPrefixes: readonly string[];
}

export interface ConsulApiOptions {
  readonly features: ConsulFeatures | undefined;
  readonly logger: StructuredLogger;
  readonly view: RegistryView;
  readonly localHost: LocalHost;
  readonly datacenter: string;
  readonly held: BlockingQueries<Subject | symbol>;
  readonly recent: ResponseCache;
  readonly clock: Clock;
  readonly random: SeededRandom;
}

/**
 * Wait limit for an index from the future. It comes either from another registry server that is slightly ahead, or
 * from before a snapshot restore. The two cases are indistinguishable, so the query blocks only briefly.
 */
const unknownIndexWaitMs = 5000;

/** Parameters that do not affect the response body, and are excluded from the cache key. */
const uncachedParameters = new Set(["token", "index", "wait", "stale", "consistent", "max_stale", "cached"]);

export class ConsulApi {
  readonly #options: ConsulApiOptions;
  readonly #catalog: ConsulCatalog;
  readonly #callers: Callers | undefined;
  readonly #agent: ConsulAgent | undefined;
  readonly #kv: ConsulKv;
  readonly routes: readonly Route[];

  constructor(options: ConsulApiOptions) {
    const { view, localHost, datacenter, features, held, recent, clock, random } = options;
    this.#options = options;
    this.#catalog = new ConsulCatalog(view, (subjects) => held.onChanged(subjects));
    const readings = new Readings({ view, catalog: this.#catalog, datacenter, clock });
    const logger = createSampledLogger(options.logger, clock).child("discovery/consul-api");
    if (features !== undefined) {
      const { registration, connect, hasCertificate } = features;
      this.#callers = new Callers({ connect, hasCertificate, clock });
      const callers = this.#callers;
      this.#agent =
        registration && new ConsulAgent({ ...registration, view, localHost, recent, callers, held, clock, logger });
    }
    const prefixes = features?.kvPrefixes ?? [];
    this.#kv = new ConsulKv({ prefixes, callers: this.#callers, held, clock, random, logger });
    // Consul clients only test whether a leader is reported, so this server reports its own address.
    const leader = ({ localAddress }: HttpRequest): string => (view.isReady && !view.isStale ? localAddress : "");
    this.routes = [
      { path: "/v1/status/leader", handle: (request) => json(formatJson(leader(request), request.query)) },
      { path: "/v1/status/peers", handle: ({ localAddress, query }) => json(formatJson([localAddress], query)) },
      { path: "/v1/kv/", handle: (request, key) => this.#readKv(request, key) },
      ...unsupportedRoutes,
      ...(this.#agent?.routes ?? disabledAgentRoutes(logger)),
      { path: "/v1/agent/self", handle: (request) => this.#self(request) },
      { path: "/v1/catalog/datacenters", handle: ({ query }) => json(formatJson([datacenter], query)) },
      this.#reading("/v1/catalog/services", (...args) => readings.services(...args)),
      this.#reading("/v1/catalog/service/", (...args) => readings.serviceInstances(...args)),
      this.#reading("/v1/catalog/nodes", (...args) => readings.nodes(...args)),
      this.#reading("/v1/catalog/node/", async (name, query) => readings.node(name, query, await this.#nodeName())),
      this.#reading("/v1/catalog/node-services/", async (name, query) =>
        readings.nodeServices(name, query, await this.#nodeName()),
      ),
      this.#reading("/v1/health/node/", (...args) => readings.nodeChecks(...args)),
      this.#reading("/v1/health/service/", (...args) => readings.health(...args)),
      this.#reading("/v1/health/checks/", (...args) => readings.checks(...args)),
      this.#reading("/v1/health/state/", (...args) => readings.state(...args)),
    ];
  }

  /** Fails all blocking queries, so that clients keep their last result. */
  close(): void {
    this.#options.held.close();
    this.#catalog.close();
    this.#agent?.close();
  }

  /** Closes the callers' clients. Call this after the last request has ended. */
  async closeClients(): Promise<void> {
    await this.#callers?.close();
  }

  #readKv(request: HttpRequest, key: string): Promise<HttpResponse> {
    checkReadParameters(request, this.#options.datacenter);
    return this.#kv.get(request, key);
  }

  /** A node is named after the host of its instances, so this server's own node is named after its address. */
  async #nodeName(): Promise<string> {
    return (await this.#options.localHost.address()) ?? hostname();
  }

  async #self({ query }: HttpRequest): Promise<HttpResponse> {
    return json(formatJson(selfRecord(await this.#nodeName(), this.#options.datacenter), query));
  }

  #reading(path: string, find: (name: string, query: URLSearchParams) => Reading | Promise<Reading>): Route {
    const { view, recent, datacenter } = this.#options;
    const handle = async (request: HttpRequest, name: string): Promise<HttpResponse> => {
      const { query } = request;
      if (path.endsWith("/") && name === "") throw new HttpError(400, `Missing name: expected ${path}NAME`);
      const maxStaleMs = parseMaxStaleMs(query);
      recent.assertReady({ allowsSurvivor: query.has("stale") && !Number.isFinite(maxStaleMs) });
      checkReadParameters(request, datacenter);
      const checkedStaleForMs = (): number => {
        if (view.staleForMs() <= maxStaleMs) return view.staleForMs();
        throw new HttpError(500, "No cluster leader: use ?stale to read the last known state");
      };
      checkedStaleForMs();
      if (["_agent", "_ip"].includes(query.get("near") ?? "")) {
        // `_agent` means the agent's node. A Consul agent runs on the caller's host, so both mean that host.
        query.set("near", dialsOwnMachine(request.remoteAddress) ? await this.#nodeName() : request.remoteAddress);
      }
      const reading = await find(name, query);
      const seen = this.#unwrap(parseIndex(query.get("index")), reading.subject);
      await this.#untilChanged(reading.subject, seen, request);
      if (view.isStale && seen > view.horizon) {
        throw unavailable("this registry server is stale, and the client has a newer list");
      }
      const staleForMs = checkedStaleForMs();
      const parameters = new URLSearchParams([...query].filter(([parameter]) => !uncachedParameters.has(parameter)));
      return {
        ...json(recent.find(`${path} ${name} ${parameters}`, reading.read)),
        headers: {
          "X-Consul-Index": String(BigInt(this.#catalog.indexOf(reading.subject))),
          "X-Consul-Effective-Consistency": consistencyOf(query, staleForMs),
          "X-Consul-KnownLeader": String(staleForMs === 0),
          "X-Consul-LastContact": String(Math.round(staleForMs)),
        },
      };
    };
    return { path, handle };
  }

  /** Blocks a query until its subject's index exceeds `seen`, or until its wait time elapses. */
  async #untilChanged(subject: Subject, seen: number, { query, signal }: HttpRequest): Promise<void> {
    const { view, held, clock, random } = this.#options;
    const endMs = clock.nowMs() + parseWaitMs(query.get("wait"), random.next());
    while (seen > 0 && seen >= this.#catalog.indexOf(subject)) {
      const restMs = endMs - clock.nowMs();
      if (restMs <= 0) return;
      const isUnknownIndex = seen > view.horizon;
      if (isUnknownIndex) view.requestProgress();
      const waitMs = isUnknownIndex ? Math.min(restMs, unknownIndexWaitMs) : restMs;
      const mayBlockAgain = await held.hold(subject, waitMs, signal);
      if (!mayBlockAgain || (isUnknownIndex && seen > view.horizon)) return;
    }
  }

  /** Converts a client's index to one of the view. A `ModifyIndex` blocks only if it is that of the last change. */
  #unwrap(index: bigint, subject: Subject): number {
    const current = this.#catalog.indexOf(subject);
    return index > 0n && index === wrap(BigInt(current)) ? current : Number(index);
  }
}

function consistencyOf(query: URLSearchParams, staleForMs: number): string {
  if (query.has("consistent")) return "consistent";
  return query.has("stale") || staleForMs > 0 ? "stale" : "leader";
}

const rejectAll = (path: string, status: number, message: string): Route => ({
  path,
  method: "any",
  handle: () => {
    throw new HttpError(status, message, status === 405 ? { Allow: "GET, HEAD" } : {});
  },
});

/** The rejection is logged, because some clients continue unregistered and log nothing. */
const disabledAgentRoutes = (logger: StructuredLogger): readonly Route[] =>
  ["/v1/agent/service/", "/v1/agent/check/", "/v1/agent/health/", "/v1/agent/services", "/v1/agent/checks"].map(
    (path) => ({
      path,
      method: "any",
      handle: ({ remoteAddress }) => {
        const error = "registration is disabled; start quorate registry serve with --consul-register";
        logger.log("warn", "rejected a Consul agent request", { path, remote: remoteAddress, error });
        throw new HttpError(403, error);
      },
    }),
  );

const unsupportedRoutes: readonly Route[] = [
  rejectAll("/v1/kv/", 405, "KV writes are not supported; use `quorate put` or an etcd client"),
  rejectAll("/v1/txn", 501, "transactions are not supported; use an etcd client"),
  rejectAll("/v1/session/", 501, "sessions and locks are not supported; use `quorate lock` or an etcd client"),
  rejectAll("/v1/agent/maintenance", 501, "node maintenance is not supported; use /v1/agent/service/maintenance/ID"),
  ...["/v1/catalog/register", "/v1/catalog/deregister"].map((path) =>
    rejectAll(path, 501, `${path} is not supported; use /v1/agent/service/register with Checks`),
  ),
];
