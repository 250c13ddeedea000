// Sends random gRPC requests to an in-process member while monitoring it.
import assert from "node:assert/strict";
import { Client, credentials, type StatusObject, status } from "@grpc/grpc-js";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { withWatchedMember } from "../watched-member.ts";
import { createCall, type WireCall } from "./messages.ts";

export interface WireFuzzOutcome {
  /** Number of completed calls by error message. The empty string means success. */
  readonly endings: ReadonlyMap<string, number>;
  readonly residentBytesMax: number;
}

/** Streaming and blocking calls, which end with their connection. */
const endless = /\/(Watch|Observe|Campaign|Lock)$/;
const connections = 4;
const callsPerConnection = 400;
const underWayMax = 50;
const limitMs = 120_000;

/** Throws with the seed of the connection that did it. Request N has seed `seed + N`. */
export async function runWireFuzz(
  dataDir: string,
  count: number,
  seed: number,
  onProgress: (done: number) => void = () => undefined,
): Promise<WireFuzzOutcome> {
  const endings = new Map<string, number>();
  let residentBytesMax = 0;
  await withWatchedMember(
    dataDir,
    async (member) => {
      let next = 0;
      const worker = async (): Promise<void> => {
        while (next < count) {
          const first = seed + next;
          const calls = Math.min(callsPerConnection, count - next);
          next += calls;
          const drawn = Array.from({ length: calls }, (_, index) => createCall(createRandom(first + index)));
          await sendAll(member.url, drawn, (said) => endings.set(said, (endings.get(said) ?? 0) + 1)).catch(
            (cause: unknown) => {
              throw new Error(`requests with seeds ${first} to ${first + calls - 1}`, { cause });
            },
          );
          assert.deepEqual(member.faults, [], `requests with seeds up to ${first + calls - 1}`);
          member.look();
          onProgress(next);
        }
      };
      await Promise.all(Array.from({ length: connections }, worker));
      residentBytesMax = member.residentBytesMax;
    },
    ["--bcrypt-cost", "4"],
  );
  return { endings, residentBytesMax };
}

/** Sends calls on one connection and resolves when all non-blocking ones have finished. */
async function sendAll(url: string, calls: readonly WireCall[], onEnding: (said: string) => void): Promise<void> {
  const options = { "grpc.use_local_subchannel_pool": 1, "grpc.max_receive_message_length": -1 };
  const client = new Client(new URL(url).host, credentials.createInsecure(), options);
  const asIs = (bytes: Buffer): Buffer => bytes;
  const deadline = Date.now() + limitMs;
  const blocked: { cancel(): void }[] = [];
  const unsent = calls.values();
  const worker = async (): Promise<void> => {
    for (const { path, message } of unsent) {
      // The status event reports errors too.
      const call = client.makeServerStreamRequest(path, asIs, asIs, message, { deadline }).on("error", () => undefined);
      call.resume();
      if (endless.test(path)) {
        blocked.push(call);
        continue;
      }
      const { code, details } = await new Promise<StatusObject>((resolve) => call.on("status", resolve));
      assert(Date.now() < deadline, `${path} was not answered`);
      assert.doesNotMatch(details, /^(Connection dropped|No connection established)/, path);
      onEnding(code === status.OK ? "" : `${code}: ${details}`);
    }
  };
  try {
    await Promise.all(Array.from({ length: underWayMax }, worker));
  } finally {
    for (const call of blocked) call.cancel();
    client.close();
  }
}
