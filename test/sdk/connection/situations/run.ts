// Runs a client that reads continuously through a situation, in virtual time, and measures how it fares.

import type { Clock } from "../../../../lib/time/clock.ts";
import type { CallFailure } from "../../../../sdk/connection/grpc-status.ts";
import type { Client, ClientOptions, QuorateError } from "../../../../sdk/index.ts";
import { Scheduler } from "../../../robustness/sim/scheduler.ts";
import { Model, proxyUrl, urlOf } from "./model.ts";
import type { Situation } from "./situation.ts";

/** The version of the SDK under test. */
export interface Sdk {
  readonly connect: (options: ClientOptions) => Promise<Client>;
  readonly CallFailure: typeof CallFailure;
}

export interface Outcome {
  /** When the first read succeeded, and at which URL. */
  readonly first: { readonly atMs: number; readonly url: string } | undefined;
  /** The sum of the times between two successful reads that are longer than a slow read. */
  readonly outageMs: number;
  /** The time from the last change to the end of the last outage. */
  readonly recoveryMs: number;
  /** The URL that serves the reads at the end, if any does. */
  readonly finalUrl: string | undefined;
  /** The error of the last read, if none is served at the end. */
  readonly finalError: { readonly code: string; readonly message: string } | undefined;
  readonly failedReads: number;
  readonly dials: number;
  /** The URLs that the client could use at the end, and whose members are healthy. */
  readonly healthyEndpoints: readonly string[];
  readonly healthyFallbacks: readonly string[];
  /** The connections that are open at the end, and after the client has closed. */
  readonly connections: number;
  readonly leakedConnections: number;
}

const readIntervalMs = 50;
const slowReadMs = 150;
/** Long enough to return from a fallback. */
const quietMs = 45_000;

export async function runSituation({ connect, CallFailure }: Sdk, situation: Situation): Promise<Outcome> {
  const { topology, members, changes } = situation;
  const scheduler = new Scheduler();
  const model = new Model(scheduler, CallFailure, members);
  const clock: Clock = {
    nowMs: () => scheduler.nowMs,
    wallMs: () => scheduler.nowMs,
    setTimer: (delayMs, callback) => scheduler.after(delayMs, callback),
    nextTurn: (callback) => void scheduler.after(0, callback),
  };
  const client = await connect({
    endpoints: { list: members.map((_, at) => urlOf(at)), single: [urlOf(0)], proxy: [proxyUrl] }[topology],
    loadBalancingPolicy: situation.policy,
    followMembership: situation.followMembership,
    ...{ lazy: true, clock, dial: model.dial },
    logger: { debug() {}, info() {}, warn() {}, error() {} },
    random: { next: () => situation.jitter, bytes: (count) => Buffer.alloc(count) },
  });
  for (const change of changes) {
    scheduler.after(change.atMs, () => {
      if ("member" in change) model.setCondition(change.member, change.condition);
      else if ("proxy" in change) model.setProxy(change.proxy);
      else if ("electionMs" in change) model.electionEndsAtMs = scheduler.nowMs + change.electionMs;
      else client.setEndpoints(change.endpoints.map(urlOf));
    });
  }
  const lastChangeMs = changes.at(-1)?.atMs ?? 0;
  const endMs = lastChangeMs + quietMs;
  let first: Outcome["first"];
  let lastError: QuorateError | undefined;
  let [lastSuccessMs, outageMs, outageEndMs, failedReads] = [0, 0, 0, 0];
  const endGap = (atMs: number): void => {
    if (atMs - lastSuccessMs > readIntervalMs + slowReadMs) {
      if (first !== undefined) outageMs += atMs - lastSuccessMs;
      outageEndMs = atMs;
    }
    lastSuccessMs = atMs;
  };
  const read = async (): Promise<void> => {
    for (; client.state !== "closed" && scheduler.nowMs < endMs; await scheduler.sleep(readIntervalMs)) {
      try {
        await client.kv.get("key");
        endGap(scheduler.nowMs);
        first ??= { atMs: scheduler.nowMs, url: model.lastRead!.url };
      } catch (error) {
        lastError = error as QuorateError;
        failedReads += 1;
      }
    }
  };
  void read();
  await scheduler.run(endMs, () => false);
  const isServed = endMs - lastSuccessMs < 2000;
  endGap(endMs);
  const isHealthy = (url: string): boolean =>
    members.some((_, at) => (url === proxyUrl || url === urlOf(at)) && model.conditionOf(url, at) === "healthy");
  const { endpoints, fallbacks } = client.inspect();
  const outcome = {
    ...{ first, outageMs, failedReads, dials: model.dials, connections: model.open.size },
    recoveryMs: Math.max(0, outageEndMs - Math.max(lastChangeMs, model.electionEndsAtMs)),
    finalUrl: isServed ? model.lastRead?.url : undefined,
    finalError: isServed ? undefined : lastError && { code: lastError.code, message: lastError.message },
    healthyEndpoints: endpoints.map(({ url }) => url).filter(isHealthy),
    healthyFallbacks: fallbacks.map(({ url }) => url).filter(isHealthy),
  };
  const closed = client.close();
  await scheduler.run(endMs + quietMs, () => false);
  await closed;
  return { ...outcome, leakedConnections: model.open.size };
}
