// Patroni, using the JSON gateway, must keep one PostgreSQL primary while members are killed in turn, and must switch
// over when the primary stops.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts } from "../../support/free-ports.ts";
import { asOrdinaryUser } from "../../support/postgres.ts";
import { mustRun, type TestProcess } from "../../support/process.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { startBackground } from "./background-program.ts";
import { whileEachIsDown } from "./dying-members.ts";
import { type Outcome, outcomeOf } from "./outcomes.ts";

const waitTimeoutMs = 180_000;
/** Patroni's minimum leader TTL. */
const leaderTtlSeconds = 20;

/** One PostgreSQL server with its Patroni. */
interface Node {
  readonly name: string;
  readonly patroni: TestProcess;
  readonly restPort: number;
  readonly postgresPort: number;
}

/** A node's status from Patroni's REST API. */
interface NodeStatus {
  readonly state: string;
  /** Set only on replicas. */
  readonly replication_state?: string;
  readonly role: string;
  readonly timeline: number;
}

export async function tryPatroni(
  python: string,
  postgresFolder: string,
  members: readonly ServerUnderTest[],
): Promise<readonly Outcome[]> {
  const folder = mkdtempSync(join(tmpdir(), "quorate-patroni-"));
  const nodes: Node[] = [];
  const query = queryWith(join(postgresFolder, "psql"));
  try {
    const start = async (name: string): Promise<void> => {
      nodes.push(await startNode(name, folder, python, postgresFolder, members));
    };
    const outcomes = [
      await outcomeOf("one leader and its replica", async () => {
        await start("one");
        await untilSo("the first node leads", nodes, async () => (await leadersOf(nodes)).length === 1);
        await query(nodes[0]!, "CREATE TABLE events (name text)");
        await start("two");
        await untilSo("the second one follows", nodes, async () => {
          return (await statusOf(nodes[1]!))?.replication_state === "streaming";
        });
      }),
    ];
    if (outcomes[0]!.fault !== null) return outcomes;
    outcomes.push(
      await outcomeOf("each member dies in turn", () => membersDie(nodes, members, query)),
      await outcomeOf("PostgreSQL's leader ends", () => postgresLeaderEnds(nodes, query)),
    );
    return outcomes;
  } finally {
    await Promise.all(nodes.map(({ patroni }) => patroni.stop()));
    rmSync(folder, { recursive: true, force: true });
  }
}

type Query = (node: Node, sql: string) => Promise<string>;

const queryWith =
  (psql: string): Query =>
  async ({ postgresPort }, sql) => {
    const address = `host=127.0.0.1 port=${postgresPort} user=postgres dbname=postgres`;
    return (await mustRun(psql, ["-X", "-A", "-t", "-c", sql, address])).stdout.trim();
  };

async function startNode(
  name: string,
  folder: string,
  python: string,
  postgresFolder: string,
  members: readonly ServerUnderTest[],
): Promise<Node> {
  const [restPort, postgresPort] = (await freePorts(2)) as [number, number];
  const rest = `127.0.0.1:${restPort}`;
  const postgres = `127.0.0.1:${postgresPort}`;
  const configuration = {
    scope: "interop",
    name,
    restapi: { listen: rest, connect_address: rest },
    etcd3: { hosts: members.map(({ endpoint }) => new URL(endpoint).host) },
    bootstrap: {
      dcs: { ttl: leaderTtlSeconds, loop_wait: 2, retry_timeout: 8 },
      initdb: [{ auth: "trust" }, { encoding: "UTF8" }, "no-sync"],
    },
    postgresql: {
      listen: postgres,
      connect_address: postgres,
      data_dir: join(folder, name),
      bin_dir: postgresFolder,
      pgpass: join(folder, `${name}.pgpass`),
      authentication: { superuser: { username: "postgres" }, replication: { username: "replicator" } },
      parameters: { unix_socket_directories: folder, fsync: "off" },
      pg_hba: ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust", "local all all trust"],
    },
  };
  // JSON is YAML too.
  const configurationFile = join(folder, `${name}.yml`);
  writeFileSync(configurationFile, JSON.stringify(configuration));
  const [program, ...args] = [...asOrdinaryUser, python, "-m", "patroni", configurationFile];
  const patroni = startBackground({ program: program!, args });
  return { name, patroni, restPort, postgresPort };
}

async function statusOf({ restPort }: Node): Promise<NodeStatus | undefined> {
  try {
    return (await (await fetch(`http://127.0.0.1:${restPort}/patroni`)).json()) as NodeStatus;
  } catch {
    return undefined;
  }
}

/** Returns the nodes that accept writes. There must never be more than one. */
async function leadersOf(nodes: readonly Node[]): Promise<readonly Node[]> {
  const statuses = await Promise.all(nodes.map(statusOf));
  const leaders = nodes.filter((_, index) => {
    const status = statuses[index];
    return status?.role === "primary" && status.state === "running";
  });
  assert.ok(leaders.length <= 1, `PostgreSQL has ${leaders.length} leaders`);
  return leaders;
}

async function untilSo(what: string, nodes: readonly Node[], condition: () => Promise<boolean>): Promise<void> {
  const check = async (): Promise<boolean> => {
    const ended = nodes.find(({ patroni }) => !patroni.isRunning);
    if (ended !== undefined) throw new Error(`Patroni ended: ${ended.patroni.output}`);
    await sleep(100);
    return condition();
  };
  try {
    await waitFor(what, check, waitTimeoutMs);
  } catch (error) {
    throw new Error([(error as Error).message, ...nodes.map(({ patroni }) => patroni.output.slice(-1_000))].join("\n"));
  }
}

/**
 * Stops each member, including the one that Patroni uses, for longer than the leader TTL. The primary must not change
 * and must keep accepting writes.
 */
async function membersDie(nodes: readonly Node[], members: readonly ServerUnderTest[], query: Query): Promise<void> {
  const before = await statusOf(nodes[0]!);
  let writes = 0;
  await whileEachIsDown(members, async () => {
    const endMs = performance.now() + leaderTtlSeconds * 1_250;
    while (performance.now() < endMs) {
      assert.deepEqual(
        (await leadersOf(nodes)).map(({ name }) => name),
        ["one"],
        nodes[0]!.patroni.output.slice(-1_000),
      );
      await query(nodes[0]!, `INSERT INTO events VALUES ('${writes++}')`);
      await sleep(200);
    }
  });
  assert.equal((await statusOf(nodes[0]!))?.timeline, before?.timeline, "no other node became leader in the meantime");
  await untilSo("the replica has every write", nodes, async () => {
    return Number(await query(nodes[1]!, "SELECT count(*) FROM events")) === writes;
  });
}

async function postgresLeaderEnds([one, two]: readonly Node[], query: Query): Promise<void> {
  const writes = await query(one!, "SELECT count(*) FROM events");
  await one!.patroni.stop();
  await untilSo("the other one leads", [two!], async () => (await leadersOf([two!])).length === 1);
  await query(two!, "INSERT INTO events VALUES ('after')");
  assert.equal(Number(await query(two!, "SELECT count(*) FROM events")), Number(writes) + 1);
}
