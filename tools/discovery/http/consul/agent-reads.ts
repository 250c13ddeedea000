// The agent endpoints that show the caller its own registrations, as the agent on its host would.
import { createHash } from "node:crypto";
import type { CheckStatus } from "../../../../recipes/for-tools.ts";
import type { Instance } from "../../instance.ts";
import type { RegistryView } from "../../registry-view.ts";
import type { HttpRequest } from "../request.ts";
import { formatJson, HttpError, type HttpResponse, json, text } from "../response.ts";
import type { Route } from "../route.ts";
import { parseWaitMs } from "./blocking.ts";
import { filterOf, sampleInstance } from "./readings.ts";
import { agentServiceRecord, checkRecords } from "./records.ts";

export interface AgentReadsOptions {
  readonly view: RegistryView;
  /** Returns a function that lists the caller's current registrations, oldest first. */
  registrationsOf(request: HttpRequest): Promise<() => readonly Instance[]>;
  waitFor(request: HttpRequest, waitMs: number, condition: () => boolean): Promise<void>;
}

/** Load balancers use the health endpoints as checks, and look only at the HTTP status. */
const httpStatuses = { passing: 200, warning: 429, critical: 503 } as const;

/** In these endpoints, Consul sends each field of a check's definition with its zero value. */
const emptyDefinition = {
  Interval: "0s",
  Timeout: "0s",
  DeregisterCriticalServiceAfter: "0s",
  HTTP: "",
  Header: null,
  Method: "",
  Body: "",
  TLSSkipVerify: false,
  TCP: "",
};

const worstOf = (statuses: readonly CheckStatus[]): CheckStatus =>
  (["critical", "warning"] as const).find((status) => statuses.includes(status)) ?? "passing";

/** Keeps the oldest entry of each ID, so that another user cannot replace a registration by claiming its ID. */
function firstOfEachId<T>(entries: readonly T[], idOf: (one: T) => string): readonly T[] {
  return [...Map.groupBy(entries, idOf).values()].map((group) => group[0]!);
}

export function agentReadRoutes({ view, registrationsOf, waitFor }: AgentReadsOptions): readonly Route[] {
  const toService = (instance: Instance) => agentServiceRecord(instance, view);
  const toChecks = (instance: Instance) => checkRecords(instance, undefined);

  const list = <T extends object>(
    path: string,
    toRecords: (one: Instance) => readonly T[],
    idOf: (one: T) => string,
  ) => ({
    path,
    async handle(request: HttpRequest): Promise<HttpResponse> {
      const passes = filterOf(request.query, toRecords(sampleInstance)[0]!);
      const matches = (await registrationsOf(request))().flatMap(toRecords).filter(passes);
      const records = firstOfEachId(matches, idOf);
      return json(formatJson(Object.fromEntries(records.map((one) => [idOf(one), one])), request.query));
    },
  });

  const health = (by: "id" | "name"): Route => ({
    path: `/v1/agent/health/service/${by}/`,
    async handle(request, wanted) {
      const matches = (await registrationsOf(request))().filter(
        ({ consul, service }) => (by === "id" ? consul!.id : service) === wanted,
      );
      const entries = firstOfEachId(matches, ({ consul }) => consul!.id)
        .map((instance) => ({
          Service: toService(instance),
          Checks: toChecks(instance).map((check) => ({ ...check, Definition: emptyDefinition })),
        }))
        .map((entry) => ({ AggregatedStatus: worstOf(entry.Checks.map(({ Status }) => Status)), ...entry }));
      if (entries.length === 0) throw new HttpError(404, `Unknown service ${by} "${wanted}"`);
      const worst = worstOf(entries.map(({ AggregatedStatus }) => AggregatedStatus));
      const { query, headers } = request;
      const isText = query.get("format") === "text" || headers.accept?.startsWith("text/plain") === true;
      const response = isText ? text(worst) : json(formatJson(by === "id" ? entries[0] : entries, query));
      return { ...response, status: httpStatuses[worst], headers: { "X-Consul-Reason": worst } };
    },
  });

  const service = async (request: HttpRequest, id: string): Promise<HttpResponse> => {
    const { query } = request;
    const registrations = await registrationsOf(request);
    const read = () => {
      const instance = registrations().find(({ consul }) => consul!.id === id);
      if (instance === undefined) return undefined;
      const record = toService(instance);
      return { ...record, ContentHash: createHash("sha256").update(JSON.stringify(record)).digest("hex").slice(0, 16) };
    };
    await waitFor(request, parseWaitMs(query.get("wait"), 0), () => read()?.ContentHash !== query.get("hash"));
    const record = read();
    if (record === undefined) throw new HttpError(404, `Unknown service ID "${id}"`);
    return { ...json(formatJson(record, query)), headers: { "X-Consul-ContentHash": record.ContentHash } };
  };

  return [
    list(
      "/v1/agent/services",
      (instance) => [toService(instance)],
      ({ ID }) => ID,
    ),
    list("/v1/agent/checks", toChecks, ({ CheckID }) => CheckID),
    health("id"),
    health("name"),
    { path: "/v1/agent/service/", handle: service },
  ];
}
