// Injects the faults of one case into the requests of a client, and lists the choices that could extend that case.
//
// A case is a list of choices in the order in which they take effect. `3:lost` is a fault of the third request. `3@7`
// makes that request arrive after all, at the seventh step. Runs are deterministic, so a run with one more choice is the
// same up to that choice.

import { createDeferred } from "../../../../lib/async/abort.ts";
import { LeaseKeepAliveRequest, WatchRequest, WatchResponse } from "../../../../proto/gen/etcdserverpb/rpc.ts";
import { CallFailure, grpcStatus } from "../../../../sdk/connection/grpc-status.ts";
import type { Dial, PendingCall, UnaryRequest } from "../../../../sdk/internal/transport.ts";
import type { Actor } from "./actor.ts";
import { canWrite, describeRequest, wouldWrite } from "./requests.ts";
import { type Stage, ttlMs } from "./stage.ts";

export const faultKinds = {
  lost: "the request does not arrive, or arrives late",
  unanswered: "the response is lost",
  reset: "the connection resets, and the request does not arrive, or arrives late",
  cut: "the connection resets before the response arrives",
  slow: "the response arrives after the caller's timeout",
  abort: "the oldest waiting caller aborts",
  denied: "the request is denied",
  outage: "the cluster is unreachable for 4.5 s",
  deadline: "the cluster is unreachable until just after the session's deadline",
  late: "the watch is created 600 ms later",
  lag: "the member of the watch lags, so its current revision is the first",
};
export type FaultKind = keyof typeof faultKinds;

export const allFaults = Object.keys(faultKinds) as FaultKind[];
/** These only delay a watch. */
export const watchDelays: readonly FaultKind[] = ["late", "lag"];
const writeFaults = allFaults.filter((kind) => !watchDelays.includes(kind));
/** Nobody can tell whether a read without a response has arrived. */
const readFaults = writeFaults.filter((kind) => kind !== "unanswered" && kind !== "cut");
/** A stream cannot lose a single message. */
const watchFaults: readonly FaultKind[] = ["reset", "abort", "outage", "deadline"];

export const faultsOf = (choices: readonly string[]) =>
  choices.flatMap((choice) => choice.split(":").slice(1) as FaultKind[]);

const firstRevision = 1n;

/** A lagging member confirms a watch at an old revision, and then reports the changes that it catches up with. */
function withLag(responses: AsyncIterator<Uint8Array>, laggingIds: ReadonlySet<bigint>): AsyncIterator<Uint8Array> {
  return {
    async next() {
      const result = await responses.next();
      const response = result.done ? undefined : WatchResponse.decode(result.value);
      if (!response?.created || !laggingIds.has(response.watchId)) return result;
      response.header!.revision = firstRevision;
      return { value: WatchResponse.encode(response).finish() };
    },
  };
}

interface Withheld {
  readonly request: UnaryRequest;
  readonly answer: (response: Promise<Uint8Array>) => void;
  readonly isAwaited: () => boolean;
}

export class Injector {
  /** The choices that have not taken effect yet. */
  readonly remaining: string[];
  /** The choices that were open after the last one of the case. */
  readonly extensions: string[] = [];
  readonly injected: FaultKind[] = [];
  /** The current outages. */
  readonly outages: FaultKind[] = [];
  /** The requests that the client is waiting for. */
  readonly awaited = new Set<object>();
  isEnabled = false;
  /** Selects requests that are lost in addition to the faults of the case. */
  shouldLose: ((request: UnaryRequest) => boolean) | undefined;
  arrivals = 0;
  readonly #stage: Stage;
  readonly #withheld = new Map<number, Withheld>();
  #requests = 0;
  #steps = 0;

  constructor(stage: Stage, choices: readonly string[]) {
    this.#stage = stage;
    this.remaining = [...choices];
  }

  #choose(choice: string): boolean {
    if (this.remaining.length === 0) this.extensions.push(choice);
    if (this.remaining[0] !== choice) return false;
    this.remaining.shift();
    return true;
  }

  /** Marks a moment at which withheld requests can arrive. Resolves when those that do have been applied. */
  async step(delayMs = 0): Promise<void> {
    if (!this.isEnabled) return;
    const step = ++this.#steps;
    // A request that changes nothing, and whose response nobody reads, is the same as one that never arrives.
    const arrives = ([number, { request, isAwaited }]: [number, Withheld]): boolean =>
      (isAwaited() || wouldWrite(request, this.#stage.truth)) && this.#choose(`${number}@${step}`);
    for (let next = [...this.#withheld].find(arrives); next !== undefined; next = [...this.#withheld].find(arrives))
      await this.#deliver(...next, delayMs);
  }

  async deliverAll(): Promise<void> {
    for (const entry of this.#withheld) await this.#deliver(...entry, 0);
  }

  async #deliver(number: number, { request, answer }: Withheld, delayMs: number): Promise<void> {
    this.#withheld.delete(number);
    if (delayMs > 0) await this.#stage.sleep(delayMs);
    this.#stage.log?.(`request ${number} ARRIVES`);
    this.arrivals++;
    const response = this.#stage.sendDirectly(request);
    // A read can wait in the member for a later step.
    if (canWrite(request)) await Promise.allSettled([response]);
    answer(response);
  }

  /** Wraps the `dial` option of the client that suffers the faults. */
  wrap(actor: Actor, dial: Dial): Dial {
    return (url, grpc) => async (signal, onDisconnect) => {
      const failures = new Set<(failure: CallFailure) => void>();
      const transport = await dial(url, grpc)(signal, (reason) => {
        onDisconnect(reason);
        for (const fail of failures) fail(new CallFailure(grpcStatus.unavailable, reason, "sent"));
      });
      const send = transport.unary.bind(transport);
      const open = transport.stream.bind(transport);
      transport.unary = (request) =>
        this.isEnabled && /\.(KV|Wait|Lease)\//.test(request.path)
          ? this.#call(actor, request, send, failures)
          : send(request);
      transport.stream = (path, messages, ...rest) => {
        const laggingIds = new Set<bigint>();
        const responses = open(path, this.#observe(actor, path, messages, laggingIds), ...rest);
        return path.endsWith("/Watch") ? withLag(responses, laggingIds) : responses;
      };
      return transport;
    };
  }

  async *#observe(actor: Actor, path: string, messages: AsyncIterable<Uint8Array>, laggingIds: Set<bigint>) {
    for await (const message of messages) {
      if (path.endsWith("/LeaseKeepAlive")) actor.onRenewal(LeaseKeepAliveRequest.decode(message).ID);
      const request = path.endsWith("/Watch") ? WatchRequest.decode(message).requestUnion : undefined;
      if (request?.$case !== "createRequest" || !this.isEnabled) {
        yield message;
        continue;
      }
      const { startRevision, watchId } = request.value;
      // The member does not choose the start of a watch that names one.
      const kinds = startRevision === 0n ? [...watchFaults, ...watchDelays] : watchFaults;
      const fault = this.#nextFault(actor, kinds, () => `Watch from ${startRevision}`);
      if (fault === "late") await this.#stage.sleep(600);
      if (fault === "lag") {
        laggingIds.add(watchId);
        request.value.startRevision = firstRevision + 1n;
      }
      yield WatchRequest.encode({ requestUnion: request }).finish();
    }
  }

  /** Numbers a request, and starts its fault as far as that concerns more than this request. */
  #nextFault(actor: Actor, kinds: readonly FaultKind[], describe: () => string): FaultKind | undefined {
    const number = ++this.#requests;
    const session = actor.currentSession();
    const waiter = actor.oldestWaiter();
    const isPossible = (kind: FaultKind): boolean => (kind !== "abort" && kind !== "slow") || waiter !== undefined;
    const fault = kinds.filter(isPossible).find((kind) => this.#choose(`${number}:${kind}`));
    this.#stage.log?.(`request ${number}: ${describe()}${fault === undefined ? "" : ` FAULT: ${faultKinds[fault]}`}`);
    if (fault !== undefined) this.injected.push(fault);
    if (fault === "reset") actor.route.cut();
    if (fault === "abort") actor.process.input(0, () => waiter?.abort());
    if (fault === "outage") void this.#outage(actor, fault, 4500);
    if (fault === "deadline") void this.#outage(actor, fault, (session?.remainingMs() ?? ttlMs) + 10);
    return fault;
  }

  async #outage({ route }: Actor, kind: FaultKind, durationMs: number): Promise<void> {
    this.outages.push(kind);
    route.blackhole();
    await this.#stage.sleep(durationMs);
    this.outages.splice(this.outages.indexOf(kind), 1);
    if (this.outages.length > 0) return;
    this.#stage.log?.("the outage ends");
    route.heal();
  }

  #call(
    actor: Actor,
    request: UnaryRequest,
    send: (request: UnaryRequest) => PendingCall,
    failures: Set<(failure: CallFailure) => void>,
  ): PendingCall {
    const chosen = this.#nextFault(actor, canWrite(request) ? writeFaults : readFaults, () => describeRequest(request));
    const fault = this.shouldLose?.(request) ? "lost" : chosen;
    const number = this.#requests;
    const { promise: response, resolve, reject } = createDeferred<Uint8Array>();
    const answer = (result: Promise<Uint8Array>): void => void result.then(resolve, reject);
    const end = (result: string): void => {
      this.#stage.log?.(`request ${number} ${result}`);
      this.awaited.delete(response);
      failures.delete(reject);
    };
    this.awaited.add(response);
    failures.add(reject);
    response.then(
      () => end("is answered"),
      (error: Error) => end(`fails: ${error.message}`),
    );
    let sent: PendingCall | undefined;
    if (fault === "lost" || fault === "reset") {
      const isAwaited = (): boolean => fault === "lost" && this.awaited.has(response);
      this.#withheld.set(number, { request, answer, isAwaited });
    } else if (fault === "denied") {
      const denial = new CallFailure(grpcStatus.permissionDenied, "etcdserver: permission denied", "answered");
      actor.process.input(1, () => reject(denial));
    } else {
      sent = send(request);
      void this.#respond(actor, fault, sent.response, answer);
    }
    const cancel: PendingCall["cancel"] = () => {
      const state = sent?.cancel() ?? "sent";
      reject(new CallFailure(grpcStatus.canceled, "call canceled", state));
      return state;
    };
    return { response, cancel };
  }

  async #respond(
    actor: Actor,
    fault: FaultKind | undefined,
    response: Promise<Uint8Array>,
    answer: Withheld["answer"],
  ) {
    const [{ status }] = await Promise.allSettled([response]);
    // What arrives here makes the response stale before the client reads it.
    if (status === "fulfilled") await this.step();
    if (fault === "slow") await this.#stage.sleep(actor.msUntilTimeout() + 10);
    if (fault === "cut") actor.route.cut();
    else if (fault !== "unanswered") answer(response);
  }
}
