// Sends random gRPC requests to an in-process member while monitoring it.
import assert from "node:assert/strict";
import { createRandom } from "../../../../server/lib/random.ts";
import { H2Client } from "../../../bench/load/h2-client.ts";
import { targetOf } from "../../../bench/load/load-spec.ts";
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
  let timer: NodeJS.Timeout | undefined;
  let client: H2Client | undefined;
  try {
    await new Promise<void>((resolve, reject) => {
      timer = setTimeout(() => reject(new Error("calls were not answered")), limitMs);
      H2Client.open(targetOf(url), reject).then((opened) => {
        client = opened;
        let sent = 0;
        let underWay = 0;
        const go = (): void => {
          while (sent < calls.length && underWay < underWayMax) {
            const { path, message } = calls[sent++]!;
            const hasEnd = !endless.test(path);
            if (hasEnd) underWay++;
            opened.call(path, message, {
              onData: () => undefined,
              onEnd: (problem) => {
                if (!hasEnd) return;
                underWay--;
                onEnding(problem ?? "");
                go();
              },
            });
          }
          opened.flush();
          if (sent === calls.length && underWay === 0) resolve();
        };
        go();
      }, reject);
    });
  } finally {
    clearTimeout(timer);
    client?.close();
  }
}
