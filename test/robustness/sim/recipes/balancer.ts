// One address in front of several members: a TCP balancer, or an HTTP/2 proxy such as nginx or Envoy. Both use round
// robin without health checks. They skip a member that refuses connections, but not one that hangs.
import { CallFailure, grpcStatus } from "../../../../sdk/connection/grpc-status.ts";
import type { Connect, Headers, PendingCall, Transport, UnaryRequest } from "../../../../sdk/internal/transport.ts";
import type { SimMember } from "../sim-member.ts";
import type { SimProcess } from "../sim-process.ts";
import { type ClientNetwork, type Route, SimConnection } from "./client-network.ts";

/**
 * `tcp` chooses a member for each connection, and `http2` for each call or stream. `sticky-http2` is an HTTP/2 proxy that
 * gives all calls of a connection to one member.
 */
export type BalancerKind = "tcp" | "http2" | "sticky-http2";

export class Balancer {
  readonly endpoint: string;
  /** The path to each member. Inject faults here, or in the members. */
  readonly routes: readonly Route[];
  /** Called with each choice, and with the path of the call if the balancer sees calls. */
  onPick: ((route: Route, path: string | undefined) => void) | undefined;
  /** The index in `routes` of the next choice. A test may set it. */
  next = 0;
  readonly #network: ClientNetwork;

  constructor(
    network: ClientNetwork,
    kind: BalancerKind,
    members: readonly SimMember[] = [...network.cluster.world.members.values()],
  ) {
    this.#network = network;
    this.routes = members.map((member) => network.route(member));
    this.endpoint = `http://balancer:${new URL(this.routes[0]!.endpoint).port}`;
    network.listen(this.endpoint, (process) =>
      kind === "tcp" ? this.#forward(process) : this.#terminate(process, kind),
    );
  }

  /** Returns the next route that accepts connections, or any if none does. */
  pick(path?: string): Route {
    const inOrder = [...this.routes.slice(this.next), ...this.routes.slice(0, this.next)];
    const route = inOrder.find((candidate) => this.#network.accepts(candidate)) ?? inOrder[0]!;
    this.next = (this.routes.indexOf(route) + 1) % this.routes.length;
    this.onPick?.(route, path);
    return route;
  }

  #forward(process: SimProcess): Connect {
    return (signal, onDisconnect) => new SimConnection(this.#network, this.pick(), process, onDisconnect).open(signal);
  }

  /** The proxy itself completes the handshake, whatever the state of the members. */
  #terminate(process: SimProcess, kind: BalancerKind): Connect {
    return () => {
      const route = kind === "sticky-http2" ? this.pick() : undefined;
      const connection = new ProxyConnection(this.#network, (path) => route ?? this.pick(path), process);
      return new Promise((resolve) => process.input(1, () => resolve(connection)));
    };
  }
}

const bindPath = "/quoratepb.LeaseBinding/Bind";
const healthCheck = { path: "/grpc.health.v1.Health/Check", message: new Uint8Array(0), metadata: {} };
const ackDelayMs = 500;

/**
 * A connection to an HTTP/2 proxy. The loss of a member fails that member's calls, and the connection stays open. Like the
 * real transport behind a proxy, it has no pipeline and no lease bindings.
 */
class ProxyConnection implements Transport {
  readonly isDirect = false;
  readonly maxStreams = 100;
  readonly #network: ClientNetwork;
  readonly #pick: (path: string) => Route;
  readonly #process: SimProcess;
  readonly #upstreams = new Map<Route, SimConnection>();
  #bytesOfLostUpstreams = 0;

  constructor(network: ClientNetwork, pick: (path: string) => Route, process: SimProcess) {
    this.#network = network;
    this.#pick = pick;
    this.#process = process;
  }

  get bytesRead(): number {
    return [...this.#upstreams.values()].reduce((sum, { bytesRead }) => sum + bytesRead, this.#bytesOfLostUpstreams);
  }

  unary(request: UnaryRequest): PendingCall {
    const upstream = this.#upstreamFor(request.path);
    const call = upstream.unary(request);
    const { clock } = this.#process;
    let sentMs: number | undefined = clock.nowMs();
    // The simulated network has no response headers, so a health check of the same member stands in for the acknowledgement.
    const timer = clock.setTimer(ackDelayMs, () => {
      const { response } = upstream.unary({ ...healthCheck, timeoutMs: request.timeoutMs });
      void Promise.allSettled([response]).then(() => (sentMs = undefined));
    });
    void Promise.allSettled([call.response]).then(() => timer.cancel());
    return { response: call.response, cancel: () => call.cancel(), unacknowledgedSinceMs: () => sentMs };
  }

  stream(path: string, messages: AsyncIterable<Uint8Array>, headers: Headers, signal: AbortSignal) {
    if (path === bindPath) {
      const failure = new CallFailure(grpcStatus.unimplemented, "the endpoint is an HTTP/2 proxy", "answered");
      return { next: () => Promise.reject(failure) };
    }
    return this.#upstreamFor(path).stream(path, messages, headers, signal);
  }

  close(): void {
    // Calls in flight continue, and there is no pipeline to end.
  }

  destroy(onClosed: () => void): void {
    this.#process.input(0, onClosed);
    for (const upstream of this.#upstreams.values()) upstream.destroy(() => undefined);
  }

  #upstreamFor(path: string): SimConnection {
    const route = this.#pick(path);
    const existing = this.#upstreams.get(route);
    if (existing !== undefined) return existing;
    const upstream: SimConnection = new SimConnection(this.#network, route, this.#process, () => {
      this.#bytesOfLostUpstreams += upstream.bytesRead;
      this.#upstreams.delete(route);
    });
    upstream.connect();
    this.#upstreams.set(route, upstream);
    return upstream;
  }
}
