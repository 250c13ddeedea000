// Finding a service, and calling it by name.
import { hash } from "node:crypto";
import type { IncomingMessage } from "node:http";
import { pipeline } from "node:stream/promises";
import { z } from "zod";
import { waitAtMost } from "../../lib/time/time-limit.ts";
import type { Resolver } from "../../recipes/for-tools.ts";
import { InvalidArgumentError } from "../../sdk/index.ts";
import { endAfterUpload } from "./end-response.ts";
import { RequestError } from "./errors.ts";
import { bodyTooLarge, hasBody, limitedChunks, maxAwaitedServices } from "./request-checks.ts";
import { type Backend, changeQuery, jsonLine, type Route, route } from "./route.ts";

export const maxCallBytes = 1024 ** 3;

const instanceSchema = z.object({
  id: z.string(),
  address: z.string().describe("host:port, host or unix:PATH"),
  host: z.string(),
  port: z.int().optional(),
  ports: z.record(z.string(), z.int()).describe("Named ports"),
  zone: z.string().optional(),
  weight: z.number(),
  metadata: z.unknown().optional(),
});

interface Listing {
  readonly version: string;
  /** The instances, encoded once for all lookups. */
  readonly json: string;
}

/** A resolver replaces its list on each change. */
const listings = new WeakMap<Resolver["endpoints"], Listing>();

/** The version depends only on the content, so it stays valid when the resolver is replaced. */
const listingOf = ({ endpoints }: Resolver): Listing =>
  listings.getOrInsertComputed(endpoints, () => {
    const instances = endpoints.map(
      ({ id, address, host, port, ports, zone, weight, metadata }): z.infer<typeof instanceSchema> => {
        return { id, address, host, port, ports: Object.fromEntries(ports), zone, weight, metadata };
      },
    );
    const json = jsonLine(instances).trimEnd();
    return { version: hash("sha256", json).slice(0, 16), json };
  });

async function untilChange(
  { client, awaitedServices }: Backend,
  resolver: Resolver,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<void> {
  const { service } = resolver;
  if (!awaitedServices.has(service) && awaitedServices.size >= maxAwaitedServices)
    throw new RequestError(
      429,
      "RESOURCE_EXHAUSTED",
      `failed to wait for ${service}: requests wait for ${maxAwaitedServices} other services`,
    );
  awaitedServices.set(service, (awaitedServices.get(service) ?? 0) + 1);
  const { promise, resolve } = Promise.withResolvers<unknown>();
  // Each waiting request has its listeners.
  resolver.setMaxListeners(0).on("change", resolve).on("close", resolve);
  await waitAtMost(client.clock, promise, timeoutMs, signal);
  resolver.off("change", resolve).off("close", resolve);
  const others = awaitedServices.get(service)! - 1;
  if (others === 0) awaitedServices.delete(service);
  else awaitedServices.set(service, others);
  signal.throwIfAborted();
}

/** The headers of one connection (RFC 9110, section 7.6.1), and the API's own, which include the token. */
const localHeader = /^(connection|keep-alive|te|trailer|transfer-encoding|upgrade|expect|host|proxy-.*|quorate-.*)$/;

function endToEndHeaders({ headers }: IncomingMessage): (readonly [name: string, value: string | string[]])[] {
  const named = headers.connection?.toLowerCase().split(/\s*,\s*/) ?? [];
  return Object.entries(headers).flatMap(([name, value]) =>
    value === undefined || localHeader.test(name) || named.includes(name) ? [] : [[name, value] as const],
  );
}

function bodyOf(incoming: IncomingMessage): ReadableStream<Uint8Array> | undefined {
  if (Number(incoming.headers["content-length"]) > maxCallBytes) throw bodyTooLarge(maxCallBytes);
  return hasBody(incoming) ? ReadableStream.from(limitedChunks(incoming, maxCallBytes)) : undefined;
}

function idempotenceOf({ headers: { "quorate-idempotent": text } }: IncomingMessage): boolean | undefined {
  if (text === undefined || text === "true" || text === "false") return text && text === "true";
  throw new InvalidArgumentError("invalid header Quorate-Idempotent: expected true or false");
}

export const serviceRoutes: readonly Route[] = [
  route({
    id: "findService",
    method: "GET",
    path: "/v1/service/:name{.+}",
    description:
      "Lists the healthy instances of a service. During an outage of the cluster, the last list is returned.",
    query: changeQuery,
    response: z.object({
      version: z.string(),
      instances: z.array(instanceSchema),
      staleMs: z.int().describe("The time since the list was last known to be current"),
    }),
    async handle(context) {
      const { services, params, signal } = context;
      const [{ clock }, { after, wait }] = [context.client, context.query];
      for (const endMs = clock.nowMs() + wait; ;) {
        const resolver = await services.resolve(params["name"]!, signal);
        const { version, json } = listingOf(resolver);
        if (version !== after || clock.nowMs() >= endMs)
          return `{"version":"${version}","instances":${json},"staleMs":${JSON.stringify(Math.round(resolver.staleForMs()))}}\n`;
        await untilChange(context, resolver, endMs - clock.nowMs(), signal);
      }
    },
  }),
  route({
    id: "call",
    method: "ALL",
    path: "/v1/call/:name/*",
    description:
      "Passes the request to an instance of the service, with load balancing and safe retries, and returns its response. Write a slash " +
      "in the name as %2F. The header Quorate-Idempotent, true or false, overrides whether the request may be executed twice.",
    async handle({ client, services, params, signal, incoming, outgoing }) {
      const message = await services.forward(params["name"]!, {
        method: incoming.method!,
        target: incoming.url!.replace(/^(\/[^/?]*){3}\/?/, "/"),
        headers: Object.fromEntries(endToEndHeaders(incoming).map(([name, value]) => [name, String(value)])),
        body: bodyOf(incoming),
        idempotent: idempotenceOf(incoming),
        signal,
      });
      outgoing.writeHead(message.statusCode!, Object.fromEntries(endToEndHeaders(message)));
      // The headers of an event stream would otherwise wait for its first event.
      if (message.readableLength === 0) outgoing.flushHeaders();
      await pipeline(message, outgoing, { end: false, signal }).finally(() => message.destroy());
      await endAfterUpload(client.clock, incoming, outgoing);
      return undefined;
    },
  }),
];
