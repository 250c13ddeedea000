// What `connect()` and the calls take, with their defaults.
import type { ClientMiddleware } from "nice-grpc-common";
import type { Duration } from "./duration.ts";
import type { Logger } from "./logger.ts";

/**
 * TLS for `https:` and `unixs:` endpoints. Certificates and keys are PEM, as text or bytes, or in files. Files are read for
 * each new connection, so a certificate that is renewed on disk is used from then on.
 */
export interface TlsOptions {
  /** Authorities to trust instead of the system's, in PEM. An intermediate CA does not need its root. */
  readonly ca?: string | Uint8Array | readonly (string | Uint8Array)[];
  /** Client certificate and its key, for servers that ask for one. */
  readonly cert?: string | Uint8Array;
  readonly key?: string | Uint8Array;
  /** Files to read `ca`, `cert` and `key` from. */
  readonly caFile?: string;
  readonly certFile?: string;
  readonly keyFile?: string;
  readonly passphrase?: string;
  /** Name to expect in the server's certificate, when it is not the endpoint's host. */
  readonly serverName?: string;
  /** `false` accepts any certificate: for tests only. Default `true`. */
  readonly rejectUnauthorized?: boolean;
}

/** TLS options, or a function that gives those of the next connection: for certificates that are neither fixed nor in files. */
export type TlsSource = TlsOptions | (() => TlsOptions | Promise<TlsOptions>);

export interface Credentials {
  readonly username: string;
  readonly password: string;
}

/**
 * Which member calls go to.
 * - `sticky` (default): one, drawn at random, until it fails; spreads clients evenly and keeps connections few;
 * - `ordered`: the first in the list that works, so that a near member can be preferred;
 * - `rotate`: each call to the next one.
 */
export type LoadBalancingPolicy = "sticky" | "pickFirst" | "roundRobin";

/** grpc-js channel options by name, such as `{ "grpc.keepalive_time_ms": 30_000 }`. */
export type ChannelOptions = { readonly [name: string]: string | number | undefined };

/** Options of {@link connect} and of the {@link Client} constructor. Unknown options are rejected. */
export interface ClientOptions {
  /** Where members listen: `http://host:2379`, `https://…`, `unix:///path`, `unixs:///path`, or `host:port`; IPv6 in brackets, with its zone if it has one. */
  readonly endpoints: string | readonly string[];
  readonly tls?: TlsSource;
  /** User and password. The token they are exchanged for is refreshed when the server no longer takes it. */
  readonly credentials?: Credentials;
  /** A token that was got elsewhere, a JWT for example, sent as it is. Not together with `credentials`. */
  readonly token?: string;
  /** Puts this in front of every key and takes it off every answer. See {@link Client.namespace}. */
  readonly namespace?: string | Uint8Array;
  readonly loadBalancingPolicy?: LoadBalancingPolicy;
  /** Time a unary call may take unless it says otherwise. Default 10 s. */
  readonly requestTimeout?: Duration;
  /** Time that connecting to one member may take, and that a call waits for any member to be reachable. Default 5 s. */
  readonly connectTimeout?: Duration;
  /**
   * What to do when the members answer with another store than before: wiped, restored from a backup, or another cluster.
   * - `refuse` (default): the client is `lost`, and everything that hangs on it fails with a `StoreMismatchError`. Whether the past
   *   may be forgotten is for somebody to decide, who then makes a new client. The client logs a warning to `logger`,
   *   or without one emits the process warning `QuorateClusterWarning`.
   * - `follow`: the client goes on with the new store and emits `storeReplaced`. Its leases are lost, and with them locks
   *   and registrations; writes that were waiting fail unsent; collections and watches get the whole new state as a
   *   `resync`. Revisions and lease ids that the program kept mean nothing any more.
   */
  readonly onStoreReplaced?: "reject" | "follow";
  /** `true`: `connect()` does not wait for a first connection. Default `false`. */
  readonly lazy?: boolean;
  /**
   * Half-open connections are found by silence. While calls or streams are open and nothing has been received for
   * `probeAfter` (default 1.25 s), the member is asked for a sign of life; after `deadAfter` (default 2.5 s) of silence
   * the connection is given up and another member is used, within 3 s in all. A write after a silence of `probeAfter`
   * waits for such a sign of life first, one round trip, so that it is not lost with a connection that was dropped.
   */
  readonly liveness?: { readonly probeAfter?: Duration; readonly deadAfter?: Duration };
  /** Reads that failed are tried again: at most `attempts` in all (default 4), and repetitions at most `budget` of all calls (default 0.1). */
  readonly retry?: { readonly maxAttempts?: number; readonly budget?: number; readonly backoff?: Duration };
  /**
   * The cluster's election timeout, as its `--election-timeout` says. Leases shorter than four of them are refused,
   * since one election could outlast them. Default 1 s.
   */
  readonly electionTimeout?: Duration;
  /** Largest answer that is accepted, in bytes. Default 256 MiB. */
  readonly maxReceiveBytes?: number;
  /**
   * nice-grpc client middleware, outermost first. Every unary and streaming call passes through it, once per attempt,
   * including the SDK's own handshakes and health checks. It must pass its options on to `call.next`.
   */
  readonly middleware?: readonly ClientMiddleware[];
  /** Options for the grpc-js channel of each connection. Options that conflict with the SDK's own are rejected. */
  readonly channelOptions?: ChannelOptions;
  /**
   * An HTTP CONNECT proxy for all TCP endpoints: `http://[user:password@]host:port`. Default: none. The environment
   * variables `http_proxy`, `https_proxy` and `grpc_proxy` are ignored.
   */
  readonly proxy?: string | undefined;
  /** Any logger with pino's methods. Default: silent. */
  readonly logger?: Logger;
}

/** What every asynchronous call takes. */
export interface CallOptions {
  /** Gives the call up. It then rejects with `AbortError`; for a write that had been sent the outcome is `unknown`. */
  readonly signal?: AbortSignal | undefined;
  /** Time the call may take, retries included, or the moment (wall clock) it must be done by. Default: the client's. */
  readonly timeout?: Duration | undefined;
}
