// Opens a grpc-js channel that is bound to exactly one socket.
//
// A plain channel reconnects on its own, which would bypass the store identity check on new connections. It also hides
// its socket, which the SDK needs in order to unref it, to detect half-open connections and to explain TLS errors. A
// custom resolver and custom credentials provide that control. Both APIs are experimental, so grpc-js is pinned.

import { once } from "node:events";
import { type IncomingMessage, request } from "node:http";
import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import { connect as connectTls } from "node:tls";
import {
  CallCredentials,
  Channel,
  ChannelCredentials,
  type ChannelOptions,
  connectivityState,
  experimental,
  Metadata,
} from "@grpc/grpc-js";
import { onAbort } from "../../lib/async/abort.ts";
import { withLookupHints } from "../../lib/net/own-address.ts";
import { serverNameOptions } from "../../lib/net/server-name.ts";
import { nextIoTurn } from "../../lib/time/global-clock.ts";
import { maxTimerMs } from "../../lib/time/timers.ts";
import type { TlsOptions } from "../options.ts";
import type { Address, HttpProxy } from "./address.ts";
import { explainConnectFailure, explainGoaway, parseConnectError } from "./connect-failure.ts";
import { type ConnectionOptions, userAgent } from "./connection-options.ts";
import {
  adjustRequests,
  onGoaway,
  onPeerKnown,
  onSession,
  onStreamLimit,
  type ResponseCounts,
  trackRefusals,
  warnOfMissingSession,
} from "./http2-session.ts";
import { secureContextOptions } from "./tls-source.ts";

const scheme = "quorate-endpoint";
const addressOption = "quorate.address";

/** Resolves to the address in the channel options. grpc-js passes it to `net.connect`, including its abort signal. */
class FixedResolver implements experimental.Resolver {
  readonly #report: () => void;
  #isResolved = false;

  constructor(_target: experimental.GrpcUri, listener: experimental.ResolverListener, options: ChannelOptions) {
    this.#report = () =>
      listener(experimental.statusOrFromValue([{ addresses: [options[addressOption]] }]), {}, null, "");
  }

  static getDefaultAuthority(target: experimental.GrpcUri): string {
    return target.path;
  }

  updateResolution(): void {
    if (!this.#isResolved) process.nextTick(this.#report);
    this.#isResolved = true;
  }

  destroy(): void {}
}
experimental.registerResolver(scheme, FixedResolver);

/** Passes each socket that grpc-js connects to `prepare`, and has grpc-js use the socket that it returns. */
class SocketCredentials extends ChannelCredentials {
  readonly #isTls: boolean;
  #hasAttempted = false;
  readonly #prepare: (socket: Socket) => Promise<Socket>;

  constructor(isTls: boolean, prepare: (socket: Socket) => Promise<Socket>) {
    super();
    this.#isTls = isTls;
    this.#prepare = prepare;
  }

  _isSecure(): boolean {
    return this.#isTls;
  }

  _equals(other: ChannelCredentials): boolean {
    return other === this;
  }

  _createSecureConnector(): experimental.SecureConnector {
    return {
      connect: async (socket) => ({ socket: await this.#prepare(socket), secure: this.#isTls }),
      // Runs before each connection attempt. After a failure grpc-js tries again, even if the channel was closed.
      waitForReady: async () => {
        if (this.#hasAttempted) throw new Error("the channel must not reconnect");
        this.#hasAttempted = true;
      },
      getCallCredentials: () => CallCredentials.createEmpty(),
      destroy: () => undefined,
    };
  }
}

/** A channel that is READY, and its socket. */
export interface Dialed {
  readonly channel: Channel;
  readonly socket: Socket;
  /** Returns the server's current limit of concurrent streams. */
  readonly maxStreams: () => number;
  /** Whether the HTTP/2 connection ends at a member or at Quorate's gRPC proxy, which rejects what it cannot forward. */
  readonly isDirect: boolean;
  /** Whether every stream that was refused so far is known not to have been processed. grpc-js does not identify a call's stream. */
  readonly areRefusalsDefinite: () => boolean;
  /** Undefined if the HTTP/2 session is not accessible. */
  readonly responses: Readonly<ResponseCounts> | undefined;
}

/**
 * Connects and waits for the server's HTTP/2 SETTINGS frame.
 *
 * @param signal Cancels the attempt. It has no effect once the promise has resolved.
 * @param onDisconnect Called once, with the reason, when the connected channel stops accepting calls.
 * @throws Error with an explanation for the user, or the reason of `signal`.
 */
export function dial(
  address: Address,
  options: ConnectionOptions,
  tls: TlsOptions | undefined,
  signal: AbortSignal,
  onDisconnect: (reason: string) => void,
): Promise<Dialed> {
  const proxy = "host" in address.target ? options.proxy : undefined;
  const connecting = new AbortController();
  let socket: Socket | undefined;
  let responses: ResponseCounts | undefined;
  let socketError: Error | undefined;
  let goaway: string | undefined;
  let isDirect = false;
  let areRefusalsDefinite = (): boolean => false;
  let maxStreams = Number.POSITIVE_INFINITY;
  let isAtProxy = proxy !== undefined;

  const adopt = (adopted: Socket): Socket => {
    adopted.on("error", (error) => {
      socketError ??= error;
    });
    // grpc-js refs the socket while any call is open, so a watch or a lease would keep the process alive. See keepAliveDuring.
    adopted.unref().ref = () => adopted;
    socket = adopted;
    return adopted;
  };
  const prepare = async (connected: Socket): Promise<Socket> => {
    adopt(connected);
    try {
      if (proxy !== undefined) await openTunnel(connected, address, proxy);
      isAtProxy = false;
      const ready = address.isTls ? adopt(startTls(connected, address, tls)) : connected;
      if (address.isTls) await once(ready, "secureConnect", { signal: connecting.signal });
      const stream = wrapIfMocked(ready);
      onSession(channel, stream, (session) => {
        responses = { bytes: 0, watchBytes: 0 };
        onPeerKnown(session, (isMember) => {
          isDirect = isMember;
        });
        const refusals = trackRefusals(session);
        areRefusalsDefinite = () => !refusals.hasAmbiguousRefusal();
        adjustRequests(session, responses, (stream) => {
          // A member refuses a stream only before it starts the call.
          if (!isDirect) refusals.add(stream);
        });
        onStreamLimit(session, (limit) => {
          maxStreams = limit;
        });
        onGoaway(session, (code, _lastStreamId, debugData) => {
          goaway = explainGoaway(code, debugData, tls, options.clock.wallMs());
        });
      });
      return stream;
    } catch (error) {
      socketError ??= error as Error;
      throw error;
    }
  };

  const channel = new Channel(`${scheme}:${address.authority}`, new SocketCredentials(address.isTls, prepare), {
    ...channelOptionsOf(options),
    [addressOption]: { ...withLookupHints((proxy ?? address).target), signal: connecting.signal },
  });

  return new Promise((resolve, reject) => {
    let stopListening = (): void => undefined;
    const fail = (error: unknown): void => {
      stopListening();
      reject(error);
      channel.close();
      socket?.destroy();
      // grpc-js may still open its socket in this turn, and Node.js would not close one whose signal has aborted before.
      nextIoTurn(() => connecting.abort());
    };
    const onFailed = (details: string): void => {
      const cause = socketError ?? parseConnectError(details);
      const reason = explainConnectFailure(cause, address.isTls && !isAtProxy, tls, options.clock.wallMs());
      fail(new Error(isAtProxy ? `proxy ${proxy?.url}: ${reason}` : reason, { cause }));
    };
    const onReady = (ready: Socket): void => {
      stopListening();
      if (responses === undefined) warnOfMissingSession(options);
      const report = (): void => onDisconnect(goaway ?? socketError?.message ?? "closed by the server");
      // grpc-js stays READY if GOAWAY arrived together with SETTINGS.
      if (goaway !== undefined) report();
      else channel.watchConnectivityState(connectivityState.READY, Infinity, report);
      resolve({ channel, socket: ready, maxStreams: () => maxStreams, isDirect, areRefusalsDefinite, responses });
    };
    const onState = (): void => {
      const state = channel.getConnectivityState(false);
      if (state === connectivityState.READY) onReady(socket!);
      else if (state === connectivityState.TRANSIENT_FAILURE) readLastError(channel, onFailed);
      else if (state !== connectivityState.SHUTDOWN) channel.watchConnectivityState(state, Infinity, onState);
    };
    channel.getConnectivityState(true);
    onState();
    stopListening = onAbort(signal, () => fail(signal.reason));
  });
}

/** nock and MSW replace a socket's stream methods. HTTP/2 would bypass those, and use a handle that is not connected. */
const wrapIfMocked = (socket: Socket): Socket =>
  Object.hasOwn(socket, "_read") ? (Duplex.from({ readable: socket, writable: socket } as never) as Socket) : socket;

function channelOptionsOf(options: ConnectionOptions): ChannelOptions {
  return {
    "grpc.primary_user_agent": userAgent,
    "grpc.max_receive_message_length": options.maxReceiveBytes,
    "grpc-node.flow_control_window": 4 * 1024 * 1024,
    "grpc.enable_channelz": 0,
    ...options.channelOptions,
    // The options below are in `reservedChannelOptions`.
    "grpc.enable_retries": 0,
    "grpc.enable_http_proxy": 0,
    "grpc.use_local_subchannel_pool": 1,
    "grpc.client_idle_timeout_ms": maxTimerMs,
    // Disables the connect timeout that nice-grpc adds. The caller has its own.
    "grpc.min_reconnect_backoff_ms": 0,
  };
}

/** grpc-js reveals why it failed to connect only in the status of a call. The call is never sent. */
function readLastError(channel: Channel, onDetails: (details: string) => void): void {
  channel.createCall("/", Infinity, null, null, null).start(new Metadata(), {
    onReceiveMetadata: () => undefined,
    onReceiveMessage: () => undefined,
    onReceiveStatus: ({ details }) => onDetails(details),
  });
}

/** Asks the HTTP proxy at the other end of `socket` for a tunnel to `address`. */
async function openTunnel(socket: Socket, address: Address, proxy: HttpProxy): Promise<void> {
  const authorization = proxy.authorization === undefined ? {} : { "proxy-authorization": proxy.authorization };
  const connecting = request({
    method: "CONNECT",
    path: address.authority,
    headers: { host: address.authority, ...authorization },
    createConnection: () => socket,
  });
  const [response, , head] = (await once(connecting.end(), "connect")) as [IncomingMessage, Socket, Buffer];
  if (response.statusCode !== 200) {
    throw new Error(`CONNECT rejected with HTTP status ${response.statusCode} ${response.statusMessage}`);
  }
  // The server's SETTINGS frame may arrive together with the proxy's response.
  if (head.length > 0) socket.unshift(head);
}

/** Starts a TLS handshake on `socket`. */
function startTls(socket: Socket, address: Address, tls: TlsOptions | undefined): Socket {
  // Certificates list IPv6 addresses without a zone.
  const host = "host" in address.target ? address.target.host.replace(/%.*$/, "") : undefined;
  const name = tls?.serverName ?? host;
  return connectTls({
    socket,
    ALPNProtocols: ["h2"],
    ...secureContextOptions(tls ?? {}),
    // Node would take the name from the socket, which may be connected to a proxy. A Unix socket gets "localhost".
    ...(name === undefined ? {} : serverNameOptions(name)),
    rejectUnauthorized: tls?.rejectUnauthorized ?? true,
  });
}
