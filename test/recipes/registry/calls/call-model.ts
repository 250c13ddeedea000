// A model of the rules of a call in recipes/DESIGN.md, for sequential calls with the strategy `inOrder` and ejections that
// never end. It knows nothing of protocols, paths, bodies, signals or `Retry-After`.

/**
 * What an instance does with a request.
 * - `ok`, `clientError`, `serverError`, `unavailable`: it responds with such a status.
 * - `final`: it responds as unavailable, and forbids a retry.
 * - `reset`: it breaks the connection.
 * - `timeout`, `abort`: it is silent until `attemptTimeout` elapses, or the caller gives up.
 * - `expiry`: its registration expires, and then it responds normally. The last instance only responds.
 */
export type Fault =
  "ok" | "clientError" | "serverError" | "unavailable" | "final" | "reset" | "timeout" | "abort" | "expiry";

export interface ModelCall {
  /** Whether the call is idempotent and its body can be sent again. */
  readonly isRepeatable: boolean;
  /** For the first, second and third time that an instance receives the request. */
  readonly faults: readonly Fault[];
}

export interface Trace {
  /** The instance of each attempt. */
  readonly picked: readonly number[];
  /** The instances that received the request. */
  readonly received: readonly number[];
  /** What the caller got: the last fault, or `refused` if nothing was sent. */
  readonly result: string;
}

interface Instance {
  readonly id: number;
  readonly isReachable: boolean;
  failuresInRow: number;
  isEjected: boolean;
}

const maxAttempts = 3;
/** In tenths of a retry. */
const maxBudget = 200;
const retryable: readonly string[] = ["unavailable", "reset", "timeout"];

export class CallModel {
  #instances: Instance[];
  #budget = maxBudget;

  constructor(reachable: readonly boolean[]) {
    this.#instances = reachable.map((isReachable, id) => ({ id, isReachable, failuresInRow: 0, isEjected: false }));
  }

  call({ isRepeatable, faults }: ModelCall): Trace {
    const picked: number[] = [];
    const received: number[] = [];
    const untried = (): Instance[] => this.#instances.filter(({ id }) => !picked.includes(id));
    let result = "refused";
    for (let attempts = 0; attempts < maxAttempts;) {
      const others = picked.length === 0 ? [] : untried();
      const instance = others.find(({ isEjected }) => !isEjected) ?? others[0] ?? this.#firstUsable();
      picked.push(instance.id);
      if (instance.isReachable) {
        attempts += 1;
        const mayRetry = (): boolean => isRepeatable && attempts < maxAttempts && this.#budget >= 10;
        result = faults[received.length]!;
        received.push(instance.id);
        if (result === "expiry") {
          if (this.#instances.length > 1) this.#instances = this.#instances.filter((each) => each !== instance);
          result = mayRetry() && untried().length > 0 ? "reset" : "ok";
        }
        this.#record(instance, result, received.length > 1);
        if (!retryable.includes(result) || !mayRetry()) break;
      } else {
        instance.isEjected = true;
        if (untried().length === 0) attempts += 1;
      }
      if (untried().length === 0 && result !== "refused" && result !== "reset") break;
    }
    return { picked, received, result };
  }

  #firstUsable(): Instance {
    const reachable = this.#instances.filter(({ isReachable, isEjected }) => isReachable || !isEjected);
    const healthy = reachable.filter(({ isEjected }) => !isEjected);
    const isPanic = healthy.length < reachable.length / 2;
    return (isPanic ? reachable : healthy)[0] ?? this.#instances[0]!;
  }

  #record(instance: Instance, result: string, isRetry: boolean): void {
    const isSuccess = result === "ok" || result === "clientError";
    instance.failuresInRow = isSuccess ? 0 : instance.failuresInRow + 1;
    instance.isEjected = instance.failuresInRow >= 5;
    if (isSuccess) this.#budget = Math.min(maxBudget, this.#budget + 1);
    else if (isRetry && result !== "abort") this.#budget = Math.max(0, this.#budget - 10);
  }
}
