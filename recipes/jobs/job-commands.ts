// Inspects and steers a schedule or singleton from any process.

import {
  type CallOptions,
  type Client,
  compare,
  InvalidArgumentError,
  type Op,
  op,
  QuorateError,
  type Txn,
} from "../../sdk/index.ts";
import { checkCallOptions, checkType } from "../../sdk/internal/options.ts";
import { formatLeaseId } from "../../sdk/internal.ts";
import { isUnconfirmed } from "../errors.ts";
import { checkClient } from "../internal/check-client.ts";
import { readFromCluster, retry, retryRead, type WaitDeadline, waitForCluster } from "../internal/waiting.ts";
import { checkedName } from "../ownership/contenders.ts";
import { type JobInfo, type JobInstance, readJob, type StoredJob } from "./job-info.ts";
import { encodeOrder, type JobOrder, jobKeys, pauseKey, processName, requestKey } from "./job-records.ts";

/** Options of {@link pauseJob} and {@link runJob}. Everyone who may read the job's keys sees both texts. */
export interface JobOrderOptions extends CallOptions {
  /** Who gives the order, in at most 200 characters. Default: the host name and process ID. */
  readonly by?: string | undefined;
  /** Why, in at most 200 characters. */
  readonly reason?: string | undefined;
}

type Write = Txn<readonly Op<unknown>[], readonly Op<unknown>[]>;

const maxTextLength = 200;

/**
 * Returns the state of a schedule or singleton, or `undefined` if there is none of this name. Requires read permission on
 * `<name>` and `<name>/`.
 *
 * @throws {TimeoutError} `timeout` (default: `"30s"`) elapsed.
 * @example
 * const job = await inspectJob(client, "jobs/report");
 * console.log(job?.nextRunAt, job?.results[0]?.state);
 */
export async function inspectJob(
  client: Client,
  name: string,
  options: CallOptions = {},
): Promise<JobInfo | undefined> {
  checkClient(client);
  checkedName(name);
  return (await readFromCluster(client, `job ${name}`, options, (signal) => readJob(client, name, signal)))?.info;
}

/**
 * Pauses a job until {@link resumeJob}, also across deploys. A schedule finishes a run in progress, and starts no slot
 * once this resolves. Its leader skips those slots, unless it has `missed: "all"`. A singleton's signal aborts.
 *
 * @returns `false` if the job was paused already. That pause is kept.
 * @throws {QuorateError} `NOT_FOUND` if there is no such job. `FAILED_PRECONDITION` if an instance has an SDK that would
 *   ignore the order.
 */
export async function pauseJob(client: Client, name: string, options: JobOrderOptions = {}): Promise<boolean> {
  const { order, call } = toOrder(client, options);
  return steer(client, name, "pause", call, ({ kind }) => putOnce(client, pauseKey(name), encodeOrder(order, kind)));
}

/**
 * Ends a pause. Slots of the pause that no leader has skipped, because there was none or it was busy, count as missed.
 *
 * @returns `false` if the job was not paused.
 * @throws Like {@link pauseJob}.
 */
export async function resumeJob(client: Client, name: string, options: CallOptions = {}): Promise<boolean> {
  return steer(client, name, "resume", options, () => {
    const key = pauseKey(name);
    return client.txn().if(compare(key).exists()).then(op.delete(key));
  });
}

/**
 * Asks the leader of a schedule for one further run, even while it is paused. Resolves once the request is stored;
 * {@link inspectJob} shows the result. The run starts when no other is in progress, and is never repeated after a crash.
 *
 * @returns `false` if an earlier request has not started yet. Its run then serves both.
 * @throws {QuorateError} Like {@link pauseJob}, and `FAILED_PRECONDITION` for a singleton or if no instance is running.
 * @throws {IndeterminateError} The response was lost. Inspect the job before you ask again.
 */
export async function runJob(client: Client, name: string, options: JobOrderOptions = {}): Promise<boolean> {
  const { order, call } = toOrder(client, options);
  return steer(client, name, "run", call, ({ kind, instances }) => {
    if (kind === "singleton") throw refusal("run", name, "it is a singleton, which runs unless it is paused");
    // The request would wait for the next deploy, when nobody expects it.
    if (instances.length === 0) throw refusal("run", name, "no instance is running; start one first");
    return putOnce(client, requestKey(name), encodeOrder(order, kind));
  });
}

/**
 * Deletes the records of a job that no instance runs any more: its results, its pause, and a schedule's position. It never
 * deletes the marker of a {@link runOnce}.
 *
 * @throws {QuorateError} `NOT_FOUND` if there is no such job. `FAILED_PRECONDITION` if an instance is running.
 */
export async function deleteJob(client: Client, name: string, options: CallOptions = {}): Promise<void> {
  checkClient(client);
  checkedName(name);
  await waitForCluster(client, `job ${name}`, options, async (deadline) => {
    for (;;) {
      const { info, revision, recordRevision } = await retryRead(deadline, (signal) =>
        mustRead(client, name, "delete", signal),
      );
      const [instance] = info.instances;
      if (instance !== undefined) throw refusal("delete", name, `${describe(instance)} still runs it; stop that first`);
      // A condition on the candidates' prefix would never hold beside a busy nested name. An instance that has joined since
      // the read, and written nothing, starts as it would after the deletion.
      const conditions = jobKeys(name).map((key) => compare(key).modRevision("<", revision + 1n));
      const deletions = jobKeys(name).map((key) => op.delete(key));
      if (recordRevision !== undefined) {
        conditions.push(compare(name).modRevision("==", recordRevision));
        deletions.push(op.delete(name));
      }
      const txn = client
        .txn()
        .if(...conditions)
        .then(...deletions);
      if (await commitOnce(txn, deadline)) return;
    }
  });
}

/** Checks that every instance obeys, and returns whether the condition of the write held. */
function steer(
  client: Client,
  name: string,
  verb: string,
  options: CallOptions,
  toWrite: (job: JobInfo) => Write,
): Promise<boolean> {
  checkClient(client);
  checkedName(name);
  return waitForCluster(client, `job ${name}`, options, async (deadline) => {
    const job = await retryRead(deadline, (signal) => mustRead(client, name, verb, signal));
    const older = job.info.instances.find(({ isControllable }) => !isControllable);
    if (older !== undefined)
      throw refusal(verb, name, `${describe(older)} would ignore it; upgrade its quorate-client`);
    return commitOnce(toWrite(job.info), deadline);
  });
}

/** A write that may have been applied is not repeated, because it could undo what has happened since. */
async function commitOnce(write: Write, deadline: WaitDeadline): Promise<boolean> {
  const onFailure = (error: unknown): void => {
    if (isUnconfirmed(error) && !deadline.isOver) throw error;
  };
  const commit = (signal: AbortSignal) => write.commit({ signal });
  return (await retry(deadline, commit, { onFailure, limit: deadline.signal })).succeeded;
}

async function mustRead(client: Client, name: string, verb: string, signal: AbortSignal): Promise<StoredJob> {
  const job = await readJob(client, name, signal);
  if (job !== undefined) return job;
  const cause = "there is no schedule or singleton of this name; check the name and the namespace";
  throw new QuorateError("NOT_FOUND", `failed to ${verb} job ${name}: ${cause}`);
}

const putOnce = (client: Client, key: string, value: string): Write =>
  client.txn().if(compare(key).missing()).then(op.put(key, value));

function toOrder(client: Client, options: JobOrderOptions): { readonly order: JobOrder; readonly call: CallOptions } {
  checkClient(client);
  const call = checkCallOptions(options, ["by", "reason"]);
  const { by = processName(), reason } = options;
  for (const [option, text] of Object.entries({ by, reason: reason ?? "" })) {
    checkType(text, "string", option);
    if (text.length > maxTextLength)
      throw new InvalidArgumentError(
        `invalid ${option}: expected at most ${maxTextLength} characters, got ${text.length}`,
      );
  }
  return { order: { by, at: new Date(client.clock.wallMs()), reason }, call };
}

const refusal = (verb: string, name: string, cause: string): QuorateError =>
  new QuorateError("FAILED_PRECONDITION", `failed to ${verb} job ${name}: ${cause}`);

const describe = ({ info, leaseId }: JobInstance): string =>
  info === undefined
    ? `the instance with lease ${formatLeaseId(leaseId)}`
    : `the instance on ${info.host} (pid ${info.pid})`;
