// OpenTelemetry spans for calls and locks. The caller passes in the API module, because spans are exported only through
// the copy that the program's exporters are registered with. Call spans follow the RPC semantic conventions.

import { globalClock } from "../../lib/time/global-clock.ts";
import type { CallDiagnostics } from "../../sdk/for-recipes.ts";
import { detachedWork, runDetached } from "../../sdk/internal/async-context.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import type { OwnershipDiagnostics, RequestDiagnostics } from "../diagnostics.ts";
import { listen } from "./listen.ts";
import { errorType, requestCode, statusNames } from "./status-names.ts";

interface Attributes {
  [name: string]: string | number;
}

interface SpanOptions {
  readonly kind: number;
  /** Unix time in milliseconds. */
  readonly startTime: number;
  readonly attributes: Attributes;
}

interface Span {
  setStatus(status: { readonly code: number; readonly message?: string }): unknown;
  setAttribute(name: string, value: string): unknown;
  end(endTime?: number): void;
}

/** The subset of the `@opentelemetry/api` module that {@link traceSpans} uses. */
export interface OpenTelemetryModule {
  /** The module's export `trace`. */
  readonly trace: {
    getTracer(name: string): { startSpan(name: string, options: SpanOptions, context: never): Span };
    getSpan(context: never): unknown;
  };
  /** The module's export `context`. */
  readonly context: { active(): unknown };
  readonly SpanKind: { readonly CLIENT: number; readonly INTERNAL: number };
  readonly SpanStatusCode: { readonly ERROR: number };
}

/**
 * Creates spans for calls to the cluster and to services, for waiting on locks and for holding them. Spans contain lock
 * and service names, but no keys, values or URLs. Background calls, such as lock checks, create none, unless they
 * belong to work that started before this call.
 *
 * @param openTelemetry The `@opentelemetry/api` module, version 1.
 * @returns A subscription. Disposing of it stops tracing and ends the spans of locks that are still held.
 *
 * @example
 * import * as openTelemetry from "@opentelemetry/api";
 * import { traceSpans } from "quorate-client";
 * using subscription = traceSpans(openTelemetry);
 */
export function traceSpans(
  openTelemetry: OpenTelemetryModule,
  options: {
    /** Create spans only inside an active span. Default: `false`. */
    readonly requireParentSpan?: boolean;
  } = {},
): Disposable {
  checkOptions(options, ["requireParentSpan"], "traceSpans");
  const { trace, context, SpanKind, SpanStatusCode } = openTelemetry;
  const tracer = trace.getTracer("quorate");
  const held = new Map<string, Span>();
  const activeSpan = (): unknown => trace.getSpan(context.active() as never);
  // Detached work inherits the span in which this package was loaded, if there was one.
  const inheritedSpan = runDetached(activeSpan);

  const start = (name: string, kind: number, startTime: number, attributes: Attributes): Span | undefined => {
    // Messages are published in the caller's async context, so the active span is the parent.
    const parent = context.active() as never;
    if (options.requireParentSpan === true && trace.getSpan(parent) === undefined) return undefined;
    return tracer.startSpan(name, { kind, startTime, attributes }, parent);
  };
  const fail = (span: Span | undefined, error: unknown): void => {
    span?.setAttribute("error.type", errorType(error));
    span?.setStatus({ code: SpanStatusCode.ERROR, message: error instanceof Error ? error.message : String(error) });
  };

  const onCall = (call: CallDiagnostics): void => {
    if (detachedWork.getStore() && [undefined, inheritedSpan].includes(activeSpan())) return;
    const endMs = globalClock.wallMs();
    const span = start(call.method.slice(1), SpanKind.CLIENT, endMs - call.durationMs, attributesOf(call));
    if (call.error !== undefined) fail(span, call.error);
    span?.end(endMs);
  };

  const onRequest = (request: RequestDiagnostics): void => {
    const { protocol, service, method, durationMs, status } = request;
    const endMs = globalClock.wallMs();
    const name = protocol === "grpc" ? method.slice(1) : `${method} ${service}`;
    const span = start(name, SpanKind.CLIENT, endMs - durationMs, requestAttributesOf(request));
    const isError = status === undefined || (protocol === "grpc" ? status !== 0 : status >= 400);
    // The message of an error is omitted, because it contains the URL.
    if (isError) {
      span?.setAttribute("error.type", requestCode(request));
      span?.setStatus({ code: SpanStatusCode.ERROR });
    }
    span?.end(endMs);
  };

  const onOwnership = ({ kind, event, name, token, durationMs, error }: OwnershipDiagnostics): void => {
    const nowMs = globalClock.wallMs();
    const attributes = { "quorate.kind": kind, "quorate.name": name, "quorate.token": String(token) };
    const id = `${kind} ${token} ${name}`;
    if (event === "held" || event === "failed") {
      const waiting = start(`wait for ${kind}`, SpanKind.INTERNAL, nowMs - durationMs, attributes);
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

  const stop = listen({ call: onCall, request: onRequest, ownership: onOwnership });
  return {
    [Symbol.dispose]() {
      stop();
      for (const span of held.values()) span.end();
      held.clear();
    },
  };
}

function attributesOf({ method, endpoint, attempts, error }: CallDiagnostics): Attributes {
  const attributes: Attributes = { "rpc.system.name": "grpc", "rpc.method": method.slice(1) };
  const status = error === undefined ? "OK" : statusNames[error.grpcStatus ?? -1];
  if (status !== undefined) attributes["rpc.response.status_code"] = status;
  if (attempts > 1) attributes["quorate.attempts"] = attempts;
  if (endpoint !== undefined && URL.canParse(endpoint)) {
    const { hostname, pathname, port } = new URL(endpoint);
    // A Unix socket URL has only a path. An IPv6 host is in brackets.
    attributes["server.address"] = hostname === "" ? pathname : hostname.replace(/[[\]]/g, "");
    if (port !== "") attributes["server.port"] = Number(port);
  }
  return attributes;
}

function requestAttributesOf(request: RequestDiagnostics): Attributes {
  const { protocol, service, method, address, attempts, status } = request;
  const attributes: Attributes = { "server.address": service };
  if (protocol === "grpc") {
    attributes["rpc.system.name"] = "grpc";
    attributes["rpc.method"] = method.slice(1);
    attributes["rpc.response.status_code"] = requestCode(request);
  } else {
    attributes["http.request.method"] = method;
    if (status !== undefined) attributes["http.response.status_code"] = status;
  }
  if (address !== undefined) attributes["quorate.instance"] = address;
  if (attempts > 1) attributes["quorate.attempts"] = attempts;
  return attributes;
}
