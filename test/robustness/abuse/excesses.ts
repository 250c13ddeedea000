// Clients that keep too much open, or send what a stream that is shared with other clients cannot carry.
import type { ClientHttp2Stream, OutgoingHttpHeaders } from "node:http2";
import { field, frame, type RawGrpc } from "../../server/limits/raw-grpc.ts";
import { keys } from "./calls.ts";

const observePath = "/v3electionpb.Election/Observe";
const watchPath = "/etcdserverpb.Watch/Watch";
const maxMessageBytes = 2 * 1024 * 1024;
const createOf = (key: string): Buffer => frame(field(1, field(1, key)));

/** Resolves when the stream has this many responses, or has ended. */
function responses(stream: ClientHttp2Stream, count: number): Promise<void> {
  let rest = Buffer.alloc(0);
  return new Promise((resolve) => {
    stream.once("end", resolve).once("close", resolve);
    stream.on("data", (chunk: Buffer) => {
      rest = Buffer.concat([rest, chunk]);
      for (; rest.length >= 5 && rest.length >= 5 + rest.readUInt32BE(1); count--)
        rest = rest.subarray(5 + rest.readUInt32BE(1));
      if (count <= 0) resolve();
    });
  });
}

/** Creates watches on one stream, and resolves when each is confirmed or has failed. */
function watch(raw: RawGrpc, count: number, keyOf: (index: number) => string, headers?: OutgoingHttpHeaders) {
  const stream = raw.open(watchPath, headers);
  stream.write(Buffer.concat(Array.from({ length: count }, (_, index) => createOf(keyOf(index)))));
  return responses(stream, count);
}

async function inRounds(raw: RawGrpc, count: number, open: (index: number) => Promise<void>): Promise<void> {
  for (let sent = 0; sent < count && !raw.session.destroyed; sent += 500)
    await Promise.all(Array.from({ length: 500 }, (_, index) => open(sent + index)));
}

export interface Excess {
  readonly name: string;
  readonly isSlow?: true;
  /** Resolves when the server has responded to everything. The streams stay open. */
  readonly start: (raw: RawGrpc) => Promise<unknown>;
}

export const excesses: readonly Excess[] = [
  { name: "watches of one key", isSlow: true, start: (raw) => watch(raw, 300_000, () => "idle") },
  {
    name: "watches of many keys",
    // The keys get shorter, so that the last ones fill the member's pool for watchers to the brim.
    start: (raw) => watch(raw, 7000, (index) => String(index).padEnd(index < 6000 ? 1000 : 0)),
  },
  {
    name: "watch streams with different tokens",
    start: (raw) => inRounds(raw, 9000, (index) => watch(raw, 1, () => "idle", { token: `unknown.${index}` })),
  },
  {
    name: "observers of an election",
    start: (raw) => inRounds(raw, 9000, () => responses(raw.open(observePath).end(frame(field(1, keys.lock))), 1)),
  },
  {
    name: "replays of keys that are being watched",
    start(raw) {
      const fromFirstRevision = Buffer.of(0x18, 1);
      const pairOf = (key: string) => [createOf(key), frame(field(1, field(1, key), fromFirstRevision))];
      const stream = raw.open(watchPath);
      stream.write(Buffer.concat(Array.from({ length: 10_000 }, (_, index) => pairOf(`idle/${index}`)).flat()));
      return responses(stream, 20_000);
    },
  },
  {
    name: "watches with repeated filters",
    async start(raw) {
      const create = frame(field(1, field(1, "idle"), field(5, Buffer.alloc(500_000))));
      for (let count = 0; count < 50; count++) {
        const stream = raw.open(watchPath);
        stream.write(create);
        await responses(stream, 1);
      }
    },
  },
  // The key's two enclosing fields take 8 bytes.
  { name: "a watch request of the maximum size", start: (raw) => watch(raw, 1, () => "k".repeat(maxMessageBytes - 8)) },
  { name: "a header that is not valid gRPC metadata", start: (raw) => watch(raw, 1, () => "idle", { "a!b": "c" }) },
];
