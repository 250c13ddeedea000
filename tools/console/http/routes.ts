// The types of the route table in api/.

import type { Clock } from "../../../lib/time/clock.ts";
import type { Client } from "../../../sdk/index.ts";
import type { HealthMonitor } from "../health/health-monitor.ts";

/** An authenticated API request. */
export interface RequestContext {
  /** A cluster client with the user's credentials. */
  readonly client: Client;
  /** The user name; `undefined` if auth is disabled. */
  readonly user: string | undefined;
  /** Aborts when the browser disconnects or the console shuts down. */
  readonly signal: AbortSignal;
  readonly clock: Clock;
  readonly health: HealthMonitor;
  /** Decoded path parameters. */
  readonly params: { readonly [name: string]: string };
  readonly query: URLSearchParams;
  /** The JSON body. It is untrusted; check it with `validate`. */
  readonly body: unknown;
  readonly language: "en" | "zh";
}

/** `path` uses Hono's syntax, such as `/leases/:id`, or `/services/:name{.+}` for a name that contains slashes. */
export type Route = { readonly path: string } & (
  | /** Returns JSON. POST is for queries that are too large for a URL. A read-only console rejects one `isForWriters`. */
  { readonly method: "GET" | "POST"; readonly isForWriters?: true; read(context: RequestContext): Promise<unknown> }
  | WriteRoute
  /** Streams newline-delimited JSON until the iterable ends or the browser disconnects. */
  | { readonly method: "GET"; stream(context: RequestContext): AsyncIterable<unknown> }
  /** Streams a file attachment. */
  | { readonly method: "GET"; download(context: RequestContext): Promise<Download> }
);

/** Modifies the cluster. A read-only console rejects it. */
export interface WriteRoute {
  readonly method: "POST";
  write(context: RequestContext): Promise<unknown>;
  /**
   * Runs after `write` has ended with an unknown outcome. Returns its response if the cluster has its effect, and otherwise
   * `undefined`, upon which `write` is repeated. Returns `"unknown"`, the default, if a repetition could take effect twice.
   *
   * @throws {ApiError} `CONFLICT` if the write was applied and has been undone.
   */
  findOutcome?(context: RequestContext): Promise<object | "unknown" | undefined>;
}

export interface Download {
  readonly name: string;
  readonly type: string;
  readonly chunks: AsyncIterable<string | Uint8Array>;
}
