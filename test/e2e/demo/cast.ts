// Starts and controls the demo's child processes.
import { fileURLToPath } from "node:url";
import { launchNode, type TestProcess } from "../../support/process.ts";
import { waitFor } from "../../support/wait.ts";
import { type Order, type Report, type ReportOf, shortTtl } from "./messages.ts";

export type Role = "greeter" | "worker" | "candidate";

/** How long to wait for a report. */
const reportTimeoutMs = 60_000;

export class Actor {
  readonly name: string;
  readonly #process: TestProcess;
  readonly #reports: Report[] = [];

  constructor(role: Role, name: string, endpoint: string, ttl: string) {
    this.name = name;
    const program = fileURLToPath(new URL(`./${role}.js`, import.meta.url));
    this.#process = launchNode([program, endpoint, name, ttl], { ipc: true, stdout: "ignore", stderr: "inherit" });
    this.#process.child.on("message", (message) => this.#reports.push(message as Report));
  }

  get pid(): number {
    return this.#process.pid;
  }

  /** How many reports of a kind have come so far. */
  count(kind: Report["kind"]): number {
    return this.#reports.filter((message) => message.kind === kind).length;
  }

  /** Waits for the report of a kind with the given index. */
  async waitForReport<K extends Report["kind"]>(kind: K, index = 0): Promise<ReportOf<K>> {
    const find = (): Report | undefined => this.#reports.filter((message) => message.kind === kind)[index];
    // The IPC channel closes only after every message has been delivered.
    const isOver = (): boolean => find() !== undefined || !this.#process.child.connected;
    await waitFor(`${this.name} reports "${kind}"`, isOver, reportTimeoutMs, 1);
    if (find() === undefined) throw new Error(`${this.name} exited before reporting "${kind}"`);
    return find() as ReportOf<K>;
  }

  tell(order: Order): void {
    this.#process.child.send(order);
  }

  async kill(): Promise<void> {
    await this.#process.kill();
  }

  /** Suspends the process, simulating a long GC or VM pause. */
  freeze(): Promise<void> {
    return this.#process.suspend();
  }

  thaw(): void {
    this.#process.resume();
  }

  /** Requests a graceful shutdown. Returns true if the process exits with status 0. */
  async leaves(): Promise<boolean> {
    this.tell({ kind: "leave" });
    await this.waitForReport("left");
    const [status] = await this.#process.exited;
    return status === 0;
  }
}

/** All child processes. Disposal kills them. */
export class Cast implements AsyncDisposable {
  readonly #endpoint: string;
  readonly #actors: Actor[] = [];

  /** @param endpoint One or more comma-separated endpoints. */
  constructor(endpoint: string) {
    this.#endpoint = endpoint;
  }

  /** @param ttl The TTL of the process's leases. */
  start(role: Role, name: string, ttl: string = shortTtl): Actor {
    const actor = new Actor(role, name, this.#endpoint, ttl);
    this.#actors.push(actor);
    return actor;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#actors.map((actor) => actor.kill()));
  }
}
