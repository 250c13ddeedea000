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
import { toOrder } from "../internal/order.ts";
import {
  readFromCluster,
  retry,
  retryRead,
  type WaitDeadline,
  waitForCluster,
  waitForOthers,
} from "../internal/waiting.ts";
import { checkedName } from "../ownership/contenders.ts";
import { type JobInfo, type JobInstance, readJob, type StoredJob, withVerifiedUsers } from "./job-info.ts";
import {
  controlPrefix,
  encodeOrder,
  historyKey,
  type JobOrder,
  type JobResult,
  jobKeys,
  pauseKey,
  resumedKey,
} from "./job-records.ts";
import { encodeSlots, hasSlotsLeft, keyOfRequest, longIdOf, maxRequests } from "./job-requests.ts";
import { pastSlotsOf, type SlotRange, type SlotSelection, toSlotRange } from "./past-slots.ts";
import { type AwaitedRequest, RequestResults } from "./request-results.ts";
import type { PausePeriod } from "./slot-cursor.ts";

type Write = Txn<readonly Op<unknown>[], readonly Op<unknown>[]>;
type Support = "isControllable" | "runsPastSlots";

/** Options of {@link JobHandle.pause} and {@link JobHandle.requestRun}. Everyone who may read the job's keys sees both texts. */
export interface JobOrderOptions extends CallOptions {
  /**
   * A name to record beside the user of the client's credentials, in at most 200 characters. Default: that user, or the
   * host name and process ID if there is none.
   */
  readonly by?: string | undefined;
  /** Why, in at most 200 characters. */
  readonly reason?: string | undefined;
}

const selectionOptions = ["at", "from", "to"];
const requestOptions = ["by", "reason", ...selectionOptions];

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
    return readFromCluster(this.#client, `job ${this.name}`, options, async (signal) => {
      const job = await readJob(this.#client, this.name, signal);
      return job && (await withVerifiedUsers(this.#client, job, signal)).info;
    });
  }

  /**
   * Pauses the job until {@link JobHandle.resume}, also across deploys. A schedule finishes a run in progress, and starts no
   * slot once this resolves. Those slots are skipped, unless it has `missed: "all"`. A singleton's signal aborts.
   * Requests still run; see {@link JobHandle.withdraw}.
   *
   * @returns `false` if the job was paused already. That pause is kept.
   * @throws {QuorateError} `NOT_FOUND` if there is no such job. `FAILED_PRECONDITION` if an instance has an SDK that would
   *   ignore the order.
   */
  async pause(options: JobOrderOptions = {}): Promise<boolean> {
    const call = checkCallOptions(options, ["by", "reason"]);
    const order = await toOrder(this.#client, options);
    return this.#steer("pause", call, ({ info: { kind } }) =>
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
  async resume(
    options: CallOptions & {
      /** Ends only the pause with this {@link JobOrder.at}, and returns `false` if the job has another. Default: any pause. */
      readonly pausedAt?: Date | undefined;
    } = {},
  ): Promise<boolean> {
    const call = checkCallOptions(options, ["pausedAt"]);
    const { pausedAt } = options;
    if (pausedAt !== undefined && !(pausedAt instanceof Date))
      throw new InvalidArgumentError("invalid pausedAt: expected a Date");
    const key = pauseKey(this.name);
    return this.#steer("resume", call, ({ info: { kind, pause }, pauseRevision = 0n }) => {
      const isMeant = pausedAt === undefined || pausedAt.getTime() === pause?.at?.getTime();
      // A write that arrives late must not end a later pause. No key that exists has the revision 0.
      const isSame = compare(key).modRevision("==", isMeant ? pauseRevision : 0n);
      const write = this.#client.txn().if(compare(key).exists(), isSame).then(op.delete(key));
      if (kind === "singleton") return write;
      const period: PausePeriod = { pausedAt: pause?.at, resumedAt: new Date(this.#client.clock.wallMs()) };
      return write.then(op.put(resumedKey(this.name), JSON.stringify(period)));
    });
  }

  /**
   * Asks the leader of a schedule for one further run, or for the past slots that `at`, or `from` and `to`, select. Resolves
   * once the request is stored; {@link JobHandle.inspect} shows the results.
   *
   * Requests run in order, one run at a time, even while the job is paused. A past slot has its own time as `scheduledAt`,
   * and runs whether or not it has run before. A range continues after a failure. No requested run is ever repeated, and
   * the schedule's own position does not move.
   *
   * @returns `false` if an equal request is still waiting. That one then serves both.
   * @throws {QuorateError} Like {@link JobHandle.pause}. Also `FAILED_PRECONDITION` for a singleton, if no instance is
   *   running, if 100 requests are waiting, if the schedule may still run one of the slots by itself, or if a request for
   *   the same range has started or is for an earlier pattern.
   * @throws {InvalidArgumentError} The selection has no slot, more than 1,000, or one in the future.
   * @throws {IndeterminateError} The response was lost. Inspect the job before you ask again.
   */
  async requestRun(options: JobOrderOptions & SlotSelection = {}): Promise<boolean> {
    const call = checkCallOptions(options, requestOptions);
    const range = toSlotRange(options);
    const order = await toOrder(this.#client, options);
    return waitForCluster(this.#client, `job ${this.name}`, call, async (deadline) => {
      const support = range === undefined ? "isControllable" : "runsPastSlots";
      return (await this.#request(order, range, support, deadline)).isNew;
    });
  }

  /**
   * Like {@link JobHandle.requestRun}, but waits for the runs, and returns their results in order. A run that fails does not
   * reject the call. If `timeout` (default: no limit) or `signal` ends the wait, the request stays.
   *
   * @param options.onResult Called as each run ends.
   * @throws {QuorateError} Like {@link JobHandle.requestRun}, and `CONFLICT` if the request is withdrawn.
   */
  async run(
    options: JobOrderOptions & SlotSelection & { readonly onResult?: ((result: JobResult) => void) | undefined } = {},
  ): Promise<readonly JobResult[]> {
    const call = checkCallOptions(options, [...requestOptions, "onResult"]);
    if (options.onResult !== undefined) checkType(options.onResult, "function", "onResult");
    const range = toSlotRange(options);
    const order = await toOrder(this.#client, options);
    return waitForOthers(this.#client, `a run of job ${this.name}`, call, async (deadline) => {
      await using results = new RequestResults(this.#client, this.name);
      await results.untilWatching(deadline);
      const request = await this.#request(order, range, "runsPastSlots", deadline);
      return await results.untilEnded(request, deadline, options.onResult);
    });
  }

  /**
   * Returns the past slots that {@link JobHandle.requestRun} would run for a selection. It writes nothing.
   *
   * @throws Like {@link JobHandle.requestRun}.
   */
  async pastSlots(options: CallOptions & SlotSelection): Promise<readonly Date[]> {
    const call = checkCallOptions(options, selectionOptions);
    const range = toSlotRange(options ?? {});
    if (range === undefined) throw new InvalidArgumentError("invalid selection of slots: expected at, or from and to");
    return waitForCluster(this.#client, `job ${this.name}`, call, async (deadline) =>
      pastSlotsOf(await this.#readRunnable("runsPastSlots", deadline), range, this.#client.clock.wallMs()),
    );
  }

  /**
   * Withdraws the request with this {@link JobRequestRef.id}. None of its runs starts once this resolves, but one in progress
   * continues.
   *
   * @returns `false` if no such request is waiting.
   * @throws {QuorateError} `NOT_FOUND` if there is no such job.
   */
  async withdraw(id: string, options: CallOptions = {}): Promise<boolean> {
    checkType(id, "string", "id");
    return waitForCluster(this.#client, `job ${this.name}`, options, async (deadline) => {
      const { info, storedRequests } = await this.#mustRead("withdraw a request of", deadline);
      const stored = storedRequests.find((each, index) => id === info.requests[index]!.id || id === longIdOf(each));
      if (stored === undefined) return false;
      const { key, createRevision } = stored.kv;
      const write = this.#client.txn().if(compare(key).createRevision("==", createRevision)).then(op.delete(key));
      return (await commitOnce(write, deadline)).succeeded;
    });
  }

  /**
   * Deletes the records of a job that no instance runs any more: its results, its pause, its requests, and a schedule's position. It never
   * deletes the marker of a {@link runOnce}.
   *
   * @throws {QuorateError} `NOT_FOUND` if there is no such job. `FAILED_PRECONDITION` if an instance is running.
   */
  async delete(options: CallOptions = {}): Promise<void> {
    await waitForCluster(this.#client, `job ${this.name}`, options, async (deadline) => {
      for (;;)
        if ((await commitOnce(deletionOf(this.#client, await this.#mustRead("delete", deadline)), deadline)).succeeded)
          return;
    });
  }

  /** Checks that every instance obeys, and returns whether the condition of the write held. */
  #steer(verb: string, options: CallOptions, toWrite: (job: StoredJob) => Write): Promise<boolean> {
    return waitForCluster(this.#client, `job ${this.name}`, options, async (deadline) => {
      const job = await this.#mustRead(verb, deadline);
      checkSupport(verb, job.info, "isControllable");
      return (await commitOnce(toWrite(job), deadline)).succeeded;
    });
  }

  /** Reads a schedule that can take a request. */
  async #readRunnable(support: Support, deadline: WaitDeadline): Promise<StoredJob> {
    const job = await this.#mustRead("run", deadline);
    const { name, kind, instances } = job.info;
    checkSupport("run", job.info, support);
    if (kind === "singleton") throw refusal("run", name, "it is a singleton, which runs unless it is paused");
    // The request would wait for the next deploy, when nobody expects it.
    if (instances.length === 0) throw refusal("run", name, "no instance is running; start one first");
    return job;
  }

  /** Stores a request, or finds an equal one that waits. */
  async #request(
    order: JobOrder,
    range: SlotRange | undefined,
    support: Support,
    deadline: WaitDeadline,
  ): Promise<AwaitedRequest & { readonly isNew: boolean }> {
    const { name } = this;
    for (;;) {
      const job = await this.#readRunnable(support, deadline);
      const slots = range && pastSlotsOf(job, range, this.#client.clock.wallMs());
      const wanted = { from: slots?.[0], to: slots?.at(-1), runs: slots?.length ?? 1 };
      const key = keyOfRequest(name, wanted);
      const other = job.storedRequests.find(({ kv }) => kv.key === key);
      if (other !== undefined) {
        if (slots === undefined || hasSlotsLeft(other, slots)) return { ...other.request, isNew: false };
        const cause = `request ${other.request.id} for this range has started, or is for an earlier pattern`;
        throw refusal("run", name, `${cause}, so it would leave out slots; wait for it, or withdraw it`);
      }
      if (job.info.requests.length >= maxRequests)
        throw refusal("run", name, `${maxRequests} requests are waiting; wait for them, or withdraw some`);
      // The condition fails if another request has been added since the read, which may be equal or the last one allowed.
      const write = this.#client
        .txn()
        .if(compare({ prefix: controlPrefix(name) }).createRevision("<", job.revision + 1n))
        .then(op.put(key, slots ? encodeSlots(order, job.pattern, slots) : encodeOrder(order, "schedule")));
      const { succeeded, revision } = await commitOnce(write, deadline);
      if (succeeded) return { ...wanted, id: String(revision), isNew: true };
    }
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
  const conditions = [historyKey(name), { prefix: controlPrefix(name) }].map((keys) =>
    compare(keys).modRevision("<", revision + 1n),
  );
  const deletions = jobKeys(name).map((key) => op.delete(key));
  for (const request of info.requests)
    if (request.from !== undefined) deletions.push(op.delete(keyOfRequest(name, request)));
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
function commitOnce(write: Write, deadline: WaitDeadline): ReturnType<Write["commit"]> {
  const onFailure = (error: unknown): void => {
    if (isUnconfirmed(error) && !deadline.isOver) throw error;
  };
  const commit = (signal: AbortSignal) => write.commit({ signal });
  return retry(deadline, commit, { onFailure, limit: deadline.signal });
}

const putOnce = (client: Client, key: string, value: string): Write =>
  client.txn().if(compare(key).missing()).then(op.put(key, value));

function checkSupport(verb: string, { name, instances }: JobInfo, support: Support): void {
  const older = instances.find((instance) => !instance[support]);
  if (older !== undefined) throw refusal(verb, name, `${describe(older)} would ignore it; upgrade its quorate-client`);
}

const refusal = (verb: string, name: string, cause: string): QuorateError =>
  new QuorateError("FAILED_PRECONDITION", `failed to ${verb} job ${name}: ${cause}`);

const describe = ({ info, leaseId }: JobInstance): string =>
  info === undefined
    ? `the instance with lease ${formatLeaseId(leaseId)}`
    : `the instance on ${info.host} (pid ${info.pid})`;
