// Measures the effect on clients of a leadership transfer under load, triggered by MoveLeader, SIGTERM or the leader's
// removal. Usage: `node test/robustness/chaos/leadership-transfer.ts [--rounds 5] [--writes 1000]`.
import { connectedForMs } from "../../../server/core/replica/membership/checks.ts";
import { sleep } from "../../support/wait.ts";
import { Cluster, type ClusterMember } from "./cluster/cluster.ts";

export interface HandOver {
  /** Response counts by error message; "" means success. */
  readonly answers: ReadonlyMap<string, number>;
  /** The number of writes in flight at the transfer. */
  readonly underWay: number;
  /** Whether the new leader took over by transfer rather than after an election timeout. */
  readonly wasAsked: boolean;
  /** Keys whose acknowledged write is missing, and keys that were written more than once. */
  readonly lost: readonly string[];
  readonly repeated: readonly string[];
}

export interface HandOverOptions {
  /** "remove" shrinks the cluster by one member. */
  readonly how: "move" | "stop" | "remove";
  /** The number of concurrent writes, spread evenly over the members. */
  readonly writes: number;
}

const beforeMs = 400;
const afterMs = 800;
const deadlineMs = 15_000;
let rounds = 0;

/** Transfers leadership while `writes` puts to distinct keys are in flight. */
export async function transferUnderLoad(cluster: Cluster, { how, writes }: HandOverOptions): Promise<HandOver> {
  const prefix = `hand-over/${++rounds}/`;
  // MemberRemove fails with "unhealthy cluster" until the remaining members have been connected this long.
  if (how === "remove") await sleep(connectedForMs);
  const leader = await cluster.untilLeader();
  const others = cluster.members.filter((member) => member !== leader);
  const answers = new Map<string, number>();
  const acknowledged = new Set<string>();
  let targets: readonly ClusterMember[] = cluster.members;
  let isOver = false;
  let sent = 0;
  let underWay = 0;
  const write = async (): Promise<void> => {
    while (!isOver) {
      const key = `${prefix}${String(++sent).padStart(7, "0")}`;
      const { wire } = targets[sent % targets.length] as ClusterMember;
      underWay++;
      const result = await wire.call("KV/Put", { key: Buffer.from(key), value: Buffer.from("x") }, { deadlineMs });
      underWay--;
      if ("response" in result) acknowledged.add(key);
      const said = "response" in result ? "" : `${result.status.code} ${result.status.message}`;
      answers.set(said, (answers.get(said) ?? 0) + 1);
      // Back off: calls to a stopped member fail immediately and would starve the event loop.
      if (said !== "") await sleep(5);
    }
  };
  const working = Promise.all(Array.from({ length: writes }, write));
  let underWayThen: number;
  try {
    await sleep(beforeMs);
    underWayThen = underWay;
    // Send no new requests to a member that is about to stop. It must finish those that it has accepted.
    if (how !== "move") targets = others;
    if (how === "remove") leader.process.expectEnd();
    if (how === "stop") await leader.process.stop();
    else {
      const [method, request] =
        how === "move"
          ? ["Maintenance/MoveLeader", { targetID: others[0]?.id }]
          : ["Cluster/MemberRemove", { ID: leader.id }];
      const done = await leader.wire.call(method, request, { deadlineMs });
      if (!("response" in done)) throw new Error(`${method}: ${done.status.message}`);
    }
    await sleep(afterMs);
  } finally {
    isOver = true;
    await working;
  }
  const wasAsked = hadNoPreVote(await cluster.untilLeader());
  const { lost, repeated } = await compare(cluster, others[0] as ClusterMember, prefix, acknowledged);
  if (how === "stop") {
    leader.process.start();
    if (!(await leader.process.untilReady(20_000))) throw new Error(`${leader.name}\n${leader.process.logTail}`);
  }
  return { answers, underWay: underWayThen, wasAsked, lost, repeated };
}

/** A transferee skips pre-vote, unlike a member whose election timer fired. */
function hadNoPreVote({ process }: ClusterMember): boolean {
  // Warnings about slow requests can push the role changes out of the log's tail.
  const roles = [...process.log.matchAll(/"raft state changed".*"role":"([a-z-]+)"/g)].map(([, role]) => role);
  const before = roles[roles.lastIndexOf("candidate") - 1];
  return before !== undefined && before !== "pre-candidate";
}

async function compare(
  cluster: Cluster,
  { wire }: ClusterMember,
  prefix: string,
  acknowledged: ReadonlySet<string>,
): Promise<Pick<HandOver, "lost" | "repeated">> {
  await cluster.untilLeader();
  const range = { key: Buffer.from(prefix), rangeEnd: Buffer.from(`${prefix.slice(0, -1)}0`), keysOnly: true };
  const found = await wire.call("KV/Range", range, { deadlineMs });
  if (!("response" in found)) throw new Error(`the keys cannot be read: ${found.status.message}`);
  const { kvs } = found.response as { readonly kvs: readonly { readonly key: Uint8Array; readonly version: bigint }[] };
  const kept = new Map(kvs.map(({ key, version }) => [String(Buffer.from(key)), version]));
  return {
    lost: [...acknowledged].filter((key) => !kept.has(key)),
    repeated: [...kept].filter(([, version]) => version !== 1n).map(([key]) => key),
  };
}

if (import.meta.main) {
  const numberAfter = (flag: string, usual: number): number => {
    const at = process.argv.indexOf(flag);
    return at === -1 ? usual : Number(process.argv[at + 1]);
  };
  const writes = numberAfter("--writes", 1000);
  await using cluster = await Cluster.start({ size: 3, hasNetwork: false });
  for (const how of ["move", "stop", "remove"] as const) {
    for (let round = how === "remove" ? 1 : numberAfter("--rounds", 5); round > 0; round--) {
      const found = await transferUnderLoad(cluster, { how, writes });
      const said = [...found.answers].map(([words, count]) => `${count} ${words === "" ? "yes" : words}`).join("; ");
      console.log(
        `${how}: ${found.underWay} in flight; ${said}${found.wasAsked ? "" : "; no leadership transfer took place"}`,
      );
      if (found.lost.length + found.repeated.length > 0) {
        console.log(`  LOST ${found.lost.length}, REPEATED ${found.repeated.length}`);
        process.exitCode = 1;
      }
    }
  }
}
