// Inspects and steers a schedule or singleton from any process.

import { formatLeaseId } from "../../sdk/for-recipes.ts";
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
import { isUnconfirmed } from "../errors.ts";
import { checkClient } from "../internal/check-client.ts";
import { readFromCluster, retry, retryRead, type WaitDeadline, waitForCluster } from "../internal/waiting.ts";
import { checkedName } from "../ownership/contenders.ts";
import { type JobInfo, type JobInstance, readJob, type StoredJob } from "./job-info.ts";
import { encodeOrder, type JobOrder, jobKeys, pauseKey, processName, requestKey, resumedKey } from "./job-records.ts";
import type { PausePeriod } from "./slot-cursor.ts";

type Write = Txn<readonly Op<unknown>[], readonly Op<unknown>[]>;

const maxTextLength = 200;

/**
 * Inspects and steers a schedule or singleton by its name, from any process. It does not run the job. The job's own
 * permissions suffice.
 *
 * @example
 * const job = new JobHandle(client, "jobs/report");
 * if ((await job.inspect())?.consecutiveFailures) await job.pause({ reason: "it keeps failing" });
 */
export class JobHandle {
  /** The name that was passed to {@link startSchedule} or {@link startSingleton}. */
  readonly name: string;
  readonly #client: Client;

  /** Sends no request. */
  constructor(client: Client, name: string) {
    checkClient(client);
    this.#client = client;
    this.name = checkedName(name);
  }

  /**
   * Returns the state of the job, or `undefined` if there is none of this name.
   *
   * @throws {TimeoutError} `timeout` (default: `"30s"`) elapsed.
   */
  async inspect(options: CallOptions = {}): Promise<JobInfo | undefined> {
    const read = (signal: AbortSignal): Promise<StoredJob | undefined> => readJob(this.#client, this.name, signal);
    return (await readFromCluster(this.#client, `job ${this.name}`, options, read))?.info;
  }

  /**
   * Pauses the job until {@link JobHandle.resume}, also across deploys. A schedule finishes a run in progress, and starts no
   * slot once this resolves. Those slots are skipped, unless it has `missed: "all"`. A singleton's signal aborts.
   *
   * @param options.by Who gives the order, in at most 200 characters. Default: the host name and process ID.
   * @param options.reason Why, in at most 200 characters. Everyone who may read the job's keys sees both texts.
   * @returns `false` if the job was paused already. That pause is kept.
   * @throws {QuorateError} `NOT_FOUND` if there is no such job. `FAILED_PRECONDITION` if an instance has an SDK that would
   *   ignore the order.
   */
  async pause(options: CallOptions & Partial<Omit<JobOrder, "at">> = {}): Promise<boolean> {
    const { order, call } = toOrder(this.#client, options);
    return this.#steer("pause", call, ({ kind }) =>
      putOnce(this.#client, pauseKey(this.name), encodeOrder(order, kind)),
    );
  }

  /**
   * Ends a pause. Unless a schedule has `missed: "all"`, no slot up to now runs, even if no instance was running. "Now" is
   * the earlier of this process's time and that of the leader when it learns of the call.
   *
   * @returns `false` if the job was not paused.
   * @throws Like {@link JobHandle.pause}.
   */
  async resume(options: CallOptions = {}): Promise<boolean> {
    const key = pauseKey(this.name);
    return this.#steer("resume", options, ({ kind, pause }) => {
      const write = this.#client.txn().if(compare(key).exists()).then(op.delete(key));
      if (kind === "singleton") return write;
      const period: PausePeriod = { pausedAt: pause?.at, resumedAt: new Date(this.#client.clock.wallMs()) };
      return write.then(op.put(resumedKey(this.name), JSON.stringify(period)));
    });
  }

  /**
   * Asks the leader of a schedule for one further run, even while it is paused. Resolves once the request is stored;
   * {@link JobHandle.inspect} shows the result. The run starts when no other is in progress, and is never repeated after a
   * crash. The options are those of {@link JobHandle.pause}.
   *
   * @returns `false` if an earlier request has not started yet. Its run then serves both.
   * @throws {QuorateError} Like {@link JobHandle.pause}, and `FAILED_PRECONDITION` for a singleton or if no instance is running.
   * @throws {IndeterminateError} The response was lost. Inspect the job before you ask again.
   */
  async requestRun(options: CallOptions & Partial<Omit<JobOrder, "at">> = {}): Promise<boolean> {
    const { name } = this;
    const { order, call } = toOrder(this.#client, options);
    return this.#steer("run", call, ({ kind, instances }) => {
      if (kind === "singleton") throw refusal("run", name, "it is a singleton, which runs unless it is paused");
      // The request would wait for the next deploy, when nobody expects it.
      if (instances.length === 0) throw refusal("run", name, "no instance is running; start one first");
      return putOnce(this.#client, requestKey(name), encodeOrder(order, kind));
    });
  }

  /**
   * Deletes the records of a job that no instance runs any more: its results, its pause, and a schedule's position. It never
   * deletes the marker of a {@link runOnce}.
   *
   * @throws {QuorateError} `NOT_FOUND` if there is no such job. `FAILED_PRECONDITION` if an instance is running.
   */
  async delete(options: CallOptions = {}): Promise<void> {
    await waitForCluster(this.#client, `job ${this.name}`, options, async (deadline) => {
      for (;;)
        if (await commitOnce(deletionOf(this.#client, await this.#mustRead("delete", deadline)), deadline)) return;
    });
  }

  /** Checks that every instance obeys, and returns whether the condition of the write held. */
  #steer(verb: string, options: CallOptions, toWrite: (job: JobInfo) => Write): Promise<boolean> {
    return waitForCluster(this.#client, `job ${this.name}`, options, async (deadline) => {
      const { info } = await this.#mustRead(verb, deadline);
      const older = info.instances.find(({ isControllable }) => !isControllable);
      if (older !== undefined)
        throw refusal(verb, this.name, `${describe(older)} would ignore it; upgrade its quorate-client`);
      return commitOnce(toWrite(info), deadline);
    });
  }

  async #mustRead(verb: string, deadline: WaitDeadline): Promise<StoredJob> {
    const job = await retryRead(deadline, (signal) => readJob(this.#client, this.name, signal));
    if (job !== undefined) return job;
    const cause = "there is no schedule or singleton of this name; check the name and the namespace";
    throw new QuorateError("NOT_FOUND", `failed to ${verb} job ${this.name}: ${cause}`);
  }
}

/** Returns the write that deletes the job's keys, unless they have changed since they were read. */
function deletionOf(client: Client, { info, revision, recordRevision }: StoredJob): Write {
  const { name, instances } = info;
  const [instance] = instances;
  if (instance !== undefined) throw refusal("delete", name, `${describe(instance)} still runs it; stop that first`);
  // A condition on the candidates' prefix would never hold beside a busy nested name. An instance that has joined since
  // the read, and written nothing, starts as it would after the deletion.
  const conditions = jobKeys(name).map((key) => compare(key).modRevision("<", revision + 1n));
  const deletions = jobKeys(name).map((key) => op.delete(key));
  if (recordRevision !== undefined) {
    conditions.push(compare(name).modRevision("==", recordRevision));
    deletions.push(op.delete(name));
  }
  return client
    .txn()
    .if(...conditions)
    .then(...deletions);
}

/** A write that may have been applied is not repeated, because it could undo what has happened since. */
async function commitOnce(write: Write, deadline: WaitDeadline): Promise<boolean> {
  const onFailure = (error: unknown): void => {
    if (isUnconfirmed(error) && !deadline.isOver) throw error;
  };
  const commit = (signal: AbortSignal) => write.commit({ signal });
  return (await retry(deadline, commit, { onFailure, limit: deadline.signal })).succeeded;
}

const putOnce = (client: Client, key: string, value: string): Write =>
  client.txn().if(compare(key).missing()).then(op.put(key, value));

function toOrder(
  client: Client,
  options: CallOptions & Partial<JobOrder>,
): { readonly order: JobOrder; readonly call: CallOptions } {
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
