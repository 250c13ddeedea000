// Undoes the `Content-Encoding` of a response.
import type { IncomingMessage } from "node:http";
import { pipeline, type Readable, Transform } from "node:stream";
import zlib from "node:zlib";

const maxContentEncodings = 5;

/** Tolerates a missing trailer or an empty body, as the global fetch does. */
const createUnzip = (): Transform => zlib.createUnzip({ finishFlush: zlib.constants.Z_SYNC_FLUSH });
const createUnbrotli = (): Transform =>
  zlib.createBrotliDecompress({ finishFlush: zlib.constants.BROTLI_OPERATION_FLUSH });

/** Some servers send `deflate` without the zlib wrapper. Such a body gets the wrapper's header, and needs no trailer. */
function addZlibHeader(): Transform {
  let isFirst = true;
  return new Transform({
    transform(chunk: Buffer, _, done) {
      const isRaw = isFirst && chunk.length > 0 && (chunk[0]! & 0x0f) !== 8 && chunk[0] !== 0x1f;
      isFirst &&= chunk.length === 0;
      done(null, isRaw ? Buffer.concat([Buffer.of(0x78, 0x9c), chunk]) : chunk);
    },
  });
}

const decoders = new Map<string, readonly (() => Transform)[]>([
  ["gzip", [createUnzip]],
  ["x-gzip", [createUnzip]],
  ["deflate", [addZlibHeader, createUnzip]],
  ["br", [createUnbrotli]],
  ["zstd", [() => zlib.createZstdDecompress()]],
]);

/** With an unknown encoding, the body is returned as it is. */
export function decoded(message: IncomingMessage): Readable {
  const names = message.headers["content-encoding"]?.toLowerCase().split(",");
  if (names === undefined) return message;
  const steps = names.reverse().map((name) => decoders.get(name.trim()));
  if (steps.length > maxContentEncodings) throw new TypeError(`it has more than ${maxContentEncodings} encodings`);
  if (steps.includes(undefined)) return message;
  // An error destroys the last stream, whose reader reports it.
  return steps.flat().reduce<Readable>((source, create) => pipeline(source, create!(), () => undefined), message);
}
