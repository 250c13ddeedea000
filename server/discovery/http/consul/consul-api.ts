// The read-only part of Consul's catalog and health APIs under /v1/.
import type { Clock } from "../../../lib/clock.ts";
import type { Random } from "../../../lib/random.ts";
import type { RegistryView } from "../../registry-view.ts";
import type { BlockingQueries } from "../blocking-queries.ts";
import type { HttpRequest } from "../request.ts";
import { HttpError, type HttpResponse } from "../response.ts";
import type { ResponseCache } from "../response-cache.ts";
import type { Route } from "../route.ts";
import { parseIndex, parseWaitMs } from "./blocking.ts";
import { ConsulCatalog, type Subject } from "./catalog.ts";
import { type Reading, Readings } from "./readings.ts";

export interface ConsulApiOptions {
  readonly view: RegistryView;
  readonly datacenter: string;
  readonly held: BlockingQueries<Subject>;
  readonly recent: ResponseCache;
  readonly clock: Clock;
  readonly random: Random;
}

/**
 * Wait limit for an index from the future. It comes either from another discovery server that is slightly ahead, or
 * from before a snapshot restore. The two cases are indistinguishable, so the query blocks only briefly.
 */
const strangeIndexWaitMs = 5000;

/** Parameters that do not affect the response body, and are excluded from the cache key. */
const timing = new Set(["index", "wait", "stale", "consistent", "cached", "near"]);

export class ConsulApi {
  readonly #view: RegistryView;
  readonly #datacenter: string;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #held: BlockingQueries<Subject>;
  readonly #catalog: ConsulCatalog;
  readonly #recent: ResponseCache;
  readonly routes: readonly Route[];

  constructor({ view, datacenter, held, recent, clock, random }: ConsulApiOptions) {
    this.#view = view;
    this.#datacenter = datacenter;
    this.#clock = clock;
    this.#random = random;
    this.#held = held;
    this.#recent = recent;
    this.#catalog = new ConsulCatalog(view, (subjects) => held.onChanged(subjects));
    const readings = new Readings({ view, catalog: this.#catalog, datacenter, clock });
    this.routes = [
      this.#constant("/v1/agent/self", { Config: { Datacenter: datacenter, NodeName: "quorate" } }),
      this.#constant("/v1/catalog/datacenters", [datacenter]),
      this.#reading("/v1/catalog/services", (...asked) => readings.services(...asked)),
      this.#reading("/v1/catalog/service/", (...asked) => readings.serviceInstances(...asked)),
      this.#reading("/v1/catalog/nodes", (...asked) => readings.nodes(...asked)),
      this.#reading("/v1/catalog/node/", (...asked) => readings.node(...asked)),
      this.#reading("/v1/health/service/", (...asked) => readings.health(...asked)),
      this.#reading("/v1/health/checks/", (...asked) => readings.checks(...asked)),
      this.#reading("/v1/health/state/", (...asked) => readings.state(...asked)),
    ];
  }

  /** Fails all blocking queries, so that clients keep their last result. */
  close(): void {
    this.#held.close();
    this.#catalog.close();
  }

  #constant(path: string, value: unknown): Route {
    return { path, answer: ({ query }) => json(jsonOf(value, query)) };
  }

  #reading(path: string, find: (name: string, query: URLSearchParams) => Reading): Route {
    const answer = async (request: HttpRequest, name: string): Promise<HttpResponse> => {
      const { query } = request;
      if (path.endsWith("/") && name === "") throw new HttpError(400, `Missing name: expected ${path}NAME`);
      this.#check(query);
      const reading = find(name, query);
      await this.#untilChanged(reading.subject, request);
      const staleForMs = this.#view.staleForMs();
      const asked = new URLSearchParams([...query].filter(([parameter]) => !timing.has(parameter)));
      return {
        ...json(this.#recent.find(`${path} ${name} ${asked}`, () => jsonOf(reading.read(), query))),
        headers: {
          "X-Consul-Index": String(this.#catalog.indexOf(reading.subject)),
          "X-Consul-KnownLeader": String(staleForMs === 0),
          "X-Consul-LastContact": String(Math.round(staleForMs)),
        },
      };
    };
    return { path, answer };
  }

  #check(query: URLSearchParams): void {
    this.#recent.assertReady();
    const datacenter = query.get("dc") ?? "";
    if (datacenter !== "" && datacenter !== this.#datacenter) {
      throw new HttpError(500, `No path to datacenter: only ${this.#datacenter} is served`);
    }
    for (const name of ["ns", "partition"]) {
      if (!["", "default"].includes(query.get(name) ?? ""))
        throw new HttpError(400, `Invalid ${name}: only "default" is supported`);
    }
    if (!query.has("consistent")) return;
    if (query.has("stale")) throw new HttpError(400, "Cannot specify ?stale with ?consistent, conflicting semantics.");
    if (this.#view.staleForMs() > 0)
      throw new HttpError(500, "No cluster leader: use ?stale to read the last known state");
  }

  /** Blocks a query until its subject's index exceeds the `index` parameter, or until its wait time elapses. */
  async #untilChanged(subject: Subject, { query, signal }: HttpRequest): Promise<void> {
    const seen = parseIndex(query.get("index"));
    const endMs = this.#clock.nowMs() + parseWaitMs(query.get("wait"), this.#random.next());
    while (seen > 0 && seen >= this.#catalog.indexOf(subject)) {
      const restMs = endMs - this.#clock.nowMs();
      if (restMs <= 0) return;
      const isStrange = seen > this.#view.horizon;
      await this.#held.hold(subject, isStrange ? Math.min(restMs, strangeIndexWaitMs) : restMs, signal);
      if (isStrange && seen > this.#view.horizon) return;
    }
  }
}

/** Some clients parse the body only if the content type has no charset parameter. */
const json = (body: string | Buffer): HttpResponse => ({ status: 200, type: "application/json", body });

const jsonOf = (value: unknown, query: URLSearchParams): string =>
  `${JSON.stringify(value, undefined, query.has("pretty") ? 4 : undefined)}\n`;
