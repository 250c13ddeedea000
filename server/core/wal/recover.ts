// Reads and verifies the WAL segments at startup.
//
// The last frame of the last segment may be a torn write, which was never acknowledged and is discarded. Any other
// corruption is reported and left untouched: recovery never drops an acknowledged entry in order to start.
import { join } from "node:path";
import type { Disk, DiskFile } from "../../../lib/files/disk.ts";
import type { EntryId, HardState } from "../raft/types.ts";
import { decodeRecords, type FrameAt, frameAt, isZero, payloadOf } from "./frame-codec.ts";
import {
  decodeSegmentHeader,
  hasSuccessor,
  isSegmentName,
  type SegmentHeader,
  segmentDataStart,
  segmentName,
} from "./segment.ts";
import { WalError } from "./wal-error.ts";
import { WalIndex } from "./wal-index.ts";

export interface OpenSegment {
  readonly header: SegmentHeader;
  readonly path: string;
  readonly file: DiskFile;
}

export interface RecoveredWal {
  readonly index: WalIndex;
  /** Oldest first; the last one is the active segment. Empty for a new WAL. */
  readonly segments: readonly OpenSegment[];
  /** Offset of the next frame in the last segment. */
  readonly endOffset: number;
  /** Checksum of the last frame. */
  readonly lastChecksum: number;
  /** Bytes after `endOffset` that hold a torn write. They must be zeroed before the next frame is written. */
  readonly tornBytes: number;
}

/**
 * @param bootstrap The initial state if there are no segments.
 * @throws WalError `corrupt`
 */
export function recoverWal(
  disk: Disk,
  dir: string,
  segmentBytes: number,
  bootstrap: { readonly base: EntryId; readonly hardState: HardState },
): RecoveredWal {
  const segments: OpenSegment[] = [];
  const names = disk.list(dir).filter(isSegmentName);
  for (const name of names) {
    const path = join(dir, name);
    const file = disk.open(path, "existing");
    const header = decodeSegmentHeader(file.read(0, segmentDataStart));
    if (header === undefined) throw new WalError("corrupt", `${path}: corrupt segment header`);
    if (file.sizeBytes() < segmentBytes) throw truncatedError(path, file.sizeBytes(), segmentBytes);
    if (name !== names.at(-1)) file.retire(path);
    else if (hasSuccessor(file))
      throw new WalError("corrupt", `${join(dir, segmentName(header.sequence + 1))}: the last segment is missing`);
    segments.push({ header, path, file });
  }
  const first = segments[0];
  const index = new WalIndex(first?.header.previous ?? bootstrap.base);
  // Every frame contains a hard state, so this one remains only if the WAL was never written to.
  index.setHardState(bootstrap.hardState);
  let state = { index, endOffset: segmentDataStart, lastChecksum: first?.header.previousChecksum ?? 0, tornBytes: 0 };
  for (const [position, segment] of segments.entries()) {
    checkSuccession(segment, segments[position - 1], state.lastChecksum);
    state = readSegment(segment, index, state.lastChecksum, position === segments.length - 1);
  }
  return { ...state, segments };
}

/** A segment has its full size before it gets its name, so no crash leaves it shorter. */
const truncatedError = (path: string, sizeBytes: number, expectedBytes: number): WalError =>
  new WalError(
    "corrupt",
    `${path}: truncated, as by an interrupted copy; it has ${sizeBytes} of ${expectedBytes} bytes`,
  );

function checkSuccession(segment: OpenSegment, before: OpenSegment | undefined, lastChecksum: number): void {
  if (before === undefined) return;
  const isNext = segment.header.sequence === before.header.sequence + 1;
  if (isNext && segment.header.previousChecksum === lastChecksum) return;
  throw new WalError("corrupt", `${segment.path}: does not follow ${before.path}; a segment is missing or truncated`);
}

function readSegment(
  segment: OpenSegment,
  index: WalIndex,
  previousChecksum: number,
  isLast: boolean,
): { index: WalIndex; endOffset: number; lastChecksum: number; tornBytes: number } {
  const { path, file, header } = segment;
  const bytes = file.read(0, file.sizeBytes());
  let offset = segmentDataStart;
  let checksum = previousChecksum;
  for (;;) {
    const frame = frameAt(bytes, offset, header.salt);
    if (frame.kind !== "valid") {
      const tornBytes = checkTail(segment, bytes, offset, frame, isLast);
      return { index, endOffset: offset, lastChecksum: checksum, tornBytes };
    }
    if (frame.previousChecksum !== checksum) {
      throw new WalError("corrupt", `${path}: the frame at byte ${offset} does not follow the previous frame`);
    }
    let firstIndex = 0;
    for (const record of decodeRecords(payloadOf(bytes, frame))) {
      index.addRecord(record);
      if (record.kind === "reset") firstIndex = 0;
      if (record.kind === "entry")
        firstIndex = firstIndex === 0 ? record.entry.index : Math.min(firstIndex, record.entry.index);
    }
    if (firstIndex > 0) {
      const { sequence } = header;
      const { lastIndex } = index;
      index.addFrame({ sequence, offset, length: frame.length, previousChecksum: checksum, firstIndex, lastIndex });
    }
    checksum = frame.checksum;
    offset += frame.length;
  }
}

/** Checks the bytes after the last valid frame. Returns how many of them belong to a torn write and must be zeroed. */
function checkTail(segment: OpenSegment, bytes: Buffer, offset: number, frame: FrameAt, isLast: boolean): number {
  const { path, header } = segment;
  const isBlank = isZero(bytes, offset, bytes.length);
  if (isBlank) return 0;
  if (frame.kind === "torn" && frame.end !== undefined && frame.end > bytes.length)
    throw truncatedError(path, bytes.length, frame.end);
  // Data after a frame is written only once that frame is durable, so it cannot be a torn write.
  const hasDataAfter = frame.kind === "torn" && frame.end !== undefined && !isZero(bytes, frame.end, bytes.length);
  if (frame.kind === "damaged" || !isLast || hasDataAfter) {
    throw new WalError("corrupt", `${path}: corrupt at byte ${offset}; durable entries are unreadable`);
  }
  for (let at = offset + 8; at < bytes.length; at += 8) {
    if (bytes[at] !== 0 && frameAt(bytes, at, header.salt).kind === "valid") {
      throw new WalError(
        "corrupt",
        `${path}: corrupt at byte ${offset}, followed by a valid frame at byte ${at}; durable entries are unreadable`,
      );
    }
  }
  return bytes.length - offset;
}
