// The simulated connection from clients to a member. Requests are delayed and may be dropped, as may responses. On the
// member, it stands in for the gRPC services and calls the replica.

import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import { ReplicaError, type ReplicaErrorCode } from "../../../server/core/replica/errors.ts";
import { rootName } from "../../../server/core/state/auth/auth-store.ts";
import { authorize } from "../../../server/core/state/auth/authorize.ts";
import type { RangeOperation } from "../../../server/core/state/command.ts";
import { StateError } from "../../../server/core/state/errors.ts";
import type { RangeResult } from "../../../server/core/state/range-read.ts";
import type { MemberCore } from "../../../server/member/core.ts";
import type { Operation, Outcome, Request, Result } from "../linearizability/operation.ts";
import type { SerializableRead } from "../linearizability/serializable-check.ts";
import type { Probe } from "./probes.ts";
import { fromRange, fromRefusal, fromResult, toCommand, toRange } from "./requests.ts";
import type { Scheduler } from "./scheduler.ts";
import type { Life, SimMember } from "./sim-member.ts";

/**
 * - `unreached`: the member never received the request.
 * - `lost`: there was no response, so the outcome is unknown.
 */
export type Answer<T> =
  | { readonly kind: "value"; readonly value: T }
  | { readonly kind: "error"; readonly error: unknown }
  | { readonly kind: "unreached" }
  | { readonly kind: "lost" };

export interface ClientConnectionOptions {
  readonly scheduler: Scheduler;
  readonly random: SeededRandom;
  readonly onOperation: (operation: Operation) => void;
  /** Called when a serializable read returns. */
  readonly onSerializableRead: (operation: Operation) => void;
  readonly note: (probe: Probe) => void;
  readonly onViolation: (what: string, cause: unknown) => void;
}

/** Errors after which the outcome is unknown; see replica/errors.ts. */
const openErrors: ReadonlySet<ReplicaErrorCode> = new Set([
  "timed-out",
  "transfer-timed-out",
  "leader-changed",
  "stopped-waiting",
]);
/** Rows that a range reads before it yields. Kept small to maximize interleaving. */
const stepRows = 2;

export class ClientConnection {
  readonly #options: ClientConnectionOptions;
  #lastId = 0;
  /** Recorded for the serializability check. */
  readonly serializableReads: SerializableRead[] = [];
  /** Counts of requests sent and writes acknowledged. */
  asked = 0;
  acknowledgedWrites = 0;
  /** The number of transactions in flight. */
  txnsInFlight = 0;

  constructor(options: ClientConnectionOptions) {
    this.#options = options;
  }

  #delayMs(): number {
    return 0.1 + this.#options.random.next() * 2;
  }

  /** Runs `work` on a member and returns the outcome that the client observes. */
  ask<T>(member: SimMember, timeoutMs: number, work: (core: MemberCore, life: Life) => Promise<T>): Promise<Answer<T>> {
    const { scheduler } = this.#options;
    const { life } = member;
    return new Promise((resolve) => {
      const timer = scheduler.after(timeoutMs, () => resolve({ kind: "lost" }));
      const settle = (answer: Answer<T>): void => {
        scheduler.after(this.#delayMs(), () => {
          timer.cancel();
          resolve(answer);
        });
      };
      if (life?.isServing !== true) {
        settle({ kind: "unreached" });
        return;
      }
      void life.ended.then(() => settle({ kind: "lost" }));
      life.process.input(this.#delayMs(), () => {
        if (!life.isServing) {
          settle({ kind: "unreached" });
          return;
        }
        life.underWay++;
        work(life.core as MemberCore, life)
          .finally(() => life.underWay--)
          .then(
            (value) => settle({ kind: "value", value }),
            (error: unknown) => settle({ kind: "error", error }),
          );
      });
    });
  }

  /**
   * Sends a request and records it in the history.
   * @param user The principal, if auth is enabled.
   */
  async execute(
    client: string,
    member: SimMember,
    request: Request,
    timeoutMs: number,
    user: ByteString = rootName,
  ): Promise<Result | undefined> {
    const { scheduler, onOperation } = this.#options;
    const id = ++this.#lastId;
    const invokedAt = scheduler.nowMs;
    const life = member.name;
    const applied = member.core?.replica.machine.mvcc.currentRevision;
    this.asked++;
    const isTxn = request.kind === "txn";
    if (isTxn) this.txnsInFlight++;
    const answer = await this.ask(member, timeoutMs, (core, { process }) =>
      run(core, request, user, () => new Promise((resolve) => process.clock.nextTurn(resolve))),
    );
    if (isTxn) this.txnsInFlight--;
    const outcome = this.#outcomeOf(answer, isWrite(request));
    const operation: Operation = { id, client: `${client}@${life}`, request, invokedAt, outcome };
    if (request.kind === "range" && request.isSerializable === true) {
      this.serializableReads.push({ operation, life, appliedRevision: applied });
      this.#options.onSerializableRead(operation);
    } else onOperation(operation);
    if (outcome.kind !== "returned") return undefined;
    if (isWrite(request) && outcome.result.kind !== "refused") this.acknowledgedWrites++;
    return outcome.result;
  }

  #outcomeOf(answer: Answer<Result | undefined>, mayChange: boolean): Outcome {
    switch (answer.kind) {
      case "value":
        // The request was rejected without effect, for example because of an alarm.
        if (answer.value === undefined) return { kind: "failed" };
        return { kind: "returned", time: this.#options.scheduler.nowMs, result: answer.value };
      case "unreached":
        return { kind: "failed" };
      case "lost":
        return { kind: mayChange ? "unknown" : "failed" };
      case "error":
        return this.#outcomeOfError(answer.error, mayChange);
    }
  }

  #outcomeOfError(error: unknown, mayChange: boolean): Outcome {
    if (error instanceof StateError) {
      const result = fromRefusal(error);
      if (result !== undefined) return { kind: "returned", time: this.#options.scheduler.nowMs, result };
      return { kind: "failed" };
    }
    if (!(error instanceof ReplicaError)) {
      this.#options.onViolation("a request failed with an unexpected error", error);
      return { kind: "unknown" };
    }
    if (error.code === "timed-out") this.#options.note("request timed out");
    return { kind: mayChange && openErrors.has(error.code) ? "unknown" : "failed" };
  }
}

export function isWrite({ kind }: Request): boolean {
  return kind !== "range";
}

async function run(
  core: MemberCore,
  request: Request,
  user: ByteString,
  turn: () => Promise<void>,
): Promise<Result | undefined> {
  const { replica } = core;
  switch (request.kind) {
    case "range":
      return fromRange(await readRange(core, toRange(request), user, turn));
    case "lease-grant": {
      const { id, ttlSeconds } = request;
      return fromResult((await replica.proposeInternal({ kind: "lease-grant", id, ttlSeconds }, user)).result);
    }
    case "lease-revoke": {
      const { id } = request;
      return fromResult((await replica.proposeInternal({ kind: "lease-revoke", id, expiry: undefined }, user)).result);
    }
    case "lease-expiry":
      throw new Error("a lease expiry has no request");
    default: {
      const { command, bytes } = toCommand(request);
      replica.checkQuota(command);
      return fromResult((await replica.propose(command, bytes, user)).result);
    }
  }
}

async function readRange(
  { replica }: MemberCore,
  operation: RangeOperation,
  user: ByteString,
  turn: () => Promise<void>,
): Promise<RangeResult> {
  if (replica.isLearner && !operation.isSerializable) throw new ReplicaError("not-for-learners");
  const barrier = operation.isSerializable ? replica.localBarrier() : replica.readBarrier();
  if (barrier !== undefined) await barrier;
  if (replica.machine.auth.isEnabled) authorize(replica.machine, user, operation);
  const read = replica.machine.readRange(operation);
  for (;;) {
    const result = read.step(stepRows);
    if (result !== undefined) return result;
    await turn();
  }
}
