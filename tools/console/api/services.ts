// API routes that stream the service list and the instances of a service, and that drain and resume instances.

import { z } from "zod";
import { fieldsOf } from "../../../lib/text/json-fields.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import { type LeasedInstance, Registry, type ServiceEndpoint } from "../../../recipes/for-tools.ts";
import { formatLeaseId, isDenied } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import { ApiError } from "../http/api-error.ts";
import type { RequestContext, Route } from "../http/routes.ts";
import { validate } from "../http/validate.ts";
import { findCalls } from "../live/call-graph.ts";
import type { ChangeSet } from "../live/change-set.ts";
import { findConfigProblems } from "../live/config-problems.ts";
import { identityOf, maxDepartures } from "../live/departure-log.ts";
import { acquireServiceView, acquireViewOf, type ServiceView } from "../live/service-view.ts";
import { readablePrefixes } from "../rbac/readable-roots.ts";
import type { Explanation } from "../shared/explanation.ts";
import type {
  Departure,
  DrainResponse,
  InstanceRow,
  ServiceListUpdate,
  ServiceRow,
  ServiceUpdate,
  Share,
} from "../shared/services.ts";
import { listUpdateIntervalMs, serviceUpdateIntervalMs } from "../shared/services.ts";
import { translateAll } from "./explanations.ts";

/** Maximum number of services per stream. Clients narrow a longer list with the `prefix` parameter. */
const maxServices = 5_000;
const maxInstances = 500;
const maxMetadataLength = 32_768;
/** Versions, zones and tags are truncated to this length for display in tables. */
const maxWordLength = 80;
const maxTags = 12;

/** Minimum interval between two updates on a stream. */
const minUpdateIntervalMs = 300;

const instanceSchemaOf = ({ servicePrefix }: Client) =>
  z
    .object({
      service: z.string(),
      key: z.string(),
      address: z.string(),
      instanceId: z.string().optional(),
      revision: z
        .string()
        .regex(/^\d{1,19}$/)
        .transform(BigInt)
        .optional(),
    })
    .refine(({ service, key }) => key.startsWith(`${servicePrefix}${service}/`), {
      path: ["key"],
      error: "expected a key of the service",
    });

export const serviceRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/services",
    async *stream(context): AsyncGenerator<ServiceListUpdate> {
      const { client, clock, signal, query } = context;
      const prefix = query.get("prefix") ?? "";
      using pooled = await acquireServiceView(client, prefix, clock).catch(async (error: unknown) => {
        throw await withReadablePrefixes(error, context);
      });
      using changes = pooled.view.listen();
      for await (const update of streamServiceList(pooled.view, changes, { clock, signal })) {
        // A revoked permission stops the catalog as an outage does.
        if (update.staleMs > 0) await pooled.view.checkPermission(prefix);
        yield update;
      }
    },
  },
  {
    method: "GET",
    path: "/services/:name{.+}",
    async *stream({ client, clock, signal, params }): AsyncGenerator<ServiceUpdate> {
      const name = params["name"]!;
      using pooled = await acquireViewOf(client, name, clock);
      using changes = pooled.view.listen();
      while (!signal.aborted) {
        const update = await serviceUpdate(pooled.view, name, clock);
        yield update;
        await waitForChange(changes, name, serviceUpdateIntervalMs(update), { clock, signal });
      }
    },
  },
  {
    method: "GET",
    path: "/config-problems",
    async read(context): Promise<Explanation> {
      const { signal, query, language } = context;
      const { findings, isPartial } = await findConfigProblems(context, query.get("prefix") ?? "", { signal });
      return { findings: translateAll(findings, language), ...(isPartial && { isPartial }) };
    },
  },
  { method: "GET", path: "/calls", read: (context) => findCalls(context, context.query.get("service") ?? undefined) },
  drainRoute("/instances/drain", "drain"),
  drainRoute("/instances/resume", "resume"),
];

/** Builds a drain or resume route. */
function drainRoute(path: string, work: "drain" | "resume"): Route {
  const readRequest = ({ client, body }: RequestContext) => {
    const { instanceId: registrationId, revision, ...place } = validate(instanceSchemaOf(client), body);
    return { instance: { ...place, registrationId }, revision };
  };
  return {
    method: "POST",
    path,
    async write(context): Promise<DrainResponse> {
      const { client, clock, signal } = context;
      const { instance, revision } = readRequest(context);
      using pooled = await acquireViewOf(client, instance.service, clock);
      // It may have been resumed and drained again, for a reason that the user has not seen.
      const options = { revision: work === "resume" ? revision : undefined, signal };
      return { result: await pooled.view.request(work, instance, options) };
    },
    async findOutcome(context): Promise<DrainResponse | undefined> {
      const { client, signal } = context;
      const { instance } = readRequest(context);
      const instances = await new Registry(client).inspect(instance.service, { signal, timeout: "10s" });
      const current = instances.find(
        (one) => one.key === instance.key && one.registrationId === instance.registrationId,
      );
      if (current === undefined)
        return work === "drain" && instance.registrationId === undefined ? { result: "removed" } : undefined;
      const isDone = work === "drain" ? current.state === "drained" : current.state === "listed";
      return isDone ? { result: "done" } : undefined;
    },
  };
}

type WaitOptions = Pick<RequestContext, "clock" | "signal">;

async function* streamServiceList(
  view: ServiceView,
  changes: ChangeSet,
  { clock, signal }: WaitOptions,
): AsyncGenerator<ServiceListUpdate> {
  const { catalog } = view;
  const shown = new Set(view.services.slice(0, maxServices));
  const row = (name: string): ServiceRow => toServiceRow(view, name, clock);
  const update = (isWhole: boolean, names: Iterable<string>): ServiceListUpdate => {
    const known = [...names].filter((name) => shown.has(name));
    return {
      isWhole,
      services: known.filter((name) => view.has(name)).map(row),
      gone: known.filter((name) => !view.has(name)),
      omitted: shown.size < maxServices ? 0 : Math.max(0, view.services.length - shown.size),
      staleMs: catalog.staleForMs(),
    };
  };
  yield update(true, shown);
  while (!signal.aborted) {
    const names = await changes.next(clock, listUpdateIntervalMs, signal);
    if (signal.aborted) return;
    for (const name of names) if (shown.size < maxServices) shown.add(name);
    const line = update(false, names);
    for (const name of line.gone) shown.delete(name);
    yield line;
    // Changes that arrive during the delay are batched into the next update.
    await sleepUnref(clock, minUpdateIntervalMs, signal);
  }
}

/** Waits until the service changes or `timeoutMs` elapses. */
async function waitForChange(changes: ChangeSet, name: string, timeoutMs: number, options: WaitOptions): Promise<void> {
  const { clock, signal } = options;
  const endMs = clock.nowMs() + timeoutMs;
  await sleepUnref(clock, minUpdateIntervalMs, signal);
  while (!signal.aborted && clock.nowMs() < endMs) {
    if ((await changes.next(clock, endMs - clock.nowMs(), signal)).has(name)) return;
  }
}

function toServiceRow(view: ServiceView, name: string, clock: Clock): ServiceRow {
  const endpoints = view.catalog.mergedInstances(name);
  const count = (wanted: string): number => endpoints.filter(({ state }) => state === wanted).length;
  return {
    name,
    instances: count("listed"),
    unhealthy: count("unhealthy"),
    drained: count("drained"),
    isCheckerMissing: endpoints.some(({ isCheckerMissing }) => isCheckerMissing),
    versions: sharesOf(endpoints.map(({ metadata }) => versionOf(metadata))),
    zones: sharesOf(endpoints.map(({ zone }) => truncate(zone))),
    ...changeOf(view, name, endpoints, clock),
  };
}

type Change = Pick<ServiceRow, "unchangedMs" | "changeSource">;

function changeOf(view: ServiceView, name: string, endpoints: readonly ServiceEndpoint[], clock: Clock): Change {
  const seenAtMs = view.changedAtMs(name);
  if (seenAtMs !== undefined) return { unchangedMs: clock.nowMs() - seenAtMs, changeSource: "seen" };
  const newestMs = endpoints.reduce((newest, { registeredAt }) => Math.max(newest, registeredAt?.getTime() ?? 0), 0);
  const leftMs = view.departures(name)[0]?.wallMs ?? 0;
  if (leftMs > newestMs) return { unchangedMs: Math.max(0, clock.wallMs() - leftMs), changeSource: "seen" };
  if (newestMs > 0) return { unchangedMs: Math.max(0, clock.wallMs() - newestMs), changeSource: "registered" };
  return { unchangedMs: clock.nowMs() - view.sinceMs, changeSource: "watched" };
}

async function serviceUpdate(view: ServiceView, name: string, clock: Clock): Promise<ServiceUpdate> {
  const seen = view.departures(name);
  const instances = await view.inspect(name);
  // An instance that is being drained has left the catalog, but not the service.
  const present = new Set(instances.map(identityOf));
  const departures = seen.filter(({ identity, how }) => how === "vanished" || !present.has(identity));
  return {
    instances: shownInstances(instances).map((instance) => toInstanceRow(instance, clock.wallMs())),
    versions: sharesOf(instances.map(({ metadata }) => versionOf(metadata))),
    omitted: Math.max(0, instances.length - maxInstances),
    isCheckerMissing: instances.some(({ isCheckerMissing }) => isCheckerMissing),
    departures: departures.map(({ address, metadata, how, wallMs, revision }): Departure => {
      const { zone } = fieldsOf(metadata);
      return {
        address,
        version: versionOf(metadata),
        zone: typeof zone === "string" ? truncate(zone) : undefined,
        how,
        goneMs: wallMs === undefined ? undefined : Math.max(0, clock.wallMs() - wallMs),
        revision: revision.toString(),
      };
    }),
    hasEarlierDepartures: seen.length === maxDepartures,
    staleMs: view.catalog.staleForMs(),
  };
}

/** If the list must be truncated, instances that receive no traffic are kept, because they need attention. */
function shownInstances(instances: readonly LeasedInstance[]): readonly LeasedInstance[] {
  if (instances.length <= maxInstances) return instances;
  const rank = ({ state }: LeasedInstance): number => (state === "listed" ? 1 : 0);
  return [...instances].sort((a, b) => rank(a) - rank(b)).slice(0, maxInstances);
}

function toInstanceRow(instance: LeasedInstance, wallMs: number): InstanceRow {
  const { key, address, metadata, zone, weight, registeredAt, leaseId, remainingMs, ttlMs, revision } = instance;
  const text = JSON.stringify(metadata ?? null);
  const tags = tagsOf(metadata);
  return {
    key,
    instanceId: instance.registrationId,
    address,
    id: instance.id,
    kind: instance.kind,
    health: healthOf(instance),
    reason: instance.reason,
    checks: instance.checks.map(({ id, name = id, target, status, output }) => ({ id, name, status, output, target })),
    ageMs: registeredAt === undefined ? undefined : Math.max(0, wallMs - registeredAt.getTime()),
    remainingMs,
    ttlMs,
    leaseId: leaseId === 0n ? undefined : formatLeaseId(leaseId),
    weight,
    version: versionOf(metadata),
    zone: truncate(zone),
    tags: tags.slice(0, maxTags).map((tag) => truncate(tag)!),
    omittedTags: Math.max(0, tags.length - maxTags),
    metadata: text.slice(0, maxMetadataLength),
    isMetadataTruncated: text.length > maxMetadataLength,
    revision: revision.toString(),
  };
}

function healthOf({ state, kind, checks, remainingMs, ttlMs }: LeasedInstance): InstanceRow["health"] {
  if (state !== "listed") return state;
  if (kind === "persistent" && checks.length > 0) return "alive";
  if (remainingMs === undefined || ttlMs === undefined) return "unbound";
  return remainingMs < ttlMs / 2 ? "overdue" : "alive";
}

function truncate(text: string | undefined): string | undefined {
  return text === undefined || text.length <= maxWordLength ? text : `${text.slice(0, maxWordLength)}…`;
}

function versionOf(metadata: unknown): string | undefined {
  const { version } = fieldsOf(metadata);
  return typeof version === "string" || typeof version === "number" ? truncate(String(version)) : undefined;
}

function tagsOf(metadata: unknown): readonly string[] {
  const { tags } = fieldsOf(metadata);
  return Array.isArray(tags) ? tags.filter((tag) => typeof tag === "string") : [];
}

function sharesOf(names: readonly (string | undefined)[]): readonly Share[] {
  const counts = new Map<string, number>();
  for (const name of names) if (name !== undefined) counts.set(name, (counts.get(name) ?? 0) + 1);
  return [...counts]
    .map(([name, count]) => ({ name, count }))
    .sort((a, b) => b.count - a.count || (a.name < b.name ? -1 : 1));
}

/** Adds the user's readable prefixes to a permission error, so that the UI can link to them. */
async function withReadablePrefixes(error: unknown, { client, user, signal }: RequestContext): Promise<unknown> {
  if (!isDenied(error) || user === undefined) return error;
  const { servicePrefix } = client;
  const prefixes = (await readablePrefixes(client, user, signal))
    .filter((prefix) => prefix.startsWith(servicePrefix))
    .map((prefix) => prefix.slice(servicePrefix.length));
  const root = client.namespace + servicePrefix;
  const keys = root === "" ? "all keys" : `the prefix ${root}`;
  return new ApiError("FORBIDDEN", `permission denied: listing all services requires read access to ${keys}`, {
    prefixes,
  });
}
