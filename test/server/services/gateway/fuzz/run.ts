// Sends random HTTP requests to an in-process member, and checks each response and the member's final state.
import assert from "node:assert/strict";
import { Agent, request } from "node:http";
import { createRandom } from "../../../../../lib/seeded-random.ts";
import { type WatchedMember, withWatchedMember } from "../../watched-member.ts";
import { createRequest, type FuzzRequest } from "./requests.ts";

/** Number of concurrent requests. */
const clients = 16;
/** Streaming and blocking endpoints. The client disconnects from these. */
const endless = /events|watch|observe|snapshot|campaign|lock/;
const callTimeoutMs = { endless: 40, others: 60_000 };

export interface FuzzOutcome {
  readonly statuses: ReadonlyMap<number, number>;
  readonly residentBytesMax: number;
}

/** Throws with the seed of the request that did it. Request N has seed `seed + N`. */
export async function runFuzz(
  dataDir: string,
  count: number,
  seed: number,
  onProgress: (done: number) => void = () => undefined,
): Promise<FuzzOutcome> {
  const agent = new Agent({ keepAlive: true, maxSockets: clients });
  const statuses = new Map<number, number>();
  let residentBytesMax = 0;
  let next = 0;
  const worker = async (member: WatchedMember): Promise<void> => {
    while (next < count) {
      const own = seed + next++;
      const question = createRequest(createRandom(own));
      const { status, text } = await ask(member.url, agent, question);
      statuses.set(status, (statuses.get(status) ?? 0) + 1);
      const what = `seed ${own}: ${question.method} ${question.path} ${question.body.toString("latin1").slice(0, 500)}\n${status} ${text.slice(0, 500)}`;
      assert(text !== "internal server error\n", what);
      if (status >= 400 && question.path.startsWith("/v3/") && text !== "")
        assert.doesNotThrow(() => JSON.parse(text), what);
      assert.deepEqual(member.faults, [], what);
      if (own % 1_000 !== 0) continue;
      member.look();
      onProgress(next);
    }
  };
  try {
    await withWatchedMember(dataDir, async (member) => {
      await Promise.all(Array.from({ length: clients }, () => worker(member)));
      residentBytesMax = member.residentBytesMax;
    });
  } finally {
    agent.destroy();
  }
  return { statuses, residentBytesMax };
}

/** Returns status 0 on timeout. */
function ask(url: string, agent: Agent, { method, path, body, headers }: FuzzRequest) {
  return new Promise<{ readonly status: number; readonly text: string }>((resolve, reject) => {
    const { hostname, port } = new URL(url);
    let status = 0;
    let text = "";
    const exchange = request({
      hostname,
      port,
      agent,
      method,
      path,
      headers: { ...headers, "content-length": body.length },
    });
    const finish = (): void => {
      clearTimeout(timer);
      resolve({ status, text });
    };
    const isEndless = endless.test(path);
    const timer = setTimeout(
      () => {
        if (isEndless) finish();
        else reject(new Error(`no answer to ${method} ${path} ${body.toString("latin1")}`));
        exchange.destroy();
      },
      callTimeoutMs[isEndless ? "endless" : "others"],
    );
    exchange.on("response", (response) => {
      status = response.statusCode ?? 0;
      response.on("data", (piece: Buffer) => {
        text += piece.toString();
      });
      response.on("end", finish);
      response.on("error", finish);
    });
    exchange.on("error", (error) => {
      clearTimeout(timer);
      if (isEndless) finish();
      else reject(new Error(`${method} ${path} ${body.toString("latin1")}`, { cause: error }));
    });
    exchange.end(body);
  });
}
