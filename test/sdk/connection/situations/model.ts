// A model of a cluster as a client sees it. Unlike the simulator's members, these can be put in any condition at once, and
// respond in the same way whatever else the client does, so that two versions of the client can be compared.

import { onAbort } from "../../../../lib/async/abort.ts";
import { MemberListResponse, RangeResponse, StatusResponse } from "../../../../proto/gen/etcdserverpb/rpc.ts";
import { LineageResponse } from "../../../../proto/gen/quoratepb/lineage.ts";
import type { CallFailure } from "../../../../sdk/connection/grpc-status.ts";
import type { Dial, PendingCall, Transport, UnaryRequest } from "../../../../sdk/internal/transport.ts";
import type { Scheduler } from "../../../robustness/sim/scheduler.ts";
import type { Condition, Situation } from "./situation.ts";

export const proxyUrl = "http://proxy:2379";
export const urlOf = (member: number): string => `http://member-${member}:2379`;

const unavailable = 14;
const slowAcceptMs = 700;
/** The conditions that a member can enter or leave only by a restart. */
const restarts: readonly Condition[] = ["down", "draining", "untrusted", "rejecting", "learner", "foreign"];

export class Model {
  readonly scheduler: Scheduler;
  /** The class of the client under test. */
  readonly Failure: typeof CallFailure;
  readonly members: { readonly roundTripMs: number; condition: Condition }[];
  readonly open = new Set<ModelConnection>();
  proxy: Condition = "healthy";
  electionEndsAtMs = 0;
  dials = 0;
  /** The connection that has answered the latest read. */
  lastRead: ModelConnection | undefined;
  #nextBehindProxy = 0;

  constructor(scheduler: Scheduler, Failure: typeof CallFailure, members: Situation["members"]) {
    this.scheduler = scheduler;
    this.Failure = Failure;
    this.members = members.map((member) => ({ ...member }));
  }

  setCondition(member: number, condition: Condition): void {
    const isRestart = restarts.includes(condition) || restarts.includes(this.members[member]!.condition);
    this.members[member]!.condition = condition;
    if (!isRestart) return;
    for (const connection of this.open) if (connection.member === member) connection.end(condition === "draining");
  }

  setProxy(condition: Condition): void {
    this.proxy = condition;
    if (condition === "down")
      for (const connection of this.open) if (connection.url === proxyUrl) connection.end(false);
  }

  conditionOf(url: string, member: number): Condition {
    return url === proxyUrl && this.proxy !== "healthy" ? this.proxy : this.members[member]!.condition;
  }

  readonly dial: Dial = (url) => (signal, onDisconnect) => {
    this.dials += 1;
    const member = url === proxyUrl ? this.#pickBehindProxy() : this.members.findIndex((_, at) => urlOf(at) === url);
    const { roundTripMs } = this.members[member]!;
    const delayMs = 2 * roundTripMs + (this.conditionOf(url, member) === "slow" ? slowAcceptMs : 0);
    return new Promise((resolve, reject) => {
      onAbort(signal, () => reject(signal.reason));
      this.scheduler.after(delayMs, () => {
        const condition = this.conditionOf(url, member);
        if (signal.aborted || condition === "silent") return;
        if (condition === "down" || condition === "draining") reject(new Error("connection refused"));
        else if (condition === "untrusted") reject(new Error("server certificate is signed by an unknown authority"));
        else resolve(new ModelConnection(this, url, member, onDisconnect));
      });
    });
  };

  /** Round robin, which skips the members that refuse connections. */
  #pickBehindProxy(): number {
    let member = 0;
    for (const _ of this.members) {
      member = this.#nextBehindProxy++ % this.members.length;
      if (!["down", "draining"].includes(this.members[member]!.condition)) break;
    }
    return member;
  }
}

class ModelConnection implements Transport {
  readonly isDirect = true;
  readonly maxStreams = 100;
  readonly url: string;
  readonly member: number;
  bytesRead = 0;
  readonly #model: Model;
  readonly #onDisconnect: (reason: string) => void;
  readonly #calls = new Set<(failure: CallFailure) => void>();

  constructor(model: Model, url: string, member: number, onDisconnect: (reason: string) => void) {
    this.#model = model;
    this.url = url;
    this.member = member;
    this.#onDisconnect = onDisconnect;
    model.open.add(this);
  }

  unary({ path }: UnaryRequest): PendingCall {
    const { scheduler, members, Failure } = this.#model;
    const { promise, resolve, reject } = Promise.withResolvers<Uint8Array>();
    const result = this.#respond(path.slice(path.lastIndexOf(".") + 1));
    this.#calls.add(reject);
    scheduler.after(members[this.member]!.roundTripMs, () => {
      if (result === undefined || !this.#calls.delete(reject)) return;
      this.bytesRead += 1;
      if (typeof result === "string") return reject(new Failure(unavailable, result, "answered"));
      if (path.endsWith("KV/Range")) this.#model.lastRead = this;
      resolve(result);
    });
    const cancel = (): "sent" => {
      this.#calls.delete(reject);
      return "sent";
    };
    return { response: promise, cancel };
  }

  /** Returns a response, the text of an error, or undefined for silence. */
  #respond(method: string): Uint8Array | string | undefined {
    const { scheduler, members, electionEndsAtMs } = this.#model;
    const condition = this.#model.conditionOf(this.url, this.member);
    if (condition === "silent") return undefined;
    if (condition === "rejecting") return "quorate: too many connections";
    const clusterId = condition === "foreign" ? 2n : 1n;
    const header = { clusterId, memberId: BigInt(this.member + 1), revision: 1n, raftTerm: 1n };
    const isLearner = condition === "learner";
    if (method === "Maintenance/Status")
      return StatusResponse.encode(StatusResponse.fromPartial({ header, isLearner })).finish();
    if (method === "Lineage/Get") return LineageResponse.encode({ header, lineageId: Number(clusterId) }).finish();
    if (condition === "leaderless" || scheduler.nowMs < electionEndsAtMs) return "etcdserver: no leader";
    if (method === "Health/Check") return new Uint8Array(0);
    if (isLearner) return "etcdserver: rpc not supported for learner";
    if (condition === "unavailable") return "etcdserver: request timed out";
    if (method === "KV/Range") return RangeResponse.encode(RangeResponse.fromPartial({ header })).finish();
    const list = members.map((_, at) => ({ ID: BigInt(at + 1), clientURLs: [urlOf(at)] }));
    return MemberListResponse.encode(MemberListResponse.fromPartial({ header, members: list })).finish();
  }

  stream(): never {
    throw new Error("unexpected stream");
  }

  /** Ends the connection from the member's side. */
  end(isGraceful: boolean): void {
    this.#model.open.delete(this);
    this.#onDisconnect("closed by the server");
    if (isGraceful) return;
    for (const fail of this.#calls) fail(new this.#model.Failure(unavailable, "connection reset", "sent"));
    this.#calls.clear();
  }

  close(): void {
    this.#model.open.delete(this);
  }

  destroy(onClosed: () => void): void {
    this.#calls.clear();
    this.#model.scheduler.after(0, onClosed);
  }
}
