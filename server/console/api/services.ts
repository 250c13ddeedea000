// API routes that stream the service list and the instances of a service, and that drain and resume instances.
import type { Endpoint, InstanceInspection, InstanceRef } from "../../../recipes/index.ts";
import { formatLeaseId } from "../../../sdk/index.ts";
import type { Clock } from "../../lib/clock.ts";
import { sleep } from "../../lib/sleep.ts";
import { readablePrefixes } from "../accounts/readable-prefixes.ts";
import { ApiError } from "../http/api-error.ts";
import type { Route, Visit } from "../http/routes.ts";
import { isDenied } from "../live/denied.ts";
import { type ServiceView, takeServiceView, takeViewOf } from "../live/service-view.ts";
import { Touched } from "../live/touched.ts";
import type {
  Departure,
  InstanceRow,
  OrderAnswer,
  ServiceNews,
  ServiceRow,
  ServicesNews,
  Share,
} from "../shared/services.ts";

/** Maximum number of services per stream. Clients narrow a longer list with the `prefix` parameter. */
const servicesMax = 5_000;
const instancesMax = 500;
const sharesMax = 4;
const metadataLengthMax = 32_768;
/** Versions, zones and tags are truncated to this length for display in tables. */
const wordLengthMax = 80;
const tagsMax = 12;

/** Minimum interval between two updates on a stream. */
const newsEveryMs = 300;
const ageEveryMs = 5_000;
/**
 * Remaining TTLs change without a watch event, so they are polled. Each lease costs an RPC, so the interval grows with
 * the number of instances.
 */
const leasesEveryMs = 3_000;
const leaseMs = 20;

export const serviceRoutes: readonly Route[] = [
  {
    method: "GET",
    path: "/services",
    async *lines(visit): AsyncGenerator<ServicesNews> {
      const { client, clock, signal, query } = visit;
      const prefix = query.get("prefix") ?? "";
      const { shared: view, release } = await takeServiceView(client, prefix, clock).catch(async (error: unknown) => {
        throw await withPlaces(error, visit);
      });
      const touched = new Touched();
      const unlisten = view.listen(touched);
      try {
        yield* followList(view, touched, { clock, signal });
      } finally {
        unlisten();
        release();
      }
    },
  },
  {
    method: "GET",
    path: "/services/*name",
    async *lines({ client, clock, signal, params }): AsyncGenerator<ServiceNews> {
      const name = params["name"]!;
      const { shared: view, release } = await takeViewOf(client, name, clock);
      const touched = new Touched();
      const unlisten = view.listen(touched);
      try {
        while (!signal.aborted) {
          const news = await serviceNews(view, name, clock);
          yield news;
          const count = news.instances.length + news.leftOut;
          await untilTouched(touched, name, Math.max(leasesEveryMs, count * leaseMs), { clock, signal });
        }
      } finally {
        unlisten();
        release();
      }
    },
  },
  order("/service-orders/drain", "drain"),
  order("/service-orders/resume", "resume"),
];

/** Builds a drain or resume route. The result is recorded in the view that all requests of the same client share. */
function order(path: string, work: "drain" | "resume"): Route {
  return {
    method: "POST",
    path,
    async change({ client, clock, body }): Promise<OrderAnswer> {
      const { service, ...instance } = readOrder(body);
      const { shared: view, release } = await takeViewOf(client, service, clock);
      try {
        return { result: await view[work](service, instance) };
      } finally {
        release();
      }
    },
  };
}

function readOrder(body: unknown): InstanceRef & { readonly service: string } {
  const { service, key, address, instanceId } = (body ?? {}) as { readonly [field: string]: unknown };
  const isWhole = typeof service === "string" && typeof key === "string" && typeof address === "string";
  if (!isWhole || !key.startsWith(`${service}/`) || (instanceId !== undefined && typeof instanceId !== "string")) {
    throw new ApiError("INVALID", "name an instance by its service, key and address, and the id of its registration");
  }
  return { service, key, address, instanceId };
}

type Waiting = Pick<Visit, "clock" | "signal">;

async function* followList(
  view: ServiceView,
  touched: Touched,
  { clock, signal }: Waiting,
): AsyncGenerator<ServicesNews> {
  const { catalogue } = view;
  const { services } = catalogue;
  const shown = new Set(services.slice(0, servicesMax));
  const row = (name: string): ServiceRow => toServiceRow(view, name, clock);
  const news = (isWhole: boolean, names: Iterable<string>): ServicesNews => {
    const known = [...names].filter((name) => shown.has(name));
    return {
      isWhole,
      services: known.filter((name) => catalogue.endpoints(name).length > 0).map(row),
      gone: known.filter((name) => catalogue.endpoints(name).length === 0),
      leftOut: Math.max(0, catalogue.services.length - shown.size),
      staleMs: catalogue.staleForMs(),
    };
  };
  yield news(true, shown);
  while (!signal.aborted) {
    const names = await touched.next(clock, ageEveryMs, signal);
    if (signal.aborted) return;
    for (const name of names) if (shown.size < servicesMax) shown.add(name);
    const line = news(false, names);
    for (const name of line.gone) shown.delete(name);
    yield line;
    // Changes that arrive during the delay are batched into the next update.
    await sleep(clock, newsEveryMs, signal);
  }
}

/** Waits until the service changes or `timeoutMs` elapses. */
async function untilTouched(touched: Touched, name: string, patienceMs: number, waiting: Waiting): Promise<void> {
  const { clock, signal } = waiting;
  const endMs = clock.nowMs() + patienceMs;
  await sleep(clock, newsEveryMs, signal);
  while (!signal.aborted && clock.nowMs() < endMs) {
    if ((await touched.next(clock, endMs - clock.nowMs(), signal)).has(name)) return;
  }
}

function toServiceRow(view: ServiceView, name: string, clock: Clock): ServiceRow {
  const endpoints = view.catalogue.endpoints(name);
  return {
    name,
    instances: endpoints.length,
    versions: sharesOf(endpoints.map(({ metadata }) => versionOf(metadata))),
    zones: sharesOf(endpoints.map(({ zone }) => short(zone))),
    ...changeOf(view, name, endpoints, clock),
  };
}

type Change = Pick<ServiceRow, "unchangedMs" | "changeSource">;

function changeOf(view: ServiceView, name: string, endpoints: readonly Endpoint[], clock: Clock): Change {
  const seenAtMs = view.changedAtMs(name);
  if (seenAtMs !== undefined) return { unchangedMs: clock.nowMs() - seenAtMs, changeSource: "seen" };
  const newestMs = endpoints.reduce((newest, { since }) => Math.max(newest, since?.getTime() ?? 0), 0);
  if (newestMs > 0) return { unchangedMs: Math.max(0, clock.wallMs() - newestMs), changeSource: "registered" };
  return { unchangedMs: clock.nowMs() - view.sinceMs, changeSource: "watched" };
}

async function serviceNews(view: ServiceView, name: string, clock: Clock): Promise<ServiceNews> {
  // Read departures first. Otherwise an instance that is removed during `inspect` could appear in both lists.
  const departures = view.departures(name);
  const instances = await view.inspect(name);
  const nowMs = clock.nowMs();
  return {
    instances: instances.slice(0, instancesMax).map((instance) => toInstanceRow(name, instance, clock.wallMs())),
    versions: sharesOf(instances.map(({ metadata }) => versionOf(metadata))),
    leftOut: Math.max(0, instances.length - instancesMax),
    drained: view
      .drained(name)
      .flatMap(({ instance: { key, address, instanceId }, atMs }) =>
        instanceId === undefined ? [] : [{ key, address, instanceId, sinceMs: nowMs - atMs }],
      ),
    departures: departures.map(({ endpoint, isFarewell, atMs, revision }): Departure => {
      const { address, id, metadata, zone } = endpoint;
      return {
        address,
        id,
        ...given("version", versionOf(metadata)),
        ...given("zone", short(zone)),
        how: isFarewell ? "farewell" : "vanished",
        goneMs: nowMs - atMs,
        revision: revision.toString(),
      };
    }),
    watchedMs: nowMs - view.sinceMs,
    staleMs: view.catalogue.staleForMs(),
  };
}

function toInstanceRow(service: string, instance: InstanceInspection, wallMs: number): InstanceRow {
  const { key, instanceId, address, metadata, zone, weight, since, leaseId, remainingMs, ttlMs, revision } = instance;
  const text = JSON.stringify(metadata ?? null);
  return {
    key,
    ...given("instanceId", instanceId),
    address,
    // Strip the suffix that distinguishes processes registered under the same address.
    id: key.slice(service.length + 1).replace(/#[0-9a-f]{8}$/, ""),
    health: healthOf(instance),
    ...given("ageMs", since === undefined ? undefined : Math.max(0, wallMs - since.getTime())),
    ...given("remainingMs", remainingMs),
    ...given("ttlMs", ttlMs),
    ...given("leaseId", leaseId === 0n ? undefined : formatLeaseId(leaseId)),
    weight,
    ...given("version", versionOf(metadata)),
    ...given("zone", short(zone)),
    tags: tagsOf(metadata),
    metadata: text.slice(0, metadataLengthMax),
    isMetadataCut: text.length > metadataLengthMax,
    revision: revision.toString(),
  };
}

function healthOf({ state, remainingMs, ttlMs }: InstanceInspection): InstanceRow["health"] {
  if (state === "leaving") return "leaving";
  if (remainingMs === undefined || ttlMs === undefined) return "unbound";
  return remainingMs < ttlMs / 2 ? "silent" : "alive";
}

const given = <K extends string, V>(name: K, value: V | undefined): { readonly [name in K]?: V } =>
  (value === undefined ? {} : { [name]: value }) as { readonly [name in K]?: V };

function short(word: string | undefined): string | undefined {
  return word === undefined || word.length <= wordLengthMax ? word : `${word.slice(0, wordLengthMax)}…`;
}

const fieldOf = (metadata: unknown, name: string): unknown =>
  typeof metadata === "object" && metadata !== null && !Array.isArray(metadata)
    ? (metadata as { readonly [field: string]: unknown })[name]
    : undefined;

function versionOf(metadata: unknown): string | undefined {
  const version = fieldOf(metadata, "version");
  return typeof version === "string" || typeof version === "number" ? short(String(version)) : undefined;
}

function tagsOf(metadata: unknown): readonly string[] {
  const tags = fieldOf(metadata, "tags");
  if (!Array.isArray(tags)) return [];
  return tags
    .filter((tag) => typeof tag === "string")
    .slice(0, tagsMax)
    .map((tag) => short(tag)!);
}

function sharesOf(names: readonly (string | undefined)[]): readonly Share[] {
  const counts = new Map<string, number>();
  for (const name of names) if (name !== undefined) counts.set(name, (counts.get(name) ?? 0) + 1);
  return [...counts]
    .map(([name, count]) => ({ name, count }))
    .sort((a, b) => b.count - a.count || (a.name < b.name ? -1 : 1))
    .slice(0, sharesMax);
}

/** Adds the user's readable prefixes to a permission error, so that the UI can link to them. */
async function withPlaces(error: unknown, { client, user, signal }: Visit): Promise<unknown> {
  if (!isDenied(error) || user === undefined) return error;
  const prefixes = await readablePrefixes(client, user, signal);
  return new ApiError("FORBIDDEN", "permission denied: listing all services requires read access to all keys", { prefixes });
}
