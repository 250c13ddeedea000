// Hashes of what the latest entries did, which are equal on healthy members. They are kept only in memory, so a restart
// or a snapshot starts a new interval. A hash omits what differs between healthy members: the key-values in a result,
// which are built only for a waiting client, and the order of removed leases.
import { crc32OfByteString } from "../../../lib/bytes/crc32.ts";
import type { ApplyOutcome } from "./outcome.ts";

/** More than a member applies between two comparisons. A power of two. */
const capacity = 2 ** 17;

function hashOf(index: number, { result, events }: ApplyOutcome): number {
  let hash = crc32OfByteString(result.kind === "rejected" ? result.error.code : result.kind, index);
  if (result.kind === "txn" && result.succeeded) hash = ~hash;
  if ("revision" in result) hash = Math.imul(hash ^ result.revision, 0x9e37_79b1);
  return (hash + (events?.checksum ?? 0)) | 0;
}

export class OutcomeHashes {
  readonly #hashes = new Int32Array(capacity);
  #firstIndex = 1;
  #lastIndex = 0;
  /** The index of the incremental delete in progress, which ends after later entries. */
  #deletionIndex: number | undefined;

  /** The first entry with a hash. */
  get firstIndex(): number {
    return Math.max(this.#firstIndex, this.#lastIndex - capacity + 1);
  }

  /** The entry up to which all outcomes are known. */
  get lastIndex(): number {
    return this.#deletionIndex === undefined ? this.#lastIndex : this.#deletionIndex - 1;
  }

  /** @param outcome Undefined for an incremental delete; see {@link OutcomeHashes.endDeletion}. */
  add(index: number, outcome: ApplyOutcome | undefined): void {
    if (index !== this.#lastIndex + 1) this.#firstIndex = index;
    this.#lastIndex = index;
    if (outcome === undefined) this.#deletionIndex = index;
    else this.#hashes[index % capacity] = hashOf(index, outcome);
  }

  endDeletion(outcome: ApplyOutcome): void {
    const index = this.#deletionIndex as number;
    if (index >= this.firstIndex) this.#hashes[index % capacity] = hashOf(index, outcome);
    this.#deletionIndex = undefined;
  }

  /** Returns the hash of the entries in [first, last], or undefined unless all of them have one. */
  hashOf(first: number, last: number): number | undefined {
    if (first < this.firstIndex || last > this.lastIndex) return undefined;
    let sum = 0;
    for (let index = first; index <= last; index++) sum = (sum + (this.#hashes[index % capacity] as number)) | 0;
    return sum >>> 0;
  }
}
