// Generates seeded requests for every RPC from the protobuf descriptors, and corrupts many of them.
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import { enumShapes, type FieldShape, messageShapes, methodShapes } from "../../../../proto/gen/descriptors.ts";

export interface WireCall {
  readonly path: string;
  readonly message: Buffer;
}

/** Skipped, because enabling auth, raising an alarm or adding a member would block all later requests. */
const spared = /\/(AuthEnable|Alarm|MemberAdd)$/;
const paths = Object.keys(methodShapes).filter((path) => !spared.test(path));

const numbers = [0n, 1n, 2n, 7n, 1000n, -1n, 2n ** 31n, 2n ** 53n, 2n ** 63n - 1n, -(2n ** 63n)];
const bytes = ["", "a", "b", "k", "\0", "\xff", "a\0", "root", "\xff\xfe", "k".repeat(3_000)].map((text) =>
  Buffer.from(text, "latin1"),
);
const texts = ["", "a", "root", "3.5.0", "http://127.0.0.1:1", "é", "\0"];

/** The test client sends each message in a single frame. */
const maxMessageBytes = 16_000;

const pick = <T>(random: SeededRandom, items: readonly T[]): T => items[random.below(items.length)]!;

function write(writer: BinaryWriter, random: SeededRandom, { type, number }: FieldShape, depth: number): void {
  if (type in messageShapes) {
    writer.tag(number, WireType.LengthDelimited).bytes(messageOf(random, type, depth + 1));
  } else if (type === "bytes") writer.tag(number, WireType.LengthDelimited).bytes(pick(random, bytes));
  else if (type === "string") writer.tag(number, WireType.LengthDelimited).string(pick(random, texts));
  else if (enumShapes[type] !== undefined) writer.tag(number, WireType.Varint).int32(random.below(8));
  else if (type === "bool") writer.tag(number, WireType.Varint).bool(random.below(2) === 0);
  else writer.tag(number, WireType.Varint).int64(pick(random, numbers));
}

function messageOf(random: SeededRandom, type: string, depth: number): Uint8Array {
  const writer = new BinaryWriter();
  for (const field of messageShapes[type]!) {
    if (random.below(depth > 4 ? 8 : 2) !== 0) continue;
    for (let times = field.isRepeated === true ? random.below(4) : 1; times > 0; times--)
      write(writer, random, field, depth);
  }
  return writer.finish();
}

/** Flips bits, and deletes and inserts bytes. */
function broken(random: SeededRandom, message: Uint8Array): Buffer {
  let result = Buffer.from(message);
  for (let times = 1 + random.below(3); times > 0; times--) {
    const at = random.below(result.length + 1);
    const end = Math.min(result.length, at + random.below(8));
    const [before, piece, after] = [
      result.subarray(0, at),
      Buffer.from(result.subarray(at, end)),
      result.subarray(end),
    ];
    if (piece.length > 0 && random.below(2) === 0) {
      piece[random.below(piece.length)]! ^= 1 << random.below(8);
      result = Buffer.concat([before, piece, after]);
    } else if (random.below(2) === 0) result = Buffer.concat([before, after]);
    else result = Buffer.concat([before, Buffer.alloc(random.below(12), random.below(256)), piece, after]);
  }
  return result;
}

export function createCall(random: SeededRandom): WireCall {
  const path = pick(random, paths);
  const message = messageOf(random, methodShapes[path]!.request, 0);
  const sent = random.below(2) === 0 ? Buffer.from(message) : broken(random, message);
  return { path, message: sent.subarray(0, maxMessageBytes) };
}
