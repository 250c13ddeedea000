import { backlog, counter, queue, topic } from "./delivery.ts";
import { registry } from "./discovery.ts";
import { barrier, jobs } from "./jobs.ts";
import { kv } from "./kv.ts";
import { crowds, disconnects, handoffs, locks, mixedKinds } from "./locks.ts";
import { config } from "./releases.ts";
import { shards } from "./shards.ts";

export const workloads = {
  locks,
  registry,
  config,
  queue,
  counter,
  topic,
  jobs,
  barrier,
  kv,
  disconnects,
  handoffs,
  crowds,
  shards,
  kinds: mixedKinds,
  backlog,
};
export type WorkloadName = keyof typeof workloads;
export const workloadNames = Object.keys(workloads) as WorkloadName[];
