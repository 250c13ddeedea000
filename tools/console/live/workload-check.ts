// Runs the doctor's checks of queues, jobs, shards and configurations for the overview. They read keys, so they use the
// user's own permissions instead of the shared monitor.

import { waitAtMost } from "../../../lib/time/time-limit.ts";
import { isDenied } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import { checkWorkloads } from "../../diagnostics/doctor/workloads.ts";
import { type Finding, finding } from "../../diagnostics/index.ts";
import type { RequestContext } from "../http/routes.ts";
import { readablePrefixes } from "../rbac/readable-roots.ts";
import { findConfigProblems } from "./config-problems.ts";
import { ThrottledQuery } from "./throttled-query.ts";

/** How long the overview waits for the checks before it shows their previous result. */
const waitMs = 1_000;
const readTimeoutMs = 2_000;
const freshMs = 5_000;

const checks = new WeakMap<Client, { readonly query: ThrottledQuery<readonly Finding[]>; last?: readonly Finding[] }>();

/** Returns `undefined` until the checks have finished for the first time. */
export async function readWorkloadFindings(context: RequestContext): Promise<readonly Finding[] | undefined> {
  const { client, user, clock, signal } = context;
  const check = checks.getOrInsertComputed(client, () => ({
    query: new ThrottledQuery(clock, () => checkWorkloadsAs(client, user), freshMs),
  }));
  const finished = check.query.get().then((findings) => (check.last = findings));
  await waitAtMost(clock, finished, waitMs, signal);
  return check.last;
}

/** Checks what `user` may read, and notes if that is not everything. */
export async function checkWorkloadsAs(
  client: Client,
  user: string | undefined,
  options: { readonly timeoutMs?: number } = {},
): Promise<readonly Finding[]> {
  const signal = AbortSignal.timeout(options.timeoutMs ?? readTimeoutMs);
  try {
    const prefixes = await findLimits(client, user, signal);
    if (prefixes === undefined) return await checkWorkloads(client, options);
    const configs = await findConfigProblems({ client, user }, "", { signal });
    const found = await checkWorkloads(client, { ...options, prefixes });
    const limit = finding("note", "workloads.unread", { reason: "permission denied" });
    return [...configs.findings, ...found, ...(found.some(({ code }) => code === limit.code) ? [] : [limit])];
  } catch (error) {
    return [finding("note", "workloads.unread", { reason: (error as Error).message })];
  }
}

/** Returns the readable prefixes of a user who cannot read all keys. */
async function findLimits(
  client: Client,
  user: string | undefined,
  signal: AbortSignal,
): Promise<readonly string[] | undefined> {
  try {
    await client.kv.keys({ prefix: "" }, { limit: 1, signal });
    return undefined;
  } catch (error) {
    // The checks report any other failure, beside what they can still find.
    if (!isDenied(error) || user === undefined) return undefined;
    return readablePrefixes(client, user, signal);
  }
}
