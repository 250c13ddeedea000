// The declaration of a route, from which both the router and the OpenAPI document are built.
import type { IncomingMessage, ServerResponse } from "node:http";
import { z } from "zod";
import { parseDurationMs } from "../../lib/text/value-syntax.ts";
import type { ServiceForwarder } from "../../recipes/for-tools.ts";
import type { Client } from "../../sdk/index.ts";
import type { HeldLocks } from "./held-locks.ts";
import type { SettingsFeed } from "./settings-feed.ts";

/** What the handlers translate requests to. */
export interface Backend {
  readonly client: Client;
  readonly locks: HeldLocks;
  readonly services: ServiceForwarder;
  /** The number of requests that wait for a change of each service. */
  readonly awaitedServices: Map<string, number>;
  /** Undefined without --config. */
  readonly settings: SettingsFeed | undefined;
}

export interface RouteContext<Query, Body> extends Backend {
  /** Decoded path parameters. */
  readonly params: { readonly [name: string]: string };
  readonly query: Query;
  readonly body: Body;
  /** Aborts when the response or its connection has closed. */
  readonly signal: AbortSignal;
  readonly incoming: IncomingMessage;
  readonly outgoing: ServerResponse;
}

export interface Route<Query = unknown, Body = unknown> {
  readonly id: string;
  readonly method: "GET" | "POST" | "DELETE" | "ALL";
  /** In Hono's syntax. `:name{.+}` may contain slashes. */
  readonly path: string;
  readonly description: string;
  /** Without a schema, the query or body is not read. */
  readonly query?: z.ZodObject & z.ZodType<Query>;
  readonly body?: z.ZodType<Body>;
  /** The JSON of a successful response. */
  readonly response?: z.ZodType;
  /** Whether the response is several lines of JSON. */
  readonly isStream?: boolean;
  /** Whether the route frees resources, and so is served beyond the limit on requests. */
  readonly isUnlimited?: boolean;
  /** Returns the value of the response, its line of JSON, or `undefined` if it has written to `outgoing` itself. */
  handle(context: RouteContext<Query, Body>): Promise<object | string | undefined>;
}

/** Infers the types of the handler's arguments from the schemas. */
export const route = <Query, Body>(declared: Route<Query, Body>): Route => declared;

/** A JSON line. A fencing token is a bigint, and is written with all its digits. */
export const jsonLine = (value: object): string =>
  `${JSON.stringify(value, (_, part: unknown) => (typeof part === "bigint" ? JSON.rawJSON(`${part}`) : part))}\n`;

const maxWaitMs = 24 * 3_600_000;

/** The query parameter `wait`, in milliseconds. */
export const waitSchema = (description: string) =>
  z
    .string()
    .default("30s")
    .describe(`${description}: a duration from 0 to 24h, such as 500ms or 5m`)
    .transform(parseDurationMs)
    .pipe(
      z.custom<number>(
        (ms) => typeof ms === "number" && ms >= 0 && ms <= maxWaitMs,
        "expected a duration from 0 to 24h, such as 30s",
      ),
    );

/** The query of a route that can wait for a change. */
export const changeQuery = z.strictObject({
  after: z.string().optional().describe("The version of an earlier response. The request waits while that is current."),
  wait: waitSchema("How long to wait, after which the current version is returned"),
});
