// A WAL segment file: a header sector, then frames, then zeros. Segments are zero-filled before use, because an fsync
// into allocated space is about twice as fast as one that grows the file, and because a full disk is then detected at
// preallocation rather than on the write path.
import { crc32 } from "../../../lib/bytes/crc32.ts";
import type { Disk, DiskFile } from "../../../lib/files/disk.ts";
import { dataFiles, isNameOf } from "../../lib/data-files.ts";
import type { EntryId } from "../raft/types.ts";

/** Offset of the first frame. */
export const segmentDataStart = 512;

const magic = Buffer.from("QUORATE LOG 1\n\0\0", "latin1");
const headerBytes = 46;
const headerCrcAt = 42;
/** The last four bytes of the header sector, which the header's checksum does not cover. */
const successorMarkAt = segmentDataStart - 4;
const successorMark = Buffer.from("NEXT", "latin1");
const zeroChunk = Buffer.alloc(1024 * 1024);

export interface SegmentHeader {
  /** Consecutive, starting at 1. */
  readonly sequence: number;
  /** The last log position before this segment. */
  readonly previous: EntryId;
  /** Checksum of the last frame of the previous segment; 0 if there is none. */
  readonly previousChecksum: number;
  /** A random value, unknown to clients, that seeds the header checksums of this segment's frames. */
  readonly salt: number;
}

export function segmentName(sequence: number): string {
  return `${String(sequence).padStart(12, "0")}${dataFiles.segment.name}`;
}

export function isSegmentName(name: string): boolean {
  return isNameOf(dataFiles.segment, name);
}

/** Encodes the first sector of a segment. */
export function encodeSegmentHeader(header: SegmentHeader): Buffer {
  const bytes = Buffer.alloc(segmentDataStart);
  magic.copy(bytes);
  bytes.writeUIntLE(header.sequence, 16, 6);
  bytes.writeUIntLE(header.previous.index, 22, 6);
  bytes.writeUIntLE(header.previous.term, 28, 6);
  bytes.writeUInt32LE(header.previousChecksum, 34);
  bytes.writeUInt32LE(header.salt, 38);
  bytes.writeUInt32LE(crc32(bytes, 0, headerCrcAt), headerCrcAt);
  return bytes;
}

/** Returns undefined if the magic number or the checksum is invalid. */
export function decodeSegmentHeader(bytes: Buffer): SegmentHeader | undefined {
  if (bytes.length < headerBytes || bytes.compare(magic, 0, magic.length, 0, magic.length) !== 0) return undefined;
  if (bytes.readUInt32LE(headerCrcAt) !== crc32(bytes, 0, headerCrcAt)) return undefined;
  return {
    sequence: bytes.readUIntLE(16, 6),
    previous: { index: bytes.readUIntLE(22, 6), term: bytes.readUIntLE(28, 6) },
    previousChecksum: bytes.readUInt32LE(34),
    salt: bytes.readUInt32LE(38),
  };
}

/**
 * Durably records that a later segment exists. Call it once that is so, and before a frame is written there. Without the
 * mark, a WAL that has lost its last segment would look complete.
 */
export const markSuccessor = (file: DiskFile): Promise<void> => file.writeDurably(successorMark, successorMarkAt);

export const hasSuccessor = (file: DiskFile): boolean =>
  file.read(successorMarkAt, successorMark.length).equals(successorMark);

/** Creates and fsyncs a zero-filled file. Removes it on failure. */
export async function createZeroedFile(disk: Disk, path: string, sizeBytes: number): Promise<DiskFile> {
  disk.remove(path);
  const file = disk.open(path, "create");
  try {
    for (let at = 0; at < sizeBytes; at += zeroChunk.length) {
      await file.write(zeroChunk.subarray(0, Math.min(zeroChunk.length, sizeBytes - at)), at);
    }
    await file.sync();
    return file;
  } catch (error) {
    await file.close();
    disk.remove(path);
    throw error;
  }
}
