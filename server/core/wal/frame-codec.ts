// The on-disk frame format of the WAL. A frame contains everything that one fsync makes durable, and the next frame is
// written only after that fsync. An invalid frame at the end may therefore be a torn write, which was never
// acknowledged. An invalid frame followed by a valid one was durable, so it is corruption.
//
//   frame   := header 24, payload, zero padding to a multiple of 8 bytes
//   header  := magic 4, payload length 4, previous frame's checksum 4, checksum 4, mask 1, zeros 3, header checksum 4
//   payload := records, each byte XORed with the mask
//   record  := kind 1, body
//     1 entry       entry kind 1, index 6, term 6, data length 4, data
//     2 hard state  term 6, vote 8 (0 for none), commit 6
//     3 reset       index 6, term 6, configuration (length 4, JSON)   the log restarts after this position
//
// A frame's checksum covers its payload and is seeded with the previous frame's checksum, so a stale, misplaced or
// foreign frame breaks the chain. The header checksum is seeded with the segment's salt, so that client data cannot be
// mistaken for a frame.
//
// Segments are zero-filled in advance and disks write whole sectors, so a torn write leaves sectors of zeros. The mask
// is chosen so that no sector of a complete frame is all zeros, even with one bit flipped. An invalid frame with a zero
// sector is therefore torn, and one without is corrupt.
import { assert } from "../../../lib/assert.ts";
import { crc32 } from "../../../lib/bytes/crc32.ts";
import type { Entry, EntryKind, HardState, SnapshotMeta } from "../raft/types.ts";

export const frameHeaderBytes = 24;
const frameMagic = 0x51_46_52_4d; // "QFRM"
const maskAt = 16;
const headerChecksumAt = 20;
const maxMasks = 256;
const frameAlignmentBytes = 8;
const sectorBytes = 512;

const entryHeaderBytes = 18;
const hardStateBytes = 21;

const entryKinds: readonly EntryKind[] = ["normal", "conf-change", "no-op"];

export type LogRecord =
  | { readonly kind: "entry"; readonly entry: Entry }
  | { readonly kind: "hard-state"; readonly hardState: HardState }
  | { readonly kind: "reset"; readonly snapshot: SnapshotMeta };

/** Encodes records into a frame. Reusable. */
export class FrameEncoder {
  #bytes: Buffer;
  #length = frameHeaderBytes;

  constructor(sizeHintBytes: number) {
    this.#bytes = Buffer.alloc(sizeHintBytes);
  }

  get isEmpty(): boolean {
    return this.#length === frameHeaderBytes;
  }

  /** Current size of the frame, including its header. */
  get length(): number {
    return this.#length;
  }

  /** Size of the buffer that is retained for reuse. */
  get capacityBytes(): number {
    return this.#bytes.length;
  }

  clear(): void {
    this.#length = frameHeaderBytes;
  }

  addEntry(entry: Entry): void {
    const { data } = entry;
    const at = this.#reserve(entryHeaderBytes + data.length);
    const bytes = this.#bytes;
    bytes[at] = 1;
    bytes[at + 1] = entryKinds.indexOf(entry.kind);
    bytes.writeUIntLE(entry.index, at + 2, 6);
    bytes.writeUIntLE(entry.term, at + 8, 6);
    bytes.writeUInt32LE(data.length, at + 14);
    bytes.set(data, at + entryHeaderBytes);
  }

  addHardState(hardState: HardState): void {
    const at = this.#reserve(hardStateBytes);
    this.#bytes[at] = 2;
    this.#bytes.writeUIntLE(hardState.term, at + 1, 6);
    this.#bytes.writeBigUInt64LE(hardState.vote ?? 0n, at + 7);
    this.#bytes.writeUIntLE(hardState.commit, at + 15, 6);
  }

  addReset(snapshot: SnapshotMeta): void {
    const confState = Buffer.from(JSON.stringify(snapshot.confState, (_, value) => encodeBigint(value)));
    const at = this.#reserve(17 + confState.length);
    this.#bytes[at] = 3;
    this.#bytes.writeUIntLE(snapshot.index, at + 1, 6);
    this.#bytes.writeUIntLE(snapshot.term, at + 7, 6);
    this.#bytes.writeUInt32LE(confState.length, at + 13);
    this.#bytes.set(confState, at + 17);
  }

  /**
   * Completes the frame for writing at `offset` in a segment with the given `salt`. Call once per frame. The result is
   * a view that the next use of the encoder overwrites.
   */
  finish(place: { readonly previousChecksum: number; readonly offset: number; readonly salt: number }): {
    readonly bytes: Buffer;
    readonly checksum: number;
  } {
    const padded = Math.ceil(this.#length / frameAlignmentBytes) * frameAlignmentBytes;
    if (padded > this.#bytes.length) this.#grow(padded);
    this.#bytes.fill(0, this.#length, padded);
    let mask = 0;
    let checksum = this.#seal(mask, place);
    // If the payload has 256 sectors that each repeat a different byte, no mask works. Fall back to mask 0.
    while (hasGap(this.#bytes, 0, this.#length, place.offset, 1)) {
      const next = (mask + 1) % maxMasks;
      applyMask(this.#bytes, frameHeaderBytes, this.#length, mask ^ next);
      mask = next;
      checksum = this.#seal(mask, place);
      if (mask === 0) break;
    }
    return { bytes: this.#bytes.subarray(0, padded), checksum };
  }

  #seal(mask: number, place: { readonly previousChecksum: number; readonly salt: number }): number {
    const { previousChecksum, salt } = place;
    const bytes = this.#bytes;
    const checksum = crc32(bytes, frameHeaderBytes, this.#length, previousChecksum);
    bytes.writeUInt32LE(frameMagic, 0);
    bytes.writeUInt32LE(this.#length - frameHeaderBytes, 4);
    bytes.writeUInt32LE(previousChecksum, 8);
    bytes.writeUInt32LE(checksum, 12);
    bytes.writeUInt32LE(mask, maskAt);
    bytes.writeUInt32LE(crc32(bytes, 0, headerChecksumAt, salt), headerChecksumAt);
    return checksum;
  }

  #reserve(count: number): number {
    const at = this.#length;
    if (at + count > this.#bytes.length) this.#grow(at + count);
    this.#length = at + count;
    return at;
  }

  #grow(needed: number): void {
    const grown = Buffer.alloc(Math.max(needed, this.#bytes.length * 2));
    this.#bytes.copy(grown, 0, 0, this.#length);
    this.#bytes = grown;
  }
}

export type FrameAt =
  | {
      readonly kind: "valid";
      /** Size on disk, including padding. */
      readonly length: number;
      readonly payloadStart: number;
      readonly payloadEnd: number;
      readonly mask: number;
      readonly previousChecksum: number;
      readonly checksum: number;
    }
  /** The header is all zeros. */
  | { readonly kind: "blank" }
  /** Part of the frame is missing, as after a power loss. `end` is where it would end, if known. */
  | { readonly kind: "torn"; readonly end: number | undefined }
  /** The frame is complete but fails its checksum. */
  | { readonly kind: "damaged" };

/**
 * Classifies the frame at position `at` in `bytes`, which starts at `fileOffset` in the segment. The caller must check
 * that a valid frame continues the checksum chain.
 */
export function frameAt(bytes: Buffer, at: number, salt: number, fileOffset = 0): FrameAt {
  const headerEnd = Math.min(at + frameHeaderBytes, bytes.length);
  if (isZero(bytes, at, headerEnd)) return { kind: "blank" };
  if (headerEnd < at + frameHeaderBytes) return { kind: "torn", end: undefined };
  const isHeaderValid =
    bytes.readUInt32LE(at) === frameMagic &&
    bytes.readUInt32LE(at + headerChecksumAt) === crc32(bytes, at, at + headerChecksumAt, salt);
  if (!isHeaderValid) {
    return hasGap(bytes, at, headerEnd, fileOffset, 0) ? { kind: "torn", end: undefined } : { kind: "damaged" };
  }
  const payloadStart = headerEnd;
  const payloadEnd = payloadStart + bytes.readUInt32LE(at + 4);
  const length = Math.ceil((payloadEnd - at) / frameAlignmentBytes) * frameAlignmentBytes;
  const torn = { kind: "torn", end: at + length } as const;
  if (payloadEnd > bytes.length) return torn;
  const previousChecksum = bytes.readUInt32LE(at + 8);
  const checksum = bytes.readUInt32LE(at + 12);
  if (checksum !== crc32(bytes, payloadStart, payloadEnd, previousChecksum)) {
    return hasGap(bytes, at, payloadEnd, fileOffset, 0) ? torn : { kind: "damaged" };
  }
  const mask = bytes[at + maskAt] as number;
  return { kind: "valid", length, payloadStart, payloadEnd, mask, previousChecksum, checksum };
}

/** Returns the unmasked payload of a valid frame, as a view of `bytes` if it has no mask. */
export function payloadOf(bytes: Buffer, frame: Extract<FrameAt, { kind: "valid" }>): Buffer {
  const { payloadStart, payloadEnd, mask } = frame;
  const payload = bytes.subarray(payloadStart, payloadEnd);
  if (mask === 0) return payload;
  const plain = Buffer.from(payload);
  applyMask(plain, 0, plain.length, mask);
  return plain;
}

function applyMask(bytes: Buffer, start: number, end: number, mask: number): void {
  for (let at = start; at < end; at++) bytes[at] = (bytes[at] as number) ^ mask;
}

/**
 * Whether any sector's overlap with [start, end) has at most `maxBits` bits set.
 *
 * @param fileOffset The file offset of `bytes[0]`.
 */
function hasGap(bytes: Buffer, start: number, end: number, fileOffset: number, maxBits: number): boolean {
  for (let from = start; from < end;) {
    const to = Math.min(end, from + sectorBytes - ((fileOffset + from) % sectorBytes));
    if (hasFewBits(bytes, from, to, maxBits)) return true;
    from = to;
  }
  return false;
}

function hasFewBits(bytes: Buffer, start: number, end: number, maxBits: number): boolean {
  let bits = 0;
  for (let at = start; at < end; at++) {
    for (let rest = bytes[at] as number; rest !== 0; rest &= rest - 1) bits++;
    if (bits > maxBits) return false;
  }
  return true;
}

const zeros = Buffer.alloc(64 * 1024);

/** Whether all bytes in [start, end) are zero. */
export function isZero(bytes: Buffer, start: number, end: number): boolean {
  for (let from = start; from < end; from += zeros.length) {
    const to = Math.min(end, from + zeros.length);
    if (bytes.compare(zeros, 0, to - from, from, to) !== 0) return false;
  }
  return true;
}

/** Decodes the records in a valid frame's payload. Entry data is a view of `bytes`. */
export function* decodeRecords(bytes: Buffer): IterableIterator<LogRecord> {
  const end = bytes.length;
  let at = 0;
  while (at < end) {
    const kind = bytes[at];
    if (kind === 1) {
      const dataStart = at + entryHeaderBytes;
      const dataEnd = dataStart + bytes.readUInt32LE(at + 14);
      const entryKind = entryKinds[bytes[at + 1] as number];
      assert(entryKind !== undefined && dataEnd <= end, () => `malformed entry record at byte ${at} of a valid frame`);
      const entry = {
        term: bytes.readUIntLE(at + 8, 6),
        index: bytes.readUIntLE(at + 2, 6),
        kind: entryKind,
        data: bytes.subarray(dataStart, dataEnd),
      };
      yield { kind: "entry", entry };
      at = dataEnd;
    } else if (kind === 2) {
      const vote = bytes.readBigUInt64LE(at + 7);
      const term = bytes.readUIntLE(at + 1, 6);
      const commit = bytes.readUIntLE(at + 15, 6);
      yield { kind: "hard-state", hardState: { term, vote: vote === 0n ? undefined : vote, commit } };
      at += hardStateBytes;
    } else {
      assert(kind === 3, () => `unknown record kind ${kind} at byte ${at} of a valid frame`);
      const textEnd = at + 17 + bytes.readUInt32LE(at + 13);
      const { voters, learners } = JSON.parse(bytes.toString("utf8", at + 17, textEnd), (_, value) =>
        decodeBigint(value),
      );
      const snapshot = {
        index: bytes.readUIntLE(at + 1, 6),
        term: bytes.readUIntLE(at + 7, 6),
        confState: { voters, learners },
      };
      yield { kind: "reset", snapshot };
      at = textEnd;
    }
  }
}

function encodeBigint(value: unknown): unknown {
  return typeof value === "bigint" ? `0x${value.toString(16)}` : value;
}

function decodeBigint(value: unknown): unknown {
  return typeof value === "string" && value.startsWith("0x") ? BigInt(value) : value;
}
