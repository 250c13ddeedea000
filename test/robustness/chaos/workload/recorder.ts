// Records the history of requests and responses, timed by this process's monotonic clock.
import type { Operation, Outcome, Request, Result } from "../../linearizability/operation.ts";
import type { SerializableRead } from "../../linearizability/serializable-check.ts";

/** The outcome that a client observed. */
export type Answer =
  | { readonly kind: "returned"; readonly result: Result }
  | { readonly kind: "unknown" }
  /** The request was not applied and never will be. */
  | { readonly kind: "failed" };

interface Pending {
  readonly id: number;
  readonly client: string;
  readonly request: Request;
  readonly invokedAt: number;
}

export class Recorder {
  readonly operations: Operation[] = [];
  readonly serializableReads: SerializableRead[] = [];
  readonly #pending = new Set<Pending>();
  #lastId = 0;

  /** Monotonic time in milliseconds. */
  get now(): number {
    return performance.now();
  }

  /** Sends a request and records its outcome. */
  async record(client: string, request: Request, ask: () => Promise<Answer>): Promise<Answer> {
    const pending = { id: ++this.#lastId, client, request, invokedAt: this.now };
    this.#pending.add(pending);
    const answer = await ask();
    this.#pending.delete(pending);
    this.operations.push({ ...pending, outcome: this.#outcomeOf(answer) });
    return answer;
  }

  /** Like `record`, for a serializable read. */
  async recordSerializable(
    client: string,
    request: Request,
    life: () => string,
    ask: () => Promise<Answer>,
  ): Promise<void> {
    const before = life();
    const pending = { id: ++this.#lastId, client, request, invokedAt: this.now };
    const answer = await ask();
    // If the member restarted during the read, the incarnation that served it is unknown, so skip the check.
    if (life() !== before || answer.kind !== "returned") return;
    const operation = { ...pending, outcome: this.#outcomeOf(answer) };
    this.serializableReads.push({ operation, life: before, appliedRevision: undefined });
  }

  /** Records an operation that the cluster may perform on its own at or after `earliestAt`. */
  expect(client: string, request: Request, earliestAt: number): void {
    const id = ++this.#lastId;
    this.operations.push({ id, client, request, invokedAt: earliestAt, outcome: { kind: "unknown" } });
  }

  #outcomeOf(answer: Answer): Outcome {
    return answer.kind === "returned" ? { ...answer, time: this.now } : answer;
  }

  /** Returns the history. Pending requests have an unknown outcome. */
  finish(): readonly Operation[] {
    const open = [...this.#pending].map((pending) => ({ ...pending, outcome: { kind: "unknown" } as const }));
    return [...this.operations, ...open];
  }
}
