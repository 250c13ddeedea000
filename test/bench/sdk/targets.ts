// What `npm run bench -- sdk --targets` measures, and the ratios that it is held to.
import type { Figures } from "./rows.ts";

export interface Target {
  /** For the command line. Several targets can share it. */
  readonly name: string;
  readonly row: string;
  /** The titles of the contender that is measured, and of the one by which its figures are divided. */
  readonly contenders: readonly [measured: string, reference: string];
  /** The minimum for a rate, and the maximum for a time. The baseline is commit 71d18991. */
  readonly ratios: { readonly [Figure in keyof Figures]?: number };
}

const onQuorate = ["Quorate", "baseline"] as const;
const onEtcd = ["SDK on etcd", "baseline on etcd"] as const;
const besideEtcd3 = ["SDK on etcd", "etcd3 on etcd"] as const;
const traced = ["Quorate, traced", "baseline, traced"] as const;

/** The contenders that differ only in their checkout. */
export const baselinePairs = [onQuorate, onEtcd];

export const targets: readonly Target[] = [
  { name: "etcd-mutex-2", row: "handoff-2", contenders: onEtcd, ratios: { perSecond: 3, p99WaitMs: 0.6 } },
  { name: "etcd-mutex-8", row: "handoff", contenders: onEtcd, ratios: { perSecond: 2.5, p99WaitMs: 0.6 } },
  { name: "etcd-semaphore", row: "semaphore", contenders: onEtcd, ratios: { perSecond: 3, p99WaitMs: 0.6 } },
  { name: "etcd-read-write", row: "read-write", contenders: onEtcd, ratios: { perSecond: 3, p99WaitMs: 0.6 } },
  { name: "etcd-put", row: "put", contenders: onEtcd, ratios: { perSecond: 1.35, clientCpuMicroseconds: 1 } },
  { name: "etcd-put", row: "put", contenders: besideEtcd3, ratios: { perSecond: 0.9, clientCpuMicroseconds: 1.1 } },
  { name: "etcd-lock", row: "lock", contenders: onEtcd, ratios: { clientCpuMicroseconds: 0.85 } },
  { name: "lock", row: "lock", contenders: onQuorate, ratios: { clientCpuMicroseconds: 0.6 } },
  { name: "traced-lock", row: "lock", contenders: traced, ratios: { perSecond: 1, clientCpuMicroseconds: 1 } },
  { name: "traced-get", row: "get", contenders: traced, ratios: { perSecond: 1, clientCpuMicroseconds: 1 } },
];
