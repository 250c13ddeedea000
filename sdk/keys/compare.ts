// Conditions of a txn.

import {
  Compare_CompareResult,
  Compare_CompareTarget,
  type Compare as WireCompare,
} from "../../proto/gen/etcdserverpb/rpc.ts";
import { brand } from "../internal/copies.ts";
import { type Codec, encodeValue, stringCodec } from "./codec.ts";
import { copyOfKeys, isRange, type KeyOrRange, keyName, toWireRange } from "./keys.ts";
import type { OpContext } from "./op.ts";

/** The comparison operators that etcd supports. */
export type CompareOperator = "==" | "!=" | "<" | ">";

const results = {
  "==": Compare_CompareResult.EQUAL,
  "!=": Compare_CompareResult.NOT_EQUAL,
  "<": Compare_CompareResult.LESS,
  ">": Compare_CompareResult.GREATER,
} as const;

/** A txn condition, created by {@link compare}. On a range it must hold for every key. */
export class Compare {
  static {
    brand(Compare, "Compare");
  }

  /** Keeps other objects from passing as conditions. */
  declare protected readonly isCompare: true;
  /** @internal */
  readonly toWire: (context: OpContext) => WireCompare;

  /** @internal */
  constructor(toWire: (context: OpContext) => WireCompare) {
    this.toWire = toWire;
  }
}

/**
 * Starts a condition on a key or a range.
 *
 * @example
 * client.txn().if(compare("jobs/7").missing()).then(op.put("jobs/7", "queued"));
 */
export function compare(keys: KeyOrRange): {
  /** Compares the value bytewise. False for a missing key, even with `!=`. */
  value(operator: CompareOperator, value: string): Compare;
  /** Compares the key's value with a value encoded by `codec`. */
  value<In>(operator: CompareOperator, value: NoInfer<In>, options: { readonly codec: Codec<unknown, In> }): Compare;
  /** Compares the number of puts since creation; 0 for a key that does not exist. */
  version(operator: CompareOperator, version: bigint): Compare;
  /** Compares the revision that created the key; 0 for a key that does not exist. */
  createRevision(operator: CompareOperator, revision: bigint): Compare;
  /** Compares the revision of the last put; 0 for a key that does not exist. */
  modRevision(operator: CompareOperator, revision: bigint): Compare;
  /** Compares the ID of the attached lease; 0 if there is none. */
  leaseId(operator: CompareOperator, leaseId: bigint): Compare;
  /** The key exists. */
  exists(): Compare;
  /** The key does not exist; for a range, no key in it does. */
  missing(): Compare;
} {
  const own = copyOfKeys(keys);
  const make = (
    target: WireCompare["target"],
    operator: CompareOperator,
    targetUnion: NonNullable<WireCompare["targetUnion"]>,
  ): Compare =>
    new Compare((context) => {
      const { key, rangeEnd } = toWireRange(own, context.namespace);
      return { key, rangeEnd, result: results[operator], target, targetUnion };
    });
  const createRevision = (operator: CompareOperator, value: bigint): Compare =>
    make(Compare_CompareTarget.CREATE, operator, { $case: "createRevision", value });
  return {
    createRevision,
    value: <In>(operator: CompareOperator, value: In, options?: { readonly codec: Codec<unknown, In> }) => {
      const name = isRange(keys) ? "a range" : keyName(keys);
      const bytes = encodeValue(options?.codec ?? (stringCodec as Codec<unknown>), value, name);
      return make(Compare_CompareTarget.VALUE, operator, { $case: "value", value: bytes });
    },
    version: (operator, value) => make(Compare_CompareTarget.VERSION, operator, { $case: "version", value }),
    modRevision: (operator, value) => make(Compare_CompareTarget.MOD, operator, { $case: "modRevision", value }),
    leaseId: (operator, value) => make(Compare_CompareTarget.LEASE, operator, { $case: "lease", value }),
    exists: () => createRevision(">", 0n),
    missing: () => createRevision("==", 0n),
  };
}
