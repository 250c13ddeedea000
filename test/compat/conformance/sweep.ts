// Runs groups of cases, concurrently on several servers or sequentially against one endpoint.
import type { Group } from "./case.ts";
import { isRecordedFrom, lineOf } from "./recorded.ts";
import { type CaseResults, Connection, factsOf, runCase } from "./runner.ts";
import { type Program, type RunningServer, startServer } from "./server-process.ts";
import { caseName } from "./table.ts";
import type { Bypass } from "./wire-client.ts";

export type Outcome = { readonly answers: CaseResults } | { readonly problem: string };

export interface Sweep {
  /** The version that the server reports. */
  readonly version: string;
  /** By "group: case". */
  readonly outcomes: ReadonlyMap<string, Outcome>;
}

/** The number of servers with default flags. Many cases mostly wait, so a few run well in parallel. */
const plainServers = 5;

const is35 = (program: Program): boolean => program.version?.startsWith("3.5.") ?? false;

type Wanted = (name: string) => boolean;

const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

/**
 * @param connect Returns the connection for the next case.
 * @param spoil Called if the server may no longer be usable.
 * @returns The server's version.
 */
async function runGroup(
  connect: () => Promise<Connection>,
  group: Group,
  wanted: Wanted,
  outcomes: Map<string, Outcome>,
  spoil: () => Promise<void> = async () => {},
): Promise<string> {
  let version = "";
  for (const item of group.cases) {
    const name = caseName(group, item);
    if (!wanted(name)) continue;
    try {
      const connection = await connect();
      ({ version } = await connection.facts());
      if (item.notOn35 !== undefined && version.startsWith("3.5.")) continue;
      outcomes.set(name, { answers: await runCase(connection, item) });
    } catch (error) {
      outcomes.set(name, { problem: messageOf(error) });
      await spoil();
    }
  }
  return version;
}

/**
 * A sequence of servers with the same flags. A server is replaced when a group needs a fresh one or it becomes
 * unusable.
 */
class Lane {
  readonly #program: Program;
  readonly #flags: readonly string[];
  #server: RunningServer | undefined;
  #connection: Connection | undefined;

  constructor(program: Program, flags: readonly string[]) {
    this.#program = program;
    this.#flags = flags;
  }

  async connect(): Promise<Connection> {
    if (this.#connection !== undefined) return this.#connection;
    this.#server = await startServer(this.#program, this.#flags);
    this.#connection = new Connection(this.#server);
    return this.#connection;
  }

  async close(): Promise<void> {
    this.#connection?.close();
    this.#connection = undefined;
    await this.#server?.close();
    this.#server = undefined;
  }
}

/** Starts servers of the program and runs the wanted cases; for etcd, those that are recorded from its release. */
export async function sweepProgram(program: Program, groups: readonly Group[], wanted: Wanted): Promise<Sweep> {
  const outcomes = new Map<string, Outcome>();
  let version = "";
  const runQueue = async (flags: readonly string[], queue: Group[]): Promise<void> => {
    const lane = new Lane(program, flags);
    for (let group = queue.shift(); group !== undefined; group = queue.shift()) {
      if (group.fresh === true) await lane.close();
      version = await runGroup(
        () => lane.connect(),
        group,
        wanted,
        outcomes,
        () => lane.close(),
      );
    }
    await lane.close();
  };
  const queues = new Map<string, { readonly flags: readonly string[]; readonly queue: Group[] }>();
  for (const whole of groups) {
    const cases = whole.cases.filter(
      (item) => program.name === "quorate" || isRecordedFrom(lineOf(program.version), caseName(whole, item)),
    );
    const group = { ...whole, cases };
    if (!group.cases.some((item) => wanted(caseName(group, item)))) continue;
    const flags = [
      ...((is35(program) ? group.flagsOn35 : undefined) ?? group.flags ?? []),
      ...((program.name === "quorate" ? group.quorateFlags : undefined) ?? []),
    ];
    const known = queues.get(flags.join(" ")) ?? { flags, queue: [] };
    queues.set(flags.join(" "), known);
    // Run groups that need a fresh server first, which saves a restart.
    if (group.fresh === true) known.queue.unshift(group);
    else known.queue.push(group);
  }
  await Promise.all(
    [...queues.values()].flatMap(({ flags, queue }) =>
      Array.from({ length: Math.min(queue.length, flags.length === 0 ? plainServers : 1) }, () =>
        runQueue(flags, queue),
      ),
    ),
  );
  return { version, outcomes };
}

/** Runs the groups that work on an existing server. `leftOut` lists the others with the reason. */
export async function sweepEndpoint(
  endpoint: string,
  groups: readonly Group[],
  wanted: Wanted,
  bypass?: Bypass,
): Promise<Sweep & { readonly leftOut: readonly string[] }> {
  const outcomes = new Map<string, Outcome>();
  const leftOut: string[] = [];
  let version = "";
  const connection = new Connection({ endpoint, bypass });
  const inOrder = [...groups.filter((group) => group.fresh === true), ...groups.filter((group) => !group.fresh)];
  for (const group of inOrder) {
    if (!group.cases.some((item) => wanted(caseName(group, item)))) continue;
    const { revision } = await factsOf(connection.client);
    if (group.flags !== undefined)
      leftOut.push(`${group.name}: needs a server of its own ${group.flags.join(" ")}`.trimEnd());
    else if (group.fresh === true && revision !== 1n)
      leftOut.push(`${group.name}: needs a fresh server, this one is at revision ${revision}`);
    else version = await runGroup(async () => connection, group, wanted, outcomes);
  }
  connection.close();
  return { version, outcomes, leftOut };
}
