// Options of the checks of persistent instances, and their validation. Stored checks pass through the same validation,
// because the checker must not trust what other clients have written.

import { validateHeaderName, validateHeaderValue } from "node:http";
import { isIP } from "node:net";
import { splitHostPort } from "../../../lib/net/host-port.ts";
import { dialsOwnMachine } from "../../../lib/net/loopback.ts";
import { toMs } from "../../../sdk/for-recipes.ts";
import { type Duration, type DurationString, InvalidArgumentError } from "../../../sdk/index.ts";
import { checkChoice, checkOptions } from "../../../sdk/internal/options.ts";
import { ttlToMs } from "../../../sdk/internal/ttl.ts";
import { reasonOf } from "../../errors.ts";

/** Status of a check. An instance receives traffic unless one of its checks is `critical`. */
export type CheckStatus = "passing" | "warning" | "critical";

/**
 * A check of a persistent instance. Set exactly one of `http`, `tcp`, `grpc` and `ttl`. The first three are probes,
 * which need a running {@link HealthChecker}.
 */
export interface PersistentCheck {
  /** Unique within the instance. Default: the type of the check, such as `http`, and `http:2` for a second one. */
  readonly id?: string | undefined;
  /** A name for display. */
  readonly name?: string | undefined;
  /** A URL that must return a status from 200 to 299. Status 429 is a `warning`. The body is not read. */
  readonly http?: string | undefined;
  /** Whether an `http` probe follows up to 10 redirects to allowed targets. If not, a redirect fails it. Default: `true`. */
  readonly followRedirects?: boolean | undefined;
  /** Method of an `http` probe. Default: `GET`. */
  readonly method?: "GET" | "HEAD" | undefined;
  /** Headers of an `http` probe. They are stored unencrypted, and every client that resolves the service can read them. */
  readonly headers?: Readonly<Record<string, string>> | undefined;
  /** A `host:port` that must accept connections. */
  readonly tcp?: string | undefined;
  /** A server that must report `SERVING` through `grpc.health.v1`, as `[https://]host:port[/SERVICE]`. */
  readonly grpc?: string | undefined;
  /** Accept any certificate in a probe over TLS. Default: `false`. */
  readonly tlsSkipVerify?: boolean | undefined;
  /** The name that the certificate must have in a probe over TLS. Default: the host of the probe. */
  readonly tlsServerName?: string | undefined;
  /**
   * The check turns critical if no {@link PersistentInstances.heartbeat} arrives for this long, such as `"30s"`.
   * Rounded up to whole seconds; servers have a minimum of about 2 s.
   */
  readonly ttl?: DurationString | undefined;
  /** Delay between probes; at least the checker's `minInterval`. Default: `"10s"`. */
  readonly interval?: Duration | undefined;
  /** Time after which a probe has failed; the checker allows at most 30 s. Default: `"2s"`. */
  readonly timeout?: Duration | undefined;
  /** Number of consecutive failed probes after which the check is critical. Default: 2. */
  readonly failureThreshold?: number | undefined;
  /** Number of consecutive failed probes after which a passing check is a `warning`. Default: `failureThreshold`. */
  readonly warningThreshold?: number | undefined;
  /** Number of consecutive successful probes after which the check takes their status. Default: 1. */
  readonly successThreshold?: number | undefined;
  /**
   * The IP address of the host that must run the probe, for a target that only this host can reach, such as `localhost`.
   * The check is critical once no checker has run there for 20 s. With `ttl`, the checkers on that host send the
   * heartbeats, every 5 s. Default: the elected checker runs the probe, on any host. A probe of loopback then requires an
   * instance on loopback.
   */
  readonly runOn?: string | undefined;
  /** Status of a new check until its first probe or heartbeat. Default: `critical`. */
  readonly initialStatus?: CheckStatus | undefined;
  /** A {@link HealthChecker} removes the instance once this check has been critical for this long. Default: never. */
  readonly deregisterAfter?: Duration | undefined;
}

/** A check as it was given or as it is stored, where its TTL is in milliseconds. */
export interface CheckFields extends Omit<PersistentCheck, "ttl"> {
  readonly ttl?: Duration | undefined;
}

/** A validated check. Durations are in milliseconds. */
export interface Check extends Omit<CheckFields, "initialStatus"> {
  readonly id: string;
  readonly ttl?: number | undefined;
  readonly interval?: number | undefined;
  readonly timeout?: number | undefined;
  readonly deregisterAfter?: number | undefined;
}

/** What a probe connects to. */
export interface ProbeTarget {
  readonly host: string;
  readonly port: number;
  readonly isTls: boolean;
  /** The path and query of an HTTP probe, or the service of a gRPC probe. */
  readonly path: string;
}

/** Keeps the transactions on an instance far below etcd's limit of 128 operations. */
export const maxChecks = 16;

/** Limits how long one probe occupies a slot of the checker's `maxConcurrency`. */
export const maxProbeTimeoutMs = 30_000;

/** How long the result of a probe with `runOn` outlives the checker of that host. */
export const hostProbeTtlMs = 20_000;

/** Returns the TTL of a check whose result is a heartbeat key, and `undefined` if its result is in the record. */
export const ttlOf = ({ ttl, runOn }: Check): number | undefined =>
  ttl ?? (runOn === undefined ? undefined : hostProbeTtlMs);

/** Whether a probe tests the host of whichever checker is elected, although the instance is on one particular host. */
export const needsRunOn = (check: CheckFields, address: string): boolean =>
  (check.ttl ?? check.runOn) === undefined &&
  dialsOwnMachine(targetOf(check).host) &&
  !address.startsWith("unix:") &&
  !dialsOwnMachine(splitHostPort(address).host);

/** The annotation that holds Consul's `Weights.Warning`: the weight of an instance while a check is a warning. */
export const warningWeightAnnotation = "consulWarningWeight";

export function warningWeightOf(annotations: Readonly<Record<string, string>>): number | undefined {
  const weight = annotations[warningWeightAnnotation] ?? "";
  return /^\d{1,5}$/.test(weight) ? Number(weight) : undefined;
}

const types = ["http", "tcp", "grpc", "ttl"] as const;
export const checkStatuses: readonly CheckStatus[] = ["passing", "warning", "critical"];

const optionNames = [
  "id",
  "name",
  ...types,
  "method",
  "headers",
  "tlsSkipVerify",
  "tlsServerName",
  "interval",
  "timeout",
  "failureThreshold",
  "initialStatus",
  "deregisterAfter",
  "followRedirects",
  "warningThreshold",
  "successThreshold",
  "runOn",
];

export const typeOfCheck = (check: CheckFields): (typeof types)[number] =>
  types.find((type) => check[type] !== undefined)!;

/** Returns the target of a valid probe for display, without the credentials and query of its URL. */
export function describeTarget({ http, tcp, grpc }: CheckFields): string | undefined {
  if (http === undefined) return tcp ?? grpc;
  const { origin, pathname } = new URL(http);
  return origin + pathname;
}

/** Validates the checks of an instance and assigns the missing IDs. */
export function checkedChecks(checks: readonly PersistentCheck[]): readonly Check[] {
  if (!Array.isArray(checks) || checks.length > maxChecks) {
    throw new InvalidArgumentError(`invalid checks: expected an array of at most ${maxChecks} checks`);
  }
  const ids = new Set<string>();
  return checks.map((options: PersistentCheck, index) => {
    checkOptions(options, optionNames, "check");
    if (options.ttl !== undefined) ttlToMs(options.ttl, "check.ttl");
    const type = typeOfCheck(options);
    const position = checks.slice(0, index + 1).filter((other) => typeOfCheck(other) === type).length;
    const check = checkedCheck({ ...options, id: options.id ?? (position === 1 ? type : `${type}:${position}`) });
    if (ids.has(check.id)) throw new InvalidArgumentError(`invalid checks: duplicate ID ${JSON.stringify(check.id)}`);
    ids.add(check.id);
    return check;
  });
}

/** Returns a stored check in the form that {@link checkedChecks} accepts. */
export const toPersistentCheck = ({ ttl, ...rest }: Check): PersistentCheck =>
  ttl === undefined ? rest : { ...rest, ttl: `${ttl}ms` };

/** Validates a check that has an ID. Unknown fields, which a later version may have stored, are dropped. */
export function checkedCheck(options: CheckFields): Check {
  const { id, name, http, tcp, grpc, method, headers, tlsSkipVerify, tlsServerName, failureThreshold } = options;
  if (types.filter((type) => options[type] !== undefined).length !== 1) {
    throw new InvalidArgumentError("invalid check: expected exactly one of http, tcp, grpc and ttl");
  }
  for (const [field, value] of Object.entries({ id: id ?? "", name, http, tcp, grpc, tlsServerName })) {
    if (value !== undefined && (typeof value !== "string" || value === "")) {
      throw new InvalidArgumentError(`invalid check.${field}: expected a non-empty string`);
    }
  }
  checkChoice(method, ["GET", "HEAD"], "check.method");
  checkChoice(options.initialStatus, checkStatuses, "check.initialStatus");
  const { followRedirects, warningThreshold, successThreshold, runOn } = options;
  checkThreshold(failureThreshold, "check.failureThreshold");
  checkThreshold(warningThreshold, "check.warningThreshold");
  checkThreshold(successThreshold, "check.successThreshold");
  if (followRedirects !== undefined && (typeof followRedirects !== "boolean" || http === undefined)) {
    throw new InvalidArgumentError("invalid check.followRedirects: expected a boolean, in an http check");
  }
  if (runOn !== undefined && (typeof runOn !== "string" || isIP(runOn) === 0)) {
    throw new InvalidArgumentError("invalid check.runOn: expected an IP address");
  }
  if (options.ttl !== undefined && (warningThreshold ?? successThreshold) !== undefined) {
    throw new InvalidArgumentError("invalid check: warningThreshold and successThreshold do not apply to a ttl");
  }
  if (runOn !== undefined && options.ttl !== undefined && toMs(options.ttl, "check.ttl") < hostProbeTtlMs) {
    throw new InvalidArgumentError(`invalid check.ttl: expected at least ${hostProbeTtlMs / 1000}s with runOn`);
  }
  try {
    for (const [header, value] of Object.entries(headers ?? {})) {
      validateHeaderName(header);
      validateHeaderValue(header, value);
    }
  } catch (error) {
    throw new InvalidArgumentError(`invalid check.headers: ${reasonOf(error)}`);
  }
  if (options.ttl === undefined) targetOf(options);
  const duration = (field: "ttl" | "interval" | "timeout" | "deregisterAfter"): number | undefined => {
    const ms = options[field] === undefined ? undefined : toMs(options[field], `check.${field}`);
    if (ms === undefined || (ms > 0 && Number.isFinite(ms))) return ms;
    throw new InvalidArgumentError(`invalid check.${field}: expected a finite duration above 0`);
  };
  const check = {
    id: id!,
    name,
    http,
    method,
    headers,
    tcp,
    grpc,
    tlsSkipVerify,
    tlsServerName,
    failureThreshold,
    ttl: duration("ttl"),
    interval: duration("interval"),
    timeout: duration("timeout"),
    deregisterAfter: duration("deregisterAfter"),
    followRedirects,
    warningThreshold,
    successThreshold,
    runOn,
  };
  return { id: check.id, ...Object.fromEntries(Object.entries(check).filter(([, value]) => value !== undefined)) };
}

export function checkThreshold(threshold: number | undefined, name: string): void {
  if (threshold === undefined || (Number.isInteger(threshold) && threshold >= 1)) return;
  throw new InvalidArgumentError(`invalid ${name}: expected an integer of at least 1, got ${threshold}`);
}

/** Parses the target of a probe. @throws {InvalidArgumentError} It is malformed. */
export function targetOf({ http, tcp, grpc }: CheckFields): ProbeTarget {
  if (http !== undefined) {
    const url = URL.canParse(http) ? new URL(http) : undefined;
    if (url === undefined || !/^https?:$/.test(url.protocol) || url.port === "0") {
      // The value is omitted, because it may contain credentials.
      throw new InvalidArgumentError("invalid check.http: expected a URL, such as http://127.0.0.1:8080/health");
    }
    const isTls = url.protocol === "https:";
    const { host, port = isTls ? 443 : 80 } = splitHostPort(url.host);
    return { host, port, isTls, path: url.pathname + url.search };
  }
  const [, scheme, address = "", path = ""] =
    tcp === undefined ? /^(https?:\/\/)?([^/]*)\/?(.*)$/s.exec(grpc!)! : [tcp, undefined, tcp];
  const { host, port = 0 } = splitHostPort(address);
  if (host === "" || /[\s/]/.test(host) || port < 1 || port > 65_535) {
    const field = tcp === undefined ? "grpc" : "tcp";
    throw new InvalidArgumentError(`invalid check.${field}: expected host:port, got ${tcp ?? grpc}`);
  }
  return { host, port, isTls: scheme === "https://", path };
}
