// Reads an instance's request for a pause: `Retry-After` in HTTP, and `grpc-retry-pushback-ms` in gRPC.
import { grpcStatus } from "./outlier-detection.ts";

export interface Pushback {
  /**
   * - `unavailable`: the instance serves no calls meanwhile.
   * - `rateLimited`: the limit may apply only to one user or route, so it must not stop all calls of the service.
   */
  readonly reason: "unavailable" | "rateLimited";
  readonly delayMs: number;
}

/** Returns the value of a header by its lowercase name. */
type HeaderReader = (name: string) => unknown;

const isNumber = (text: string): boolean => /^\d+(\.\d+)?$/.test(text);

/** @param wallMs The current Unix time, used if `Retry-After` is a date and the response has no `Date`. */
export function httpPushback(status: unknown, header: HeaderReader, wallMs: number): Pushback | undefined {
  if (status !== 503 && status !== 429) return undefined;
  const value = String(header("retry-after") ?? "").trim();
  // A date is compared with the instance's own clock, which may differ from ours.
  const delayMs = isNumber(value) ? Number(value) * 1000 : parseDate(value) - (parseDate(header("date")) || wallMs);
  return delayMs > 0 ? { reason: status === 503 ? "unavailable" : "rateLimited", delayMs } : undefined;
}

/** Returns `NaN` unless `value` is an HTTP date. Its obsolete asctime format names no time zone, but is in GMT too. */
function parseDate(value: unknown): number {
  if (typeof value !== "string" || !/\d\d:\d\d:\d\d/.test(value)) return Number.NaN;
  return Date.parse(value.endsWith("GMT") ? value : `${value} GMT`);
}

/** The `Metadata` of grpc-js. */
export interface GrpcTrailers {
  get(name: string): readonly unknown[];
}

/** A negative or malformed value means that the call must not be retried (gRFC A6). */
export function grpcPushback(code: unknown, trailers: GrpcTrailers): Pushback | "noRetry" | undefined {
  if (code !== grpcStatus.unavailable && code !== grpcStatus.resourceExhausted) return undefined;
  const [value] = trailers.get("grpc-retry-pushback-ms");
  if (value === undefined) return undefined;
  if (!isNumber(String(value))) return "noRetry";
  const delayMs = Number(value);
  return delayMs > 0 ? { reason: code === grpcStatus.unavailable ? "unavailable" : "rateLimited", delayMs } : undefined;
}

interface ErrorFields {
  readonly code?: unknown;
  readonly metadata?: Partial<GrpcTrailers>;
  readonly status?: unknown;
  readonly statusCode?: unknown;
  /** A `Headers` object, or a plain one with lowercase names. */
  readonly headers?: { readonly [name: string]: unknown };
  readonly response?: ErrorFields;
}

/** Reads the pushback of a thrown `Response`, or of an error of axios, got, ky or grpc-js. */
export function errorPushback(error: unknown, wallMs: number): Pushback | undefined {
  const fields = (error ?? {}) as ErrorFields;
  const trailers = fields.metadata;
  if (typeof trailers?.get === "function") {
    const pushback = grpcPushback(fields.code, { get: (name) => [trailers.get!(name)].flat() });
    return pushback === "noRetry" ? undefined : pushback;
  }
  const { status, statusCode, headers } = fields.response ?? fields;
  const header: HeaderReader = (name) =>
    typeof headers?.["get"] === "function" ? headers["get"](name) : headers?.[name];
  return httpPushback(status ?? statusCode, header, wallMs);
}
