// Latency histograms by command kind, labelled with etcd's names for its Raft requests.
import { type MetricLabels, type Metrics, OutcomeDurations } from "../../../lib/metrics.ts";
import type { Command } from "../state/command.ts";

type Kind = Command["kind"];

/** The names that are not the kind in PascalCase. */
const etcdNames: { readonly [K in Kind]?: string } = {
  compact: "Compaction",
  login: "Authenticate",
  "member-publish": "ClusterMemberAttrSet",
  downgrade: "DowngradeInfoSet",
};

function requestTypeOf(kind: Kind): string {
  const name = kind.replace(/(?:^|-)(.)/g, (_, initial: string) => initial.toUpperCase());
  return etcdNames[kind] ?? (/^(user|role)-/.test(kind) ? `Auth${name}` : name);
}

export class CommandDurations {
  readonly #byKind = new Map<Kind, OutcomeDurations>();
  readonly #create: (type: string) => OutcomeDurations;

  /** @param labelsOf Returns the labels of a request type, such as `DeleteRange`. */
  constructor(metrics: Metrics, name: string, labelsOf: (type: string) => MetricLabels) {
    this.#create = (type) => new OutcomeDurations(metrics, name, labelsOf(type));
  }

  observe(kind: Kind, isSuccess: boolean, durationMs: number): void {
    const durations = this.#byKind.getOrInsertComputed(kind, () => this.#create(requestTypeOf(kind)));
    durations.observe(isSuccess, durationMs);
  }
}
