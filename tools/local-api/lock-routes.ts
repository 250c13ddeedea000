// Locks and elections.
import { z } from "zod";
import { acquireWithin, type Contender, Election, Mutex, type Ownership } from "../../recipes/for-tools.ts";
import { QuorateError } from "../../sdk/index.ts";
import { errorBody, errorSchema } from "./errors.ts";
import type { LockResponse } from "./held-locks.ts";
import { jsonLine, type Route, type RouteContext, route, waitSchema } from "./route.ts";

const wait = waitSchema("How long to wait for another holder, after which the status is 409");

const held = z.object({
  id: z.string().describe("For the release request, whose path is also in the header Location"),
  token: z.int().describe("The fencing token, which is also in the header Quorate-Fencing-Token"),
  key: z.string().describe("The key of the holder in the cluster"),
});
const response = z.union([held, errorSchema]);

const lifetime =
  "The response starts with one line of JSON when it is held, and stays open until the release request. After a loss, it ends with a " +
  "line that has the error. If it ends or is closed, the release request must follow at once, or the program is stopped.";

/** The cluster has this long to show that the lock is held, once the wait is over. */
const lastAttemptMs = 5000;

async function hold(
  context: RouteContext<{ readonly wait: number }, unknown>,
  contender: Contender<Ownership>,
): Promise<undefined> {
  const { locks, params, query, signal, outgoing } = context;
  const lock = await acquireWithin(contender, query.wait, { signal, timeout: lastAttemptMs });
  if (lock === undefined)
    throw new QuorateError("CONFLICT", `failed to acquire ${params["name"]}: it is still held after ${query.wait} ms`);
  const lockResponse: LockResponse = {
    closed: signal,
    start(id) {
      const headers = { location: `/v1/held/${id}`, "quorate-fencing-token": `${lock.token}` };
      outgoing.writeHead(200, { "content-type": "application/x-ndjson", ...headers });
      outgoing.write(jsonLine({ id, token: lock.token, key: lock.key }));
    },
    end: (loss) => outgoing.end(loss && jsonLine(errorBody(loss))),
  };
  await locks.hold(lock, lockResponse).catch((error: unknown) => {
    // A loss is reported in the response and to the release request.
    if (!outgoing.headersSent) throw error;
  });
}

export const lockRoutes: readonly Route[] = [
  route({
    id: "lock",
    method: "POST",
    path: "/v1/lock/:name{.+}",
    description: `Takes the lock of a Mutex with this name. ${lifetime}`,
    query: z.strictObject({ wait }),
    response,
    isStream: true,
    handle: (context) => hold(context, new Mutex(context.client, context.params["name"]!)),
  }),
  route({
    id: "lead",
    method: "POST",
    path: "/v1/lead/:name{.+}",
    description: `Takes the leadership of an Election with this name. ${lifetime}`,
    query: z.strictObject({ wait, value: z.string().describe("Tells other processes who leads") }),
    response,
    isStream: true,
    handle: (context) =>
      hold(context, new Election(context.client, context.params["name"]!).contenderOf(context.query.value)),
  }),
  route({
    id: "release",
    method: "DELETE",
    path: "/v1/held/:id",
    description: "Releases a lock or leadership. Only the status 200 confirms that it was held until now.",
    response: z.object({}),
    isUnlimited: true,
    async handle({ locks, params }) {
      await locks.release(params["id"]!);
      return {};
    },
  }),
];
