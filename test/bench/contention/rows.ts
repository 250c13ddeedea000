// What the `contention` benchmark, its client process and the generated pages share.
import { median } from "../lib/statistics.ts";
import { formatShort } from "../lib/text-table.ts";
import { type Results, samplesOf } from "../realistic/results.ts";

/** `hold` awaits a timer of 1 ms under the lock, and `lock` releases it at once. */
export type Operation = "get" | "put" | "lock" | "hold";

export interface Load {
  readonly operation: Operation;
  readonly endpoint: string;
  readonly callers: number;
  /** The number of keys or lock names, which are drawn from a Zipf distribution. */
  readonly names: number;
  readonly warmUpMs: number;
  readonly durationMs: number;
}

export interface Sample {
  /** The operations that ended within the duration. */
  readonly count: number;
  /** The time to each response or acquisition after the warm-up. It includes callers that starved until the load ended. */
  readonly waitsMs: readonly number[];
}

export interface Library {
  readonly kind: "sdk" | "redis" | "postgres";
  /** The directory of the package, unless it is a development dependency. */
  readonly packageDir?: string;
}

const figureTitles = { perSecond: "per second", medianMs: "median, ms", p99Ms: "p99 wait, ms" } as const;
type Figure = keyof typeof figureTitles;

export interface Row {
  readonly name: string;
  readonly title: string;
  readonly operation: Operation | "startup";
  /** The callers of each process. */
  readonly callers: readonly number[];
  readonly names?: number;
  /** Default: the leader of the contender's own servers. Only the SDK has the others. */
  readonly through?: "follower" | "etcd";
  /** Only the first process is measured. */
  readonly isFirstOnly?: boolean;
  /** The figures that are shown. */
  readonly figures: readonly Figure[];
}

export const rows: readonly Row[] = [
  {
    name: "zipf",
    title: "100 locks (Zipf), 3 processes of 50 callers",
    operation: "hold",
    callers: [50, 50, 50],
    names: 100,
    figures: ["perSecond"],
  },
  {
    name: "one-name",
    title: "one lock, 3 processes of 50 callers",
    operation: "hold",
    callers: [50, 50, 50],
    figures: ["perSecond", "p99Ms"],
  },
  {
    name: "beside-busy",
    title: "one caller beside two busy processes",
    operation: "hold",
    callers: [1, 50, 50],
    isFirstOnly: true,
    figures: ["p99Ms"],
  },
  {
    name: "handoff",
    title: "one lock, 3 processes of one caller",
    operation: "hold",
    callers: [1, 1, 1],
    figures: ["perSecond"],
  },
  { name: "lock", title: "lock and unlock, one at a time", operation: "lock", callers: [1], figures: ["perSecond"] },
  { name: "put", title: "put, one at a time", operation: "put", callers: [1], figures: ["medianMs"] },
  {
    name: "follower-get",
    title: "get through a follower",
    operation: "get",
    callers: [1],
    through: "follower",
    figures: ["medianMs"],
  },
  {
    name: "etcd-gets",
    title: "50 concurrent gets on etcd",
    operation: "get",
    callers: [50],
    names: 50,
    through: "etcd",
    figures: ["perSecond"],
  },
  {
    name: "etcd-get",
    title: "get on etcd, one at a time",
    operation: "get",
    callers: [1],
    through: "etcd",
    figures: ["medianMs"],
  },
  {
    name: "startup",
    title: "import, connect and first lock",
    operation: "startup",
    callers: [],
    figures: ["medianMs"],
  },
];

/** Returns one line for each figure of each row, with the medians of `servers` and the ratio to the baseline. */
export function linesOf(results: Results, selected: readonly Row[], servers: readonly string[]) {
  return selected.flatMap(({ name: row, title, figures }) =>
    figures.map((figure) => {
      const of = (server: string): number => median(samplesOf(results, { mode: "plain", row, server }, figure));
      const cells = [`${title}: ${figureTitles[figure]}`, ...servers.map(of).map(formatShort)];
      return { cells, ratio: of("Quorate") / of("baseline") };
    }),
  );
}
