// Generates random requests. The key space is small to create contention, and values are unique to identify each write.
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import type { Compare, Keys, KeyValue, TxnStep } from "../../linearizability/operation.ts";

const maxKeys = 24;
const all: Keys = { kind: "interval", from: "k", to: "l" };

/** The keys that KV clients write. Lease clients use other keys. */
export const clientKeys = all;

export class RequestSource {
  readonly #random: SeededRandom;
  readonly #client: string;
  /** The last observed version of each key, used to build comparisons. */
  readonly #seen = new Map<string, KeyValue | undefined>();
  #values = 0;

  constructor(random: SeededRandom, client: string) {
    this.#random = random;
    this.#client = client;
  }

  saw(key: string, keyValue: KeyValue | undefined): void {
    this.#seen.set(key, keyValue);
  }

  next(): TxnStep {
    const draw = this.#random.below(100);
    if (draw < 36) return this.#put();
    if (draw < 58) return { kind: "range", keys: this.#key() };
    if (draw < 66) return { kind: "range", keys: all, limit: this.#random.below(2) === 0 ? 0 : 5 };
    if (draw < 72) return { kind: "delete", keys: this.#key(), wantsPrevious: true };
    if (draw < 88) return this.#compareAndSet();
    return this.#multi();
  }

  /** A linearizable read. */
  nextRead(): TxnStep {
    return { kind: "range", keys: this.#random.below(2) === 0 ? all : this.#key() };
  }

  nextSerializable(): TxnStep {
    return { kind: "range", keys: this.#random.below(3) === 0 ? all : this.#key(), isSerializable: true };
  }

  #name(): string {
    return `k${String(this.#random.below(maxKeys)).padStart(2, "0")}`;
  }

  #key(): Keys {
    return { kind: "key", key: this.#name() };
  }

  #put(key = this.#name()): Extract<TxnStep, { kind: "put" }> {
    const value = `${this.#client}/${++this.#values}`;
    return { kind: "put", key, value, lease: 0n, wantsPrevious: this.#random.below(3) === 0 };
  }

  #compareAndSet(): TxnStep {
    const key = this.#name();
    const keys = { kind: "key", key } as const;
    const seen = this.#seen.get(key);
    const compares: Compare[] = [{ keys, result: "equal", operand: { target: "mod", number: seen?.modRevision ?? 0 } }];
    if (seen !== undefined && this.#random.below(2) === 0)
      compares.push({ keys, result: "equal", operand: { target: "value", value: seen.value } });
    return { kind: "txn", compares, success: [this.#put(key)], failure: [{ kind: "range", keys }] };
  }

  /** A transaction that writes several keys and then reads. */
  #multi(): TxnStep {
    const [first, second] = [this.#name(), this.#name()];
    const success: TxnStep[] = [this.#put(first)];
    if (second !== first) success.push(this.#random.below(2) === 0 ? this.#put(second) : remove(second));
    success.push({ kind: "range", keys: all });
    return { kind: "txn", compares: [], success, failure: [] };
  }
}

function remove(key: string): TxnStep {
  return { kind: "delete", keys: { kind: "key", key } };
}
