// Generates random requests. Values are unique, so each read identifies the write that it observed.
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { Compare, Keys, RangeRequest, Request, TxnRequest, TxnStep } from "./operation.ts";

/** The key space and the weight of each kind of request. A weight of 0 disables the kind. */
export interface RequestMix {
  readonly keys: readonly string[];
  readonly weights: {
    readonly put: number;
    readonly delete: number;
    readonly range: number;
    readonly txn: number;
    readonly grant: number;
    readonly revoke: number;
    readonly compact: number;
  };
  /** The fraction of ranges that are serializable. */
  readonly serializableShare: number;
  /** Values are padded to this size. */
  readonly valueBytes: number;
  readonly minTtlSeconds: number;
  readonly maxTtlSeconds: number;
}

/** The client state that requests are generated from. */
export interface StoreView {
  /** A recent revision of the store. */
  readonly revision: number;
  /** Lease IDs, which may have expired. */
  readonly leases: readonly bigint[];
  /** Returns a unique value. */
  nextValue(): string;
  nextLease(): bigint;
}

const compareResults = ["equal", "greater", "less", "not-equal"] as const;
const compareTargets = ["version", "create", "mod", "value", "lease"] as const;
const sortTargets = ["key", "version", "create", "mod", "value"] as const;

export function pick<T>(random: SeededRandom, choices: readonly T[]): T {
  return choices[random.below(choices.length)] as T;
}

export class RequestDrawer {
  readonly #random: SeededRandom;
  readonly #mix: RequestMix;

  constructor(random: SeededRandom, mix: RequestMix) {
    this.#random = random;
    this.#mix = mix;
  }

  draw(storeView: StoreView): Request {
    const kinds = Object.entries(this.#mix.weights) as [keyof RequestMix["weights"], number][];
    const total = kinds.reduce((sum, [, weight]) => sum + weight, 0);
    let at = this.#random.next() * total;
    const kind = kinds.find(([, weight]) => (at -= weight) < 0)?.[0] ?? "put";
    return this.#drawKind(kind, storeView);
  }

  #drawKind(kind: keyof RequestMix["weights"], storeView: StoreView): Request {
    const { minTtlSeconds, maxTtlSeconds } = this.#mix;
    switch (kind) {
      case "put":
      case "delete":
      case "range":
        return this.#drawStep(kind, this.#mix.keys, storeView);
      case "txn":
        return this.#drawTxn(this.#mix.keys, storeView, 2);
      case "grant":
        return {
          kind: "lease-grant",
          // Sometimes reuse an existing or expired lease ID.
          id: this.#chance(0.05) && storeView.leases.length > 0 ? this.#anyLease(storeView) : storeView.nextLease(),
          ttlSeconds: minTtlSeconds + this.#random.below(maxTtlSeconds - minTtlSeconds + 1),
        };
      case "revoke":
        return { kind: "lease-revoke", id: this.#anyLease(storeView) };
      case "compact":
        return { kind: "compact", revision: Math.max(1, storeView.revision - this.#random.below(20)) };
    }
  }

  #chance(chance: number): boolean {
    return this.#random.next() < chance;
  }

  #anyLease({ leases }: StoreView): bigint {
    return leases.length === 0 ? 99n : pick(this.#random, leases);
  }

  #drawStep(kind: "put" | "delete" | "range", keys: readonly string[], storeView: StoreView): TxnStep {
    const random = this.#random;
    if (kind === "delete") return { kind, keys: this.#drawKeys(keys, 0.2), wantsPrevious: this.#chance(0.3) };
    if (kind === "range") return this.#drawRange(keys, storeView);
    const key = pick(random, keys);
    const wantsPrevious = this.#chance(0.3);
    if (this.#chance(0.05)) return { kind, key, value: "", lease: 0n, wantsPrevious, ignoresValue: true };
    const value = storeView.nextValue().padEnd(this.#mix.valueBytes, ".");
    if (this.#chance(0.05)) return { kind, key, value, lease: 0n, wantsPrevious, ignoresLease: true };
    const lease = this.#chance(0.15) && storeView.leases.length > 0 ? this.#anyLease(storeView) : 0n;
    return { kind, key, value, lease, wantsPrevious };
  }

  #drawRange(keys: readonly string[], storeView: StoreView): RangeRequest {
    const random = this.#random;
    const isSerializable = this.#chance(this.#mix.serializableShare);
    const isOld = !isSerializable && this.#chance(0.1);
    return {
      kind: "range",
      keys: this.#drawKeys(keys, 0.3),
      revision: isOld ? Math.max(1, storeView.revision + 2 - random.below(20)) : 0,
      limit: this.#chance(0.2) ? 1 + random.below(3) : 0,
      isCountOnly: this.#chance(0.1),
      isKeysOnly: this.#chance(0.1),
      isSerializable,
      ...(this.#chance(0.2) && { sort: { target: pick(random, sortTargets), isDescending: this.#chance(0.5) } }),
    };
  }

  #drawKeys(keys: readonly string[], intervalChance: number): Keys {
    if (!this.#chance(intervalChance)) return { kind: "key", key: pick(this.#random, keys) };
    const [a, b] = [pick(this.#random, keys), pick(this.#random, keys)];
    const [from, to] = a < b ? [a, b] : [b, a];
    return { kind: "interval", from, to: this.#chance(0.2) ? undefined : `${to}\0` };
  }

  /** Writes in a branch use disjoint keys, because etcd rejects a transaction that writes a key twice. */
  #drawTxn(keys: readonly string[], storeView: StoreView, depth: number): TxnRequest {
    const compares = Array.from({ length: this.#random.below(3) }, () => this.#drawCompare(keys, storeView));
    const branch = (): TxnStep[] => this.#drawBranch(keys, storeView, depth);
    return { kind: "txn", compares, success: branch(), failure: branch() };
  }

  #drawBranch(keys: readonly string[], storeView: StoreView, depth: number): TxnStep[] {
    const random = this.#random;
    const free = [...keys];
    const take = (): string => free.splice(random.below(free.length), 1)[0] as string;
    const steps: TxnStep[] = [];
    for (let count = random.below(4); count > 0 && free.length > 0; count--) {
      const kind = pick(random, ["put", "put", "delete", "range", "txn"] as const);
      if (kind === "range") steps.push(this.#drawRange(keys, storeView));
      else if (kind === "put") steps.push(this.#drawStep("put", [take()], storeView));
      else if (kind === "delete") steps.push({ kind, keys: { kind: "key", key: take() }, wantsPrevious: true });
      else if (depth > 0) {
        const inner = free.splice(0, Math.ceil(free.length / 2));
        steps.push(this.#drawTxn(inner, storeView, depth - 1));
      }
    }
    return steps;
  }

  #drawCompare(keys: readonly string[], storeView: StoreView): Compare {
    const random = this.#random;
    const target = pick(random, compareTargets);
    const range = this.#drawKeys(keys, 0.15);
    const result = pick(random, compareResults);
    if (target === "value") return { keys: range, result, operand: { target, value: storeView.nextValue() } };
    if (target === "lease")
      return { keys: range, result, operand: { target, lease: pick(random, [0n, ...storeView.leases]) } };
    const number = target === "version" ? random.below(3) : Math.max(0, storeView.revision - random.below(6));
    return { keys: range, result, operand: { target, number: this.#chance(0.3) ? 0 : number } };
  }
}
