// The network between SDK clients and simulated members. It replaces sockets, HTTP/2 and grpc-js: the SDK dials through
// it, and the members answer with their production services.

import { ServerError } from "nice-grpc-common";
import { onAbort } from "../../../../lib/async/abort.ts";
import { silentLogger as logger } from "../../../../lib/log/logger.ts";
import { noMetrics as metrics } from "../../../../lib/metrics.ts";
import type { SeededRandom } from "../../../../lib/seeded-random.ts";
import { TxnResponse } from "../../../../proto/gen/etcdserverpb/rpc.ts";
import { turnMethod, waitMethod } from "../../../../sdk/call/methods.ts";
import { CallFailure, grpcStatus } from "../../../../sdk/connection/grpc-status.ts";
import { Pipeline, pipelinePath } from "../../../../sdk/connection/pipeline.ts";
import type {
  Connect,
  Dial,
  Headers,
  PendingCall,
  Transport,
  UnaryRequest,
} from "../../../../sdk/internal/transport.ts";
import { Snapshots } from "../../../../server/backup/snapshots.ts";
import { beginHistory } from "../../../../server/lifecycle/bootstrap/publish.ts";
import { createAuthComponents } from "../../../../server/services/auth/auth-components.ts";
import { Passwords } from "../../../../server/services/auth/passwords.ts";
import { WaiterCleanup, WaitingCalls } from "../../../../server/services/concurrency/waiting-calls.ts";
import { ServingState } from "../../../../server/services/grpc/health-service.ts";
import { createServices, pipelinedPaths } from "../../../../server/services/grpc/register.ts";
import { LocalCalls } from "../../../../server/services/local-calls.ts";
import { QuotaMonitor } from "../../../../server/services/quota/quota-monitor.ts";
import { memberConfigOf } from "../../../../server/testing/member-config.ts";
import { CallTimers } from "../../../../server/transport/grpc/call-timers.ts";
import { type GrpcMethod, methodsOf } from "../../../../server/transport/grpc/grpc-method.ts";
import { abortKindOf, CallAborted, statusOfError } from "../../../../server/transport/grpc/grpc-status.ts";
import { Pipeline as MemberPipeline } from "../../../../server/transport/grpc/pipeline.ts";
import { completeLimits } from "../../../../server/transport/limits.ts";
import { createPools } from "../../../../server/transport/pools.ts";
import { SendQuota } from "../../../../server/transport/send-quota.ts";
import type { Direction, Directions } from "../../../support/tcp-proxy.ts";
import type { SimCluster } from "../sim-cluster.ts";
import type { Extension, Life, SimMember } from "../sim-member.ts";
import type { SimProcess } from "../sim-process.ts";

interface MemberServices {
  readonly calls: LocalCalls;
  readonly pipelined: readonly GrpcMethod[];
}

/** Stores passwords unhashed, because virtual time does not wait for bcrypt's thread. */
class PlainPasswords extends Passwords {
  override async hash(_user: string, password: string): Promise<string> {
    return password;
  }

  override async verify(_user: string, password: string, stored: string | undefined): Promise<boolean> {
    return password === stored;
  }
}

export class ClientNetwork {
  readonly cluster: SimCluster;
  readonly random: SeededRandom;
  /** The services of each member process that has started to serve. */
  readonly services = new WeakMap<SimProcess, MemberServices>();
  calls = 0;
  readonly #listeners = new Map<string, (process: SimProcess) => Connect>();

  constructor(cluster: SimCluster, random: SeededRandom) {
    this.cluster = cluster;
    this.random = random;
  }

  /** Gives a member its gRPC services, as server.ts does. */
  readonly serve: Extension = ({ core: { replica, hub, backend }, process }) => {
    const { clock } = process;
    const { electionTimeoutMs } = this.cluster.world.profile;
    const quotaMonitor = new QuotaMonitor({ replica, clock, logger, metrics });
    const start = async (): Promise<void> => {
      await beginHistory(replica, 0, { randomId: () => BigInt(this.random.below(2 ** 32)) + 1n, clock, logger });
      const auth = { replica, clock, electionTimeoutMs, authToken: { kind: "simple" }, bcryptCost: 4 } as const;
      const passwords = new PlainPasswords({ clock, cost: 4, timeoutMs: 0 });
      const services = createServices({
        ...{ replica, hub, clock, logger, metrics, quotaMonitor, clusterId: 1n },
        config: { ...memberConfigOf("", {}), electionTimeoutMs, quotaBytes: 0 },
        random: this.random,
        authComponents: { ...(await createAuthComponents(auth)), passwords },
        snapshots: new Snapshots({
          openDump: () => Promise.reject(new Error("not simulated")),
          dir: "",
          clock,
          logger,
        }),
        serving: new ServingState(),
        waitingCalls: new WaitingCalls(new WaiterCleanup({ replica, clock, logger }), 1 << 20),
        storeSizeBytes: () => backend.sizeBytes(),
        hasDivergedPeer: () => false,
      });
      const methods = services.flatMap(({ definition, implementation }) => methodsOf(definition, implementation));
      const pipelined = methods.filter(({ path }) => pipelinedPaths.includes(path));
      this.services.set(process, { calls: new LocalCalls(services, { clock }), pipelined });
    };
    return { start, close: async () => quotaMonitor.close() };
  };

  /** Returns a new endpoint for a member, with faults of its own. */
  route(member: SimMember, endpoint = `http://127.0.0.${member.id}:${this.#listeners.size + 1}`): Route {
    const route = new Route(endpoint, member);
    this.listen(
      endpoint,
      (process) => (signal, onDisconnect) => new SimConnection(this, route, process, onDisconnect).open(signal),
    );
    return route;
  }

  /** Whether the member of a route accepts connections. One that hangs does, because its kernel answers. */
  accepts({ member: { life }, isRefusing }: Route): boolean {
    return life?.isServing === true && this.services.has(life.process) && !isRefusing;
  }

  /** Sets how a process connects to an endpoint. */
  listen(endpoint: string, connectFrom: (process: SimProcess) => Connect): void {
    this.#listeners.set(endpoint, connectFrom);
  }

  /** Returns the `dial` option for the clients in a process. */
  dialFrom(process: SimProcess): Dial {
    return (url) => (signal, onDisconnect) => this.#listeners.get(url)!(process)(signal, onDisconnect);
  }
}

export interface ScriptedStream {
  send(message: Uint8Array): void;
  end(status: number, details: string): void;
}

/** The path from clients to one member. Its faults are those of `TcpProxy`. */
export class Route {
  readonly endpoint: string;
  readonly member: SimMember;
  readonly open = new Set<SimConnection>();
  readonly delayMs = { toServer: 0, toClient: 0 };
  /** For a blackholed direction: the deliveries that wait for `heal`. */
  held: { [D in Direction]?: (() => void)[] } = {};
  isRefusing = false;
  /** By path, handlers that answer the messages of a streaming method in place of the member. */
  readonly scripts = new Map<string, (call: ScriptedStream, message: Uint8Array) => void>();

  constructor(endpoint: string, member: SimMember) {
    this.endpoint = endpoint;
    this.member = member;
  }

  delay(delayMs: number, directions: Directions = "both"): void {
    if (directions !== "toClient") this.delayMs.toServer = delayMs;
    if (directions !== "toServer") this.delayMs.toClient = delayMs;
  }

  blackhole(directions: Directions = "both"): void {
    if (directions !== "toClient") this.held.toServer ??= [];
    if (directions !== "toServer") this.held.toClient ??= [];
  }

  cut(): void {
    for (const connection of this.open) connection.reset();
  }

  refuse(): void {
    this.isRefusing = true;
    this.cut();
  }

  accept(): void {
    this.isRefusing = false;
  }

  /** Ends all faults, and delivers what was held. */
  heal(): void {
    const { toServer = [], toClient = [] } = this.held;
    this.held = {};
    this.isRefusing = false;
    this.delay(0);
    for (const send of [...toServer, ...toClient]) send();
  }
}

/** An async iterable that is fed by callbacks. */
class Inbox {
  readonly #items: (Uint8Array | Error | undefined)[] = [];
  #changed = Promise.withResolvers<void>();

  /** Adds a message, or ends the iteration: with an error, or normally with undefined. */
  push(item?: Uint8Array | Error): void {
    this.#items.push(item);
    this.#changed.resolve();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Uint8Array, void, undefined> {
    for (;;) {
      if (this.#items.length === 0) await (this.#changed = Promise.withResolvers()).promise;
      const item = this.#items.shift();
      if (item instanceof Error) throw item;
      if (item === undefined) return;
      yield item;
    }
  }
}

/** A connection. As in TCP, each direction delivers in order, and what was sent may arrive after its sender has left. */
export class SimConnection implements Transport {
  readonly isDirect = true;
  bytesRead = 0;
  readonly maxStreams = 10_000;
  readonly #network: ClientNetwork;
  readonly #route: Route;
  readonly #process: SimProcess;
  #onDisconnect: (reason: string) => void;
  #life: Life | undefined;
  readonly #dueMs = { toServer: 0, toClient: 0 };
  /** Fails each open call in the client. */
  readonly #clientCalls = new Set<(failure: CallFailure) => void>();
  readonly #serverCalls = new Set<AbortController>();
  #pipeline: Pipeline | undefined;
  #isReset = false;
  #isDestroyed = false;

  constructor(network: ClientNetwork, route: Route, process: SimProcess, onDisconnect: (reason: string) => void) {
    this.#network = network;
    this.#route = route;
    this.#process = process;
    this.#onDisconnect = onDisconnect;
  }

  open(signal: AbortSignal): Promise<Transport> {
    const onDisconnect = this.#onDisconnect;
    return new Promise((resolve, reject) => {
      this.#onDisconnect = () => reject(signal.reason ?? new Error("connection refused"));
      const stopListening = onAbort(signal, () => this.destroy(() => undefined));
      this.connect();
      this.#send("toServer", () =>
        this.#send("toClient", () => {
          stopListening();
          this.#onDisconnect = onDisconnect;
          // The other connections stand for etcd or a proxy.
          if (this.#network.random.below(4) > 0) {
            this.#pipeline = new Pipeline({
              start: (messages, streamSignal) => this.startPipeline(messages, streamSignal),
              clock: this.#process.clock,
              url: this.#route.endpoint,
              maxReceiveBytes: Number.POSITIVE_INFINITY,
            });
          }
          resolve(this);
        }),
      );
    });
  }

  /** Connects without the handshake and the pipeline, as a proxy does. */
  connect(): void {
    if (this.#network.accepts(this.#route)) this.#life = this.#route.member.life;
    this.#route.open.add(this);
    // The other exits are silent, as when the whole machine fails.
    if (this.#network.random.below(3) > 0) void this.#life?.ended.then(() => this.#onMemberExit());
  }

  /** A graceful shutdown closes the connection after the responses that it has sent. */
  #onMemberExit(): void {
    const { scheduler } = this.#network.cluster.world;
    if (!this.#life?.isClosing) this.reset();
    else scheduler.after(Math.max(0, this.#dueMs.toClient - scheduler.nowMs) + 1, () => this.reset());
  }

  isPipelined(path: string): boolean {
    return this.#pipeline?.offers(path) ?? false;
  }

  unary(request: UnaryRequest): PendingCall {
    const call = this.#pipeline?.unary(request, this.#sendUnary) ?? this.#sendUnary(request);
    if (request.path === waitMethod.path || request.path === turnMethod.path) void this.#noteWaitingRead(call.response);
    return call;
  }

  async #noteWaitingRead(response: Promise<Uint8Array>): Promise<void> {
    const { note } = this.#network.cluster.world;
    const term = () => this.#route.member.core?.replica.roleState.term;
    const termBefore = term();
    const [result] = await Promise.allSettled([response]);
    if (result.status === "rejected") {
      note(result.reason.status === grpcStatus.canceled ? "waiting read canceled" : "waiting read failed");
      return;
    }
    note(TxnResponse.decode(result.value).succeeded ? "waiting read succeeded" : "waiting read expired");
    if ((term() ?? termBefore) !== termBefore) note("waiting read outlasted a term");
  }

  readonly #sendUnary = ({ path, message, metadata }: UnaryRequest): PendingCall => {
    const controller = new AbortController();
    const response = new Promise<Uint8Array>((resolve, reject) => {
      this.#call(path, metadata, controller.signal, reject, async (services, caller) => {
        const response = await services.calls.unary(path, message, caller);
        this.#send("toClient", () => resolve(response));
      });
    });
    const cancel = (): "sent" => {
      controller.abort();
      return "sent";
    };
    return { response, cancel };
  };

  /** Connects the SDK's pipeline to the member's. It has few slots, and its messages often have to wait. */
  startPipeline(messages: AsyncIterable<Uint8Array>, signal: AbortSignal): AsyncIterator<Uint8Array> {
    const { random, cluster } = this.#network;
    const responses = new Inbox();
    let pipeline: MemberPipeline | undefined;
    const onFailure = (failure: CallFailure): void => responses.push(failure);
    this.#call(pipelinePath, {}, signal, onFailure, async ({ pipelined }, { connection, signal: handling }) => {
      const { process } = this.#life as Life;
      const limits = completeLimits({ maxStreams: [4, 16, 10_000][random.below(3)] as number });
      const pools = createPools(limits);
      const ended = Promise.withResolvers<void>();
      const opened: MemberPipeline = new MemberPipeline(
        {
          ...{ connection, limits, clock: process.clock, requestBudget: pools.requests, observer: undefined },
          timers: new CallTimers(process.clock),
          sendQuota: new SendQuota(limits, pools.sendQuota),
          onError: (error, path) => cluster.fail(`${path} threw an internal error`, error),
        },
        {
          methods: pipelined,
          callsBudget: pools.headers,
          send: (message) => {
            this.#send("toClient", () => responses.push(message));
            if (random.below(4) > 0) return true;
            process.input(random.next() * 3, () => opened.onDrain());
            return false;
          },
          end: ({ code, details }) => {
            if (code !== grpcStatus.ok) cluster.fail("the member rejected a pipeline", new Error(details));
            this.#send("toClient", () => responses.push());
            ended.resolve();
          },
        },
      );
      onAbort(handling, () => ended.resolve());
      pipeline = opened;
      opened.start();
      await ended.promise;
      pipeline = undefined;
      opened.abort(abortKindOf(handling) ?? "cancelled");
    });
    void (async () => {
      for await (const message of messages) {
        cluster.trace.mix(7, message.length, cluster.world.scheduler.nowMs * 1000);
        this.#send("toServer", () => {
          pipeline?.receive(message);
          // As in a graceful shutdown, but the connection stays open, so the SDK continues with unary calls.
          if (random.below(200) === 0) pipeline?.finish();
        });
      }
    })();
    return responses[Symbol.asyncIterator]();
  }

  stream(path: string, messages: AsyncIterable<Uint8Array>, headers: Headers, signal: AbortSignal) {
    const [requests, responses] = [new Inbox(), new Inbox()];
    let onMessage = (message?: Uint8Array): void => requests.push(message);
    const onFailure = (failure: CallFailure): void => responses.push(failure);
    this.#call(path, headers, signal, onFailure, async (services, caller) => {
      const script = this.#route.scripts.get(path);
      const scripted = new Inbox();
      const call: ScriptedStream = {
        send: (message) => scripted.push(message),
        end: (status, details) => scripted.push(new ServerError(status, details)),
      };
      if (script !== undefined) onMessage = (message) => message && script(call, message);
      onAbort(caller.signal, () => (script === undefined ? requests : scripted).push(caller.signal.reason));
      for await (const response of script === undefined ? services.calls.stream(path, requests, caller) : scripted)
        this.#send("toClient", () => responses.push(response));
      this.#send("toClient", () => responses.push());
    });
    void (async () => {
      for await (const message of messages) this.#send("toServer", () => onMessage(message));
      this.#send("toServer", () => onMessage());
    })();
    return responses[Symbol.asyncIterator]();
  }

  /** Runs `serve` in the member. Errors, cancellation and the loss of the connection go to `onFailure`. */
  #call(
    path: string,
    headers: Headers,
    signal: AbortSignal,
    onFailure: (failure: CallFailure) => void,
    serve: (services: MemberServices, caller: Parameters<LocalCalls["unary"]>[2]) => Promise<void>,
  ): void {
    const { cluster, services } = this.#network;
    const { endpoint } = this.#route;
    const number = ++this.#network.calls;
    cluster.trace.mix(6, path.length, cluster.world.scheduler.nowMs * 1000);
    cluster.trace.line(`call ${number}: ${path} to ${endpoint}`);
    const handling = new AbortController();
    const end = (failure?: CallFailure): void => {
      cluster.trace.line(`call ${number}: ${failure?.message ?? "ok"}`);
      this.#clientCalls.delete(end);
      stopListening();
      if (failure !== undefined) onFailure(failure);
    };
    this.#clientCalls.add(end);
    const stopListening = onAbort(signal, () => {
      this.#send("toServer", () => handling.abort(new CallAborted("cancelled")));
      onFailure(new CallFailure(grpcStatus.canceled, "call canceled", "sent"));
    });
    this.#send("toServer", async () => {
      this.#serverCalls.add(handling);
      const connection = { peer: endpoint, isTls: false, clientCertificate: undefined };
      const caller = { metadata: new Map(Object.entries(headers)), connection, signal: handling.signal };
      let failure: CallFailure | undefined;
      try {
        await serve(services.get((this.#life as Life).process) as MemberServices, caller);
      } catch (error) {
        const status = statusOfError(error, undefined);
        if (status === undefined) return cluster.fail(`${path} threw an internal error`, error);
        failure = new CallFailure(status.code, status.details, "answered");
      }
      this.#serverCalls.delete(handling);
      this.#send("toClient", () => end(failure));
    });
  }

  close(): void {
    this.#pipeline?.close();
  }

  destroy(onClosed: () => void): void {
    this.#send("toServer", () => this.reset());
    this.#isDestroyed = true;
    this.#process.input(0, () => {
      onClosed();
      this.#fail("closed by the client");
    });
  }

  /** Discards what is in flight, and reports the loss to both ends. */
  reset(): void {
    if (this.#isReset) return;
    this.#isReset = true;
    this.#route.open.delete(this);
    this.#life?.process.input(0, () => {
      for (const call of this.#serverCalls) call.abort(new CallAborted("disconnected"));
    });
    this.#process.input(this.#network.random.next() * 2, () => this.#fail("connection reset"));
  }

  #fail(reason: string): void {
    this.#onDisconnect(reason);
    this.#onDisconnect = () => undefined;
    for (const end of this.#clientCalls) end(new CallFailure(grpcStatus.unavailable, reason, "sent"));
  }

  #send(direction: Direction, deliver: () => void): void {
    const isRequest = direction === "toServer";
    if (isRequest ? this.#isDestroyed : this.#life?.process.isDead) return;
    const { scheduler } = this.#network.cluster.world;
    const arrive = (): void => {
      if (this.#isReset || (!isRequest && this.#isDestroyed)) return;
      if (!isRequest) this.bytesRead++;
      deliver();
    };
    const transmit = (): void => {
      const latencyMs = 0.2 + this.#network.random.next() ** 4 * 10 + this.#route.delayMs[direction];
      // Strictly increasing, so that rounding cannot reorder messages.
      this.#dueMs[direction] = Math.max(this.#dueMs[direction] + 1e-6, scheduler.nowMs + latencyMs);
      const delayMs = this.#dueMs[direction] - scheduler.nowMs;
      const receiver = isRequest ? this.#life?.process : this.#process;
      if (receiver !== undefined && !receiver.isDead) receiver.input(delayMs, arrive);
      else if (receiver === undefined || this.#route.member.isUp) scheduler.after(delayMs, () => this.reset());
    };
    const held = this.#route.held[direction];
    if (held === undefined) transmit();
    else held.push(transmit);
  }
}
