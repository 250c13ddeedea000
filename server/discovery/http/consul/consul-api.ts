// Consul's catalogue, for those who read it: GET below /v1/. What nobody asks for who reads is not here.
import type { Clock } from "../../../lib/clock.ts";
import type { Random } from "../../../lib/random.ts";
import type { RegistryView } from "../../registry-view.ts";
import type { HeldQueries } from "../blocking-queries.ts";
import type { Question } from "../request.ts";
import { type Answer, Refusal } from "../response.ts";
import type { RecentAnswers } from "../response-cache.ts";
import type { Route } from "../route.ts";
import { parseIndex, parseWaitMs } from "./blocking.ts";
import { ConsulCatalogue, type Subject } from "./catalogue.ts";
import { type Reading, Readings } from "./readings.ts";

export interface ConsulApiOptions {
  readonly view: RegistryView;
  readonly datacenter: string;
  readonly held: HeldQueries<Subject>;
  readonly recent: RecentAnswers;
  readonly clock: Clock;
  readonly random: Random;
}

/**
 * An index above all that there can be comes from a discovery server that is a moment ahead of this one, or from before the store
 * was replaced by an older state. Nobody knows which, so the asker waits, but not for long.
 */
const strangeIndexWaitMs = 5000;

/** Parameters that change when an answer comes, and not what it says. */
const timing = new Set(["index", "wait", "stale", "consistent", "cached", "near"]);

export class ConsulApi {
  readonly #view: RegistryView;
  readonly #datacenter: string;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #held: HeldQueries<Subject>;
  readonly #catalogue: ConsulCatalogue;
  readonly #recent: RecentAnswers;
  readonly routes: readonly Route[];

  constructor({ view, datacenter, held, recent, clock, random }: ConsulApiOptions) {
    this.#view = view;
    this.#datacenter = datacenter;
    this.#clock = clock;
    this.#random = random;
    this.#held = held;
    this.#recent = recent;
    this.#catalogue = new ConsulCatalogue(view, (subjects) => held.onChanged(subjects));
    const readings = new Readings({ view, catalogue: this.#catalogue, datacenter, clock });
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

  /** Answers all who wait, with an error: they keep what they had. */
  close(): void {
    this.#held.close();
    this.#catalogue.close();
  }

  #constant(path: string, value: unknown): Route {
    return { path, answer: ({ query }) => json(jsonOf(value, query)) };
  }

  #reading(path: string, find: (name: string, query: URLSearchParams) => Reading): Route {
    const answer = async (question: Question, name: string): Promise<Answer> => {
      const { query } = question;
      if (path.endsWith("/") && name === "") throw new Refusal(400, `Missing name: ask for ${path}NAME`);
      this.#check(query);
      const reading = find(name, query);
      await this.#untilChanged(reading.subject, question);
      const staleForMs = this.#view.staleForMs();
      const asked = new URLSearchParams([...query].filter(([parameter]) => !timing.has(parameter)));
      return {
        ...json(this.#recent.find(`${path} ${name} ${asked}`, () => jsonOf(reading.read(), query))),
        headers: {
          "X-Consul-Index": String(this.#catalogue.indexOf(reading.subject)),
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
      throw new Refusal(500, `No path to datacenter: this is ${this.#datacenter}`);
    }
    for (const name of ["ns", "partition"]) {
      if (!["", "default"].includes(query.get(name) ?? ""))
        throw new Refusal(400, `Invalid ${name}: there is only default`);
    }
    if (!query.has("consistent")) return;
    if (query.has("stale")) throw new Refusal(400, "Cannot specify ?stale with ?consistent, conflicting semantics.");
    if (this.#view.staleForMs() > 0)
      throw new Refusal(500, "No cluster leader: ask with ?stale for what was known last");
  }

  /** Holds a question that came with an index until there is more to say, or its time is over. */
  async #untilChanged(subject: Subject, { query, signal }: Question): Promise<void> {
    const seen = parseIndex(query.get("index"));
    const endMs = this.#clock.nowMs() + parseWaitMs(query.get("wait"), this.#random.next());
    while (seen > 0 && seen >= this.#catalogue.indexOf(subject)) {
      const restMs = endMs - this.#clock.nowMs();
      if (restMs <= 0) return;
      const isStrange = seen > this.#view.horizon;
      await this.#held.hold(subject, isStrange ? Math.min(restMs, strangeIndexWaitMs) : restMs, signal);
      if (isStrange && seen > this.#view.horizon) return;
    }
  }
}

/** Some clients hand out a text where the type is not exactly this. */
const json = (body: string | Buffer): Answer => ({ status: 200, type: "application/json", body });

const jsonOf = (value: unknown, query: URLSearchParams): string =>
  `${JSON.stringify(value, undefined, query.has("pretty") ? 4 : undefined)}\n`;
