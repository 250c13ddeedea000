// The processes of the shards benchmark, and the history of their tasks.

import { join } from "node:path";
import { launchNode, type TestProcess } from "../../support/process.ts";
import { waitFor } from "../../support/wait.ts";
import { countTraffic, type Traffic } from "./traffic.ts";

export const itemCount = 1000;
const program = join(import.meta.dirname, "member.ts");

interface Task {
  readonly id: string;
  readonly token: bigint;
  readonly startNs: bigint;
  endNs?: bigint;
}

export interface Member {
  readonly child: TestProcess;
  readonly traffic: Traffic;
  readonly running: Map<string, Task>;
}

export class Fleet implements AsyncDisposable {
  /** Every task that has started. */
  readonly tasks: Task[] = [];
  readonly #kind: string;
  readonly #endpoints: readonly string[];
  readonly #all: Member[] = [];

  constructor(kind: string, endpoints: readonly string[]) {
    this.#kind = kind;
    this.#endpoints = endpoints;
  }

  async start(role: "member" | "idle" = "member"): Promise<Member> {
    const traffic = { bytes: 0, requests: 0 };
    const endpoints = await Promise.all(this.#endpoints.map((endpoint) => countTraffic(endpoint, traffic)));
    const child = launchNode([program, role, this.#kind, endpoints.join(","), String(itemCount)], {
      stderr: "inherit",
    });
    const member = { child, traffic, running: new Map<string, Task>() };
    this.#all.push(member);
    child.onLine("stdout", (line) => {
      const [event, id = "", token = "", atNs = ""] = line.split(" ");
      if (event === "start") {
        const task = { id, token: BigInt(token), startNs: BigInt(atNs) };
        this.tasks.push(task);
        if (member.running.has(id)) throw new Error(`one process runs two tasks of ${id}`);
        member.running.set(id, task);
      } else if (event === "end") {
        member.running.get(id)!.endNs = BigInt(atNs);
        member.running.delete(id);
      }
    });
    await child.waitForOutput("ready");
    return member;
  }

  async stop({ child }: Member): Promise<void> {
    child.signal("SIGTERM");
    const [status] = await child.closed;
    if (status !== 0) throw new Error(`a member exited with status ${status}`);
  }

  /** Returns the time of the signal, which is also the end of the member's tasks. */
  async kill({ child, running }: Member): Promise<bigint> {
    child.signal("SIGKILL");
    const atNs = process.hrtime.bigint();
    await child.closed;
    for (const task of running.values()) task.endNs = atNs;
    running.clear();
    return atNs;
  }

  /** Waits until `members` run all items, in shares that differ by at most `maxDifference`. */
  async untilRunning(members: readonly Member[], maxDifference = itemCount): Promise<void> {
    const isReached = (): boolean => {
      const shares = members.map(({ running }) => running.size);
      const ids = new Set(members.flatMap(({ running }) => [...running.keys()]));
      return ids.size === itemCount && Math.max(...shares) - Math.min(...shares) <= maxDifference;
    };
    await waitFor("all items run", isReached, 120_000, 50);
  }

  /** Counts the tasks that overlap the previous one of their item, or whose token is not higher. */
  countViolations(): number {
    const last = new Map<string, Task>();
    let count = 0;
    for (const task of [...this.tasks].sort((a, b) => Number(a.startNs - b.startNs))) {
      const previous = last.get(task.id);
      last.set(task.id, task);
      if (previous === undefined) continue;
      if (previous.endNs === undefined || previous.endNs > task.startNs || previous.token >= task.token) count++;
    }
    return count;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#all.map(({ child }) => child.kill()));
  }
}
