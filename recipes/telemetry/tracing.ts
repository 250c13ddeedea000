// OpenTelemetry spans for calls and locks. The API is handed in rather than imported: spans reach the program's exporters only
// through the copy that those were registered with. Names and attributes of calls are those of the conventions for RPC.
import type { CallDiagnostics } from "../../sdk/index.ts";
import type { OwnershipDiagnostics } from "../diagnostics.ts";
import { listen } from "./listen.ts";

interface Attributes {
  [name: string]: string | number;
}

interface SpanOptions {
  readonly kind: number;
  /** Milliseconds since 1970. */
  readonly startTime: number;
  readonly attributes: Attributes;
}

interface Span {
  setStatus(status: { readonly code: number; readonly message?: string }): unknown;
  setAttribute(name: string, value: string): unknown;
  end(endTime?: number): void;
}

/** What is used of the module `@opentelemetry/api`. */
export interface OpenTelemetryModule {
  readonly trace: {
    getTracer(name: string): { startSpan(name: string, options: SpanOptions, context: never): Span };
    getSpan(context: never): unknown;
  };
  readonly context: { active(): unknown };
  readonly SpanKind: { readonly CLIENT: number; readonly INTERNAL: number };
  readonly SpanStatusCode: { readonly ERROR: number };
}

export interface TracingOptions {
  /**
   * `true`: no spans for what the SDK and the recipes do by themselves, such as looking whether a lock is still there; only
   * within a span of the program's own. Default `false`.
   */
  readonly requireParentSpan?: boolean;
}

/** Names of gRPC's status codes, by number. */
const statusNames = [
  ...["OK", "CANCELLED", "UNKNOWN", "INVALID_ARGUMENT", "DEADLINE_EXCEEDED", "NOT_FOUND", "ALREADY_EXISTS"],
  ...["PERMISSION_DENIED", "RESOURCE_EXHAUSTED", "FAILED_PRECONDITION", "ABORTED", "OUT_OF_RANGE", "UNIMPLEMENTED"],
  ...["INTERNAL", "UNAVAILABLE", "DATA_LOSS", "UNAUTHENTICATED"],
];

/**
 * Makes spans of calls, of waiting for locks and of holding them, wherever in a trace they happen. Keys and values are in
 * none; names of locks are.
 *
 * @param openTelemetry The module `@opentelemetry/api`, version 1.
 * @returns Ends it. Spans of what is held then end too.
 *
 * @example
 * import * as openTelemetry from "@opentelemetry/api";
 * import { traceSpans } from "quorate";
 * const stop = traceSpans(openTelemetry);
 */
export function traceSpans(openTelemetry: OpenTelemetryModule, options: TracingOptions = {}): () => void {
  const { trace, context, SpanKind, SpanStatusCode } = openTelemetry;
  const tracer = trace.getTracer("quorate");
  const held = new Map<string, Span>();

  const start = (name: string, kind: number, startTime: number, attributes: Attributes): Span | undefined => {
    // Messages are published where the work was asked for, so this is the span that it belongs to.
    const parent = context.active() as never;
    if (options.requireParentSpan === true && trace.getSpan(parent) === undefined) return undefined;
    return tracer.startSpan(name, { kind, startTime, attributes }, parent);
  };
  const fail = (span: Span | undefined, error: unknown): void => {
    span?.setAttribute("error.type", errorType(error));
    span?.setStatus({ code: SpanStatusCode.ERROR, message: error instanceof Error ? error.message : String(error) });
  };

  const onCall = (call: CallDiagnostics): void => {
    const endMs = Date.now();
    const span = start(call.method.slice(1), SpanKind.CLIENT, endMs - call.durationMs, attributesOf(call));
    if (call.error !== undefined) fail(span, call.error);
    span?.end(endMs);
  };

  const onOwnership = ({ kind, event, name, token, ms, error }: OwnershipDiagnostics): void => {
    const nowMs = Date.now();
    const attributes = { "quorate.kind": kind, "quorate.name": name, "quorate.token": String(token) };
    const id = `${kind} ${token} ${name}`;
    if (event === "held" || event === "failed") {
      const waiting = start(`wait for ${kind}`, SpanKind.INTERNAL, nowMs - ms, attributes);
      if (event === "failed") fail(waiting, error);
      waiting?.end(nowMs);
    }
    if (event === "held") {
      const holding = start(`hold ${kind}`, SpanKind.INTERNAL, nowMs, attributes);
      if (holding !== undefined) held.set(id, holding);
    } else if (event !== "failed") {
      const holding = held.get(id);
      held.delete(id);
      if (event === "lost") fail(holding, error);
      holding?.end(nowMs);
    }
  };

  const stop = listen({ call: onCall, ownership: onOwnership });
  return () => {
    stop();
    for (const span of held.values()) span.end();
    held.clear();
  };
}

function attributesOf({ method, endpoint, attempts, error }: CallDiagnostics): Attributes {
  const attributes: Attributes = { "rpc.system.name": "grpc", "rpc.method": method.slice(1) };
  const status = error === undefined ? "OK" : statusNames[error.grpcStatus ?? -1];
  if (status !== undefined) attributes["rpc.response.status_code"] = status;
  if (attempts > 1) attributes["quorate.attempts"] = attempts;
  if (endpoint !== undefined && URL.canParse(endpoint)) {
    const { hostname, pathname, port } = new URL(endpoint);
    // A socket in the file system has a path and nothing else; an address of IPv6 stands in brackets.
    attributes["server.address"] = hostname === "" ? pathname : hostname.replace(/[[\]]/g, "");
    if (port !== "") attributes["server.port"] = Number(port);
  }
  return attributes;
}

/** A name out of a small set: the error's code where it has one, else its class. */
function errorType(error: unknown): string {
  const { code, name } = error as { readonly code?: unknown; readonly name?: unknown };
  return typeof code === "string" ? code : String(name ?? "Error");
}
