// Stored format of everything that the registry knows besides routable endpoints, below the service prefix.
//   <service>/.registry/status/<instance ID>      a process that is unhealthy or drained; on its session
//   <service>/.registry/instances/<id>            a persistent instance and the results of its probes; no lease
//   <service>/.registry/heartbeats/<id>/<check>   the status of a TTL check; on a lease with that TTL
//   <service>/.registry/checkers/<lease ID>       the election of the service's health checker
//   <service>/.registry/config/<random ID>        a process that does not follow its configuration; on its session
//   <service>/.registry/calls/<random ID>         the services that a process has resolved; on its session
//
// Go's resolver takes every JSON object under `<service>/` for an endpoint, even one without an address, and skips other
// values. Each value here is therefore an array, `["quorate.registry/1", {...}]`. The keys are nested, so that resolvers
// which do not know them treat them as data of another service.

import { reasonOf } from "../../errors.ts";
import {
  type Check,
  type CheckFields,
  type CheckStatus,
  checkedCheck,
  checkStatuses,
  maxChecks,
  ttlOf,
} from "./check-options.ts";
import {
  type DrainRequest,
  instancePrefix,
  isDrainRequest,
  parseRecord,
  type RegistryScope,
  stateSegment,
} from "./endpoint-record.ts";

export interface CheckResult {
  readonly status: CheckStatus;
  readonly output: string;
}

interface InstanceRecord {
  readonly instanceId: string;
  readonly address: string;
  readonly metadata: unknown;
  readonly weight: number;
  /** Registration time in ISO 8601. */
  readonly since: string;
  readonly isDrained: boolean;
}

/** A process that has no endpoint key. */
export interface StatusRecord extends InstanceRecord {
  /** The endpoint key that the process has while it is listed, without the service prefix. */
  readonly name: string;
  /** See {@link Instance.place}. */
  readonly place: string;
  /** Why its health check fails. */
  readonly failure: string | undefined;
  /** Identifies the write, as `<epoch>/<version>`. */
  readonly write: string;
  /** A request from another process; see `drain.ts`. */
  readonly ask: DrainRequest | undefined;
}

export interface PersistentRecord extends InstanceRecord {
  /** Incremented each time the instance is added again. */
  readonly generation: number;
  readonly drainReason: string | undefined;
  readonly annotations: Readonly<Record<string, string>>;
  /** `result` is set for probes that have one. A TTL check and a probe with `runOn` have theirs in a heartbeat key. */
  readonly checks: readonly { readonly check: Check; readonly result?: CheckResult | undefined }[];
}

export interface HeartbeatRecord extends CheckResult {
  /** The TTL that was requested for the key's lease, in milliseconds. */
  readonly ttlMs: number;
}

export const stateMarker = "quorate.registry/1";

export const statePrefix = (scope: RegistryScope, service: string): string =>
  `${instancePrefix(scope, service)}${stateSegment}/`;
export const statusKey = (scope: RegistryScope, service: string, instanceId: string): string =>
  `${statePrefix(scope, service)}status/${instanceId}`;
export const persistentKey = (scope: RegistryScope, service: string, id: string): string =>
  `${statePrefix(scope, service)}instances/${id}`;
export const heartbeatPrefix = (scope: RegistryScope, service: string, id: string): string =>
  `${statePrefix(scope, service)}heartbeats/${id}/`;
export const checkerElection = (scope: RegistryScope, service: string): string =>
  `${statePrefix(scope, service)}checkers`;

/** Check output is written by users' code and stored in a key that every resolver of the service receives. */
const maxOutputLength = 500;

export const truncateOutput = (output: string): string =>
  output.length <= maxOutputLength ? output : `${output.slice(0, maxOutputLength)}…`;

/**
 * Returns the output of a check that failed with `error`. The Consul API shows it without authentication, and drivers
 * put connection strings into their messages, so URLs lose their credentials and queries.
 */
export const failureOutput = (error: unknown): string =>
  truncateOutput(reasonOf(error).replace(/:\/\/\S+/g, (url) => url.replace(/^:\/\/.*@/, "://").replace(/\?.*/, "")));

/** Minimum interval between writes that change only the reason of a failure, which may contain a timestamp. */
export const outputIntervalMs = 30_000;

export const encodeState = (record: object): string => JSON.stringify([stateMarker, record]);

/** Stored records may have the definitions of some checks in this annotation. It is read, but never written. */
export const checksAnnotation = "quorate.checks";

export type Fields = { readonly [field: string]: unknown };

const decoder = new TextDecoder();

/** Returns a parser for one kind of record. It returns `undefined` for a value that is not such a record. */
export const parser =
  <T>(parse: (fields: Fields) => T) =>
  (stored: Uint8Array): T | undefined => {
    try {
      const [marker, fields] = parseRecord(decoder.decode(stored)) as [unknown, Fields];
      return marker === stateMarker ? parse(fields) : undefined;
    } catch {
      return undefined;
    }
  };

export function text(value: unknown): string {
  if (typeof value !== "string") throw new TypeError("expected a string");
  return value;
}

export const optionalText = (value: unknown): string | undefined => (value === undefined ? undefined : text(value));

function parseInstance({ instanceId, address, metadata, weight, since, isDrained }: Fields): InstanceRecord {
  return {
    instanceId: text(instanceId),
    address: text(address),
    metadata: metadata ?? undefined,
    weight: typeof weight === "number" && weight >= 0 ? weight : 1,
    since: new Date(text(since)).toISOString(),
    isDrained: isDrained === true,
  };
}

const parseResult = ({ status, output }: Fields): CheckResult => ({
  status: checkStatuses.find((known) => known === status) ?? "critical",
  output: text(output),
});

function checkList<T>(value: unknown): readonly T[] {
  if (!Array.isArray(value) || value.length > maxChecks) throw new TypeError("expected a short list of checks");
  return value;
}

function parseChecks(value: unknown, annotation: string): PersistentRecord["checks"] {
  const annotated = checkList<CheckFields>(parseRecord(annotation)).map(checkedCheck);
  return checkList<{ check: CheckFields; result?: Fields }>(value).map(({ check, result }) => ({
    check: annotated.find(({ id }) => id === check.id) ?? checkedCheck(check),
    result: result === undefined ? undefined : parseResult(result),
  }));
}

export const readStatus = parser(
  (fields): StatusRecord => ({
    ...parseInstance(fields),
    name: text(fields["name"]),
    place: text(fields["place"]),
    failure: optionalText(fields["failure"]),
    write: text(fields["write"]),
    ask: isDrainRequest(fields["ask"]) ? fields["ask"] : undefined,
  }),
);

export const readPersistent = parser((fields): PersistentRecord => {
  const { [checksAnnotation]: fullChecks = "[]", ...annotations } = Object.fromEntries(
    Object.entries(fields["annotations"] as Fields).map(([name, value]) => [name, text(value)]),
  );
  return {
    ...parseInstance(fields),
    generation: Number(fields["generation"]),
    drainReason: optionalText(fields["drainReason"]),
    annotations,
    checks: parseChecks(fields["checks"], fullChecks),
  };
});

export const readHeartbeat = parser(
  (fields): HeartbeatRecord => ({ ...parseResult(fields), ttlMs: Number(fields["ttlMs"]) }),
);

/** Returns {@link StatusRecord.write}, which every record of a `StatusKey` has. */
export const readWriteId = parser((fields) => text(fields["write"]));

export const readChecker = parser((fields) => fields);

/** Returns the current result of each check. `heartbeatOf` looks up a heartbeat by check ID. */
export function resultsOf(
  { checks }: PersistentRecord,
  heartbeatOf: (checkId: string) => CheckResult | undefined,
): readonly (CheckResult & { readonly check: Check })[] {
  return checks.map(({ check, result }) => {
    const current = ttlOf(check) === undefined ? result : heartbeatOf(check.id);
    return { check, status: current?.status ?? "critical", output: current?.output ?? missingOutput(check) };
  });
}

/** Returns the output of a check that has no result. */
export function missingOutput({ ttl, runOn }: Check): string {
  if (runOn !== undefined) return `no result from a health checker on ${runOn}`;
  return ttl === undefined ? "not probed yet" : `no heartbeat within ${ttl / 1000} s`;
}

/** Whether a result stands for a heartbeat key that has expired; see {@link missingOutput}. */
export const isExpiredResult = ({ output }: CheckResult): boolean =>
  /^no (?:heartbeat within|result from a health checker on) /.test(output);
