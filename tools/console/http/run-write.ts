// Runs every write route, so that a failure is reported only if it is certain.
//
// A read cannot prove that a lost write was not applied: a paused member proposes it when it continues. The write is
// therefore settled by repeating it. Both attempts have the same condition, so at most one takes effect.

import { QuorateError } from "../../../sdk/index.ts";
import { hasCode } from "../../diagnostics/client-errors.ts";
import type { Attempt } from "../shared/session.ts";
import { ApiError, toApiError } from "./api-error.ts";
import type { RequestContext, WriteRoute } from "./routes.ts";
import { storeIdOf } from "./store-id.ts";

export interface WriteRequest {
  readonly attempt: Attempt;
  /** The store whose data the page shows, if it names one. */
  readonly storeId: string | undefined;
}

/** The `findOutcome` of a write that only has to be repeated, because it succeeds if its effect is already there. */
export const repeatWrite = async (): Promise<undefined> => undefined;

/**
 * @throws {ApiError} `OUTCOME_PENDING` if another attempt may find the outcome, and `OUTCOME_UNKNOWN` if none will.
 */
export async function runWrite(route: WriteRoute, context: RequestContext, request: WriteRequest): Promise<unknown> {
  const { attempt, storeId } = request;
  if (attempt === "first") {
    await checkCluster(context, storeId);
    return write(route, context);
  }
  const findOutcome = async () => (route.findOutcome === undefined ? "unknown" : route.findOutcome(context));
  const found = await whileUnknown(() => checkCluster(context, storeId).then(findOutcome));
  if (found === "unknown") {
    if (attempt === "again") return write(route, context);
    throw new ApiError("OUTCOME_UNKNOWN", "its response was lost, and it is not safe to repeat");
  }
  if (found !== undefined) return found;
  try {
    return await write(route, context);
  } catch (error) {
    if (error instanceof ApiError && error.code === "OUTCOME_PENDING") throw error;
    // The first attempt may have arrived in between, and made this one fail.
    const late = await whileUnknown(findOutcome);
    if (typeof late !== "object") throw error;
    return late;
  }
}

/** Needs a quorum and no permission. If it fails, the route has not started. */
async function checkCluster({ client, signal }: RequestContext, storeId: string | undefined): Promise<void> {
  await client.cluster.list({ signal });
  if (storeId === undefined || storeId === storeIdOf(client)) return;
  throw new ApiError("STORE_CHANGED", "request rejected: the store was restored or replaced; review the page again");
}

const isOutage = (error: unknown): boolean => hasCode(error, "UNAVAILABLE", "TIMEOUT", "ABORTED", "INDETERMINATE");

async function write(route: WriteRoute, context: RequestContext): Promise<unknown> {
  try {
    return await route.write(context);
  } catch (error) {
    if (!(error instanceof QuorateError)) throw error;
    if (error.outcome === "applied") throw new ApiError("UNFINISHED", `the change was stored, but: ${error.message}`);
    // A route may have several steps, so an outage leaves the outcome open even if the last one was not applied.
    if (isOutage(error)) throw new ApiError("OUTCOME_PENDING", error.message);
    throw error.outcome === "unknown" ? new ApiError("OUTCOME_UNKNOWN", error.message) : error;
  }
}

/** A read that fails says nothing about the write. Only the route's own verdict, a conflict, is passed on. */
async function whileUnknown<T>(read: () => Promise<T>): Promise<T> {
  try {
    return await read();
  } catch (error) {
    const known = toApiError(error);
    if (known === undefined || known.code === "CONFLICT" || known.code === "LOGIN_REQUIRED") throw error;
    throw new ApiError(isOutage(error) ? "OUTCOME_PENDING" : "OUTCOME_UNKNOWN", known.message);
  }
}
