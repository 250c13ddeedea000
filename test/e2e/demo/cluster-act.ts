// The failover scenario: the leader of a three-member cluster is killed under load.
import { type Client, ClientError, connect } from "../../../sdk/index.ts";
import { sleep } from "../../support/wait.ts";
import type { Scene } from "./acts.ts";
import { Cast } from "./cast.ts";
import { Member } from "./member.ts";
import { longTtl } from "./messages.ts";
import { type Stage, seconds } from "./stage.ts";

const prefix = "demo/journal/";
const entryOf = (number: number): string => `${prefix}${String(number).padStart(6, "0")}`;

/** Writes numbered entries sequentially and records which were acknowledged. */
class Journal {
  readonly acknowledged: number[] = [];
  /** The time of the latest acknowledgement. */
  lastMs = 0;
  readonly #client: Client;
  #isWriting = true;
  readonly #done: Promise<void>;

  constructor(client: Client) {
    this.#client = client;
    this.#done = this.#write();
  }

  async #write(): Promise<void> {
    for (let number = 1; this.#isWriting; number++) {
      try {
        await this.#client.kv.put(entryOf(number), "written");
        this.acknowledged.push(number);
        this.lastMs = performance.now();
      } catch {
        // The outcome is unknown, so the entry is not counted. The next write uses a new number.
        await sleep(10);
      }
      await sleep(2);
    }
  }

  /** Waits for `by` more acknowledgements. */
  async grows(by: number): Promise<void> {
    const count = this.acknowledged.length + by;
    while (this.acknowledged.length < count) await sleep(5);
  }

  async end(): Promise<void> {
    this.#isWriting = false;
    await this.#done;
  }
}

export async function cluster({ stage }: Scene): Promise<void> {
  stage.act("Failover: the leader of a three-member cluster is killed");
  const members = await Member.startCluster(["north", "east", "west"]);
  try {
    const endpoints = members.map(({ endpoint }) => endpoint);
    await using client = await connect({ endpoints, loadBalancingPolicy: "roundRobin" });
    await using cast = new Cast(endpoints.join());
    await play(stage, members, client, cast);
  } finally {
    await Promise.all(members.map((member) => member[Symbol.asyncDispose]()));
  }
}

async function play(stage: Stage, members: readonly Member[], client: Client, cast: Cast): Promise<void> {
  for (const { name, endpoint, pid } of members) stage.line(name, `serves at ${endpoint} (process ${pid})`);
  const leader = await leaderOf(members, client);
  stage.line(leader.name, "is elected leader");
  const worker = cast.start("worker", "worker-3", longTtl);
  const { token } = await worker.waitForReport("acquired");
  stage.line(worker.name, `takes a lock in the cluster, with token ${token}`);
  const journal = new Journal(client);
  await journal.grows(50);
  stage.line("client", "writes journal entries sequentially, round-robin across the members");

  await leader.kill();
  const killedMs = performance.now();
  const before = journal.acknowledged.length;
  stage.line(leader.name, `is killed (SIGKILL) after ${before} entries`);
  const next = await leaderOf(members, client, leader);
  await journal.grows(1);
  const withoutMs = journal.lastMs - killedMs;
  stage.line(next.name, "is the new leader");
  stage.claim(
    `writes resumed under a new leader after ${seconds(withoutMs)}`,
    next !== leader && journal.acknowledged.length > before,
  );
  await journal.grows(50);
  worker.tell({ kind: "write", text: "worker-3: still here" });
  await worker.waitForReport("wrote");
  stage.claim("the lock survived the failover: its holder writes with the same token", true);

  await leader.restart();
  stage.line(leader.name, `is restarted (process ${leader.pid}) and catches up`);
  await journal.grows(20);
  await journal.end();
  for (const member of members) await claimWhole(stage, member, journal);
  stage.claim("the worker shuts down gracefully", await worker.leaves());
}

/** Waits for a leader other than `before`. */
async function leaderOf(members: readonly Member[], client: Client, before?: Member): Promise<Member> {
  for (;;) {
    try {
      const { leaderId } = await client.maintenance.status();
      const { members: listed } = await client.cluster.list();
      const name = listed.find(({ id }) => id === leaderId)?.name;
      const leader = members.find((member) => member.name === name);
      if (leader !== undefined && leader !== before) return leader;
    } catch (error) {
      // Requests may fail during an election.
      if (!(error instanceof ClientError)) throw error;
    }
    await sleep(50);
  }
}

async function claimWhole(stage: Stage, { name, endpoint }: Member, journal: Journal): Promise<void> {
  await using client = await connect({ endpoints: endpoint });
  const found = new Set((await client.kv.keys({ prefix })).map(({ key }) => key));
  const lost = journal.acknowledged.filter((number) => !found.has(entryOf(number)));
  stage.claim(`${name} has all ${journal.acknowledged.length} entries that were acknowledged`, lost.length === 0);
}
