// The /version, /health, /livez, /readyz and /metrics endpoints.

import type { Replica } from "../../core/replica/replica.ts";
import type { AlarmType } from "../../core/state/command.ts";
import { StateError } from "../../core/state/errors.ts";
import type { PrometheusMetrics } from "../../lib/metrics/prometheus-metrics.ts";
import {
  discardBody,
  type HttpHandler,
  type HttpResponse,
  pageNotFound,
  plainText,
} from "../../transport/http/http-handler.ts";
import { clusterVersionOf, minorVersionOf } from "../grpc/downgrade.ts";
import { wireStatusOf } from "../grpc/errors.ts";

export interface HttpRoutesOptions {
  readonly replica: Replica;
  readonly metrics: PrometheusMetrics;
  /** Returns true until the member is ready to serve clients. */
  readonly isStarting: () => boolean;
  /** Undefined disables /version, which etcd does not serve on its metrics listeners. */
  readonly apiVersion: string | undefined;
}

/** Maximum size of a request body. */
const maxBodyBytes = 64 * 1024;

/**
 * etcd has no such check. It is listed only if it fails or is requested, so that a healthy member responds like etcd.
 */
const diskSpaceCheck = "disk_space";

type Check = () => Promise<string | undefined>;

export function createHttpRoutes(options: HttpRoutesOptions): HttpHandler {
  const { replica, metrics } = options;
  const success = metrics.counter("etcd_server_health_success");
  const failures = metrics.counter("etcd_server_health_failures");
  const checks = createChecks(options);
  const roots = ["health", "metrics", "livez", "readyz", ...(options.apiVersion === undefined ? [] : ["version"])];
  const livez = { serializable_read: checks.serializable_read };
  const readyz = { ...checks, [diskSpaceCheck]: async () => replica.health.diskProblem };

  async function health(query: URLSearchParams): Promise<HttpResponse> {
    const problem =
      alarmProblem(replica, query.getAll("exclude")) ??
      (await readProblem(replica, checks, query.get("serializable") === "true"));
    (problem === undefined ? success : failures).add(1);
    const body = JSON.stringify({ health: String(problem === undefined), reason: problem ?? "" });
    return json(problem === undefined ? 200 : 503, body);
  }

  return async (request) => {
    // No endpoint uses the body, but read it first so that malformed requests are detected.
    await discardBody(request, maxBodyBytes);
    const { method, target } = request;
    const { pathname, searchParams } = new URL(target, "http://member");
    const [, root = "", check] = pathname.split("/");
    const isKnown = roots.includes(root);
    if (!isKnown || (check !== undefined && root !== "livez" && root !== "readyz")) return pageNotFound;
    if (method !== "GET" && root !== "metrics") {
      return plainText(405, "Method Not Allowed\n", { allow: "GET" });
    }
    switch (root) {
      case "version":
        return json(
          200,
          JSON.stringify({
            etcdserver: options.apiVersion,
            etcdcluster: clusterVersionOf(replica.machine, options.apiVersion ?? ""),
            storage: minorVersionOf(options.apiVersion ?? ""),
          }),
        );
      case "health":
        return health(searchParams);
      case "metrics":
        return { status: 200, headers: { "content-type": metrics.contentType }, body: await metrics.scrape() };
      default:
        return runChecks(root === "livez" ? livez : readyz, check, searchParams);
    }
  };
}

function createChecks({ replica, isStarting }: HttpRoutesOptions): {
  readonly [K in "data_corruption" | "serializable_read" | "linearizable_read" | "non_learner"]: Check;
} {
  const read = (): void => {
    replica.machine.mvcc.current("health");
  };
  return {
    data_corruption: async () => (mayBeCorrupt(replica) ? `alarm activated: ${alarmNames.corrupt}` : undefined),
    serializable_read: () => problemOf(async () => read()),
    // On a stalled member the read would only time out.
    linearizable_read: async () =>
      replica.health.stall ??
      problemOf(async () => {
        if (isStarting()) throw new Error("the member is starting; its log shows what it waits for");
        await replica.readBarrier();
        read();
      }),
    non_learner: async () =>
      replica.raftStatus().confState.learners.includes(replica.memberId) ? "the member is a learner" : undefined,
  };
}

/**
 * Whether a CORRUPT alarm names this member or no member at all. Unlike in etcd, the other members stay ready, because they
 * still serve reads, watches and lease renewals.
 */
function mayBeCorrupt({ machine: { alarms, members }, memberId: ownId }: Replica): boolean {
  const isOtherMember = (id: bigint): boolean =>
    id !== ownId && (members.get(id) !== undefined || members.wasRemoved(id));
  return alarms.list().some(({ type, memberId }) => type === "corrupt" && !isOtherMember(memberId));
}

const alarmNames: { readonly [T in AlarmType]: string } = { "no-space": "NOSPACE", corrupt: "CORRUPT" };

/** @param excluded Names of alarms to ignore. */
function alarmProblem(replica: Replica, excluded: readonly string[]): string | undefined {
  const raised = replica.health.alarms().find(({ type }) => !excluded.includes(alarmNames[type]));
  return raised === undefined ? undefined : `ALARM ${alarmNames[raised.type]}`;
}

async function readProblem(
  replica: Replica,
  checks: { readonly linearizable_read: Check; readonly serializable_read: Check },
  isSerializable: boolean,
): Promise<string | undefined> {
  if (!isSerializable && replica.roleState.leader === undefined) return "RAFT NO LEADER";
  const problem = await (isSerializable ? checks.serializable_read() : checks.linearizable_read());
  return problem === undefined ? undefined : `RANGE ERROR:${problem}`;
}

async function problemOf(work: () => Promise<void>): Promise<string | undefined> {
  try {
    await work();
    return undefined;
  } catch (error) {
    // A state error, such as a compacted revision, still shows that the store is working.
    return error instanceof StateError ? undefined : (wireStatusOf(error)?.[1] ?? String((error as Error).message));
  }
}

/** Runs the selected checks. Lists each result if `verbose` is set or a check fails. */
async function runChecks(
  checks: { readonly [name: string]: Check },
  only: string | undefined,
  query: URLSearchParams,
): Promise<HttpResponse> {
  const excluded = new Set(query.getAll("exclude"));
  const names = only === undefined ? Object.keys(checks).filter((name) => !excluded.has(name)) : [only];
  const lines: string[] = [];
  let hasFailed = false;
  for (const name of names) {
    const check = checks[name];
    if (check === undefined) return pageNotFound;
    const problem = await check();
    if (name === diskSpaceCheck && only === undefined && problem === undefined) continue;
    hasFailed ||= problem !== undefined;
    lines.push(problem === undefined ? `[+]${name} ok` : `[-]${name} failed: ${problem}`);
  }
  const isVerbose = query.has("verbose") || hasFailed;
  // As in etcd, a failure response ends with an empty line.
  const body = isVerbose ? `${[...lines, hasFailed ? "" : "ok"].join("\n")}\n` : "ok\n";
  return plainText(hasFailed ? 503 : 200, body);
}

function json(status: number, body: string): HttpResponse {
  return { status, headers: { "content-type": "application/json" }, body };
}
