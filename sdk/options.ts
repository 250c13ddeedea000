// The options of the client and of its calls.

import type { ClientMiddleware } from "nice-grpc-common";
import type { Random } from "../lib/random.ts";
import type { Clock } from "../lib/time/clock.ts";
import type { Duration, DurationString } from "./duration.ts";
import type { Dial } from "./internal/transport.ts";
import type { Logger } from "./logger.ts";

/**
 * TLS options for `https:` and `unixs:` endpoints. Certificates and keys are in PEM format, inline or in files. Files
 * are read for each new connection, so renewed certificates take effect without a restart.
 *
 * The client renews a certificate from `quorate app create` or `quorate cert issue --renewable` after half of its lifetime,
 * and replaces it in its file if it can write there.
 */
export interface TlsOptions {
  /** CA certificates to trust instead of the default ones. An intermediate CA works without its root. */
  readonly ca?: string | Uint8Array | readonly (string | Uint8Array)[] | undefined;
  /** The client certificate, for mutual TLS. Requires `key`. */
  readonly cert?: string | Uint8Array | undefined;
  /** The private key of `cert`. */
  readonly key?: string | Uint8Array | undefined;
  /** Files to read `ca`, `cert` and `key` from. */
  readonly caFile?: string | undefined;
  readonly certFile?: string | undefined;
  readonly keyFile?: string | undefined;
  /** The passphrase of an encrypted `key`. */
  readonly passphrase?: string | undefined;
  /** The name to verify in the server certificate. Default: the endpoint's host. */
  readonly serverName?: string | undefined;
  /** `false` accepts any certificate: for tests only. Default `true`. */
  readonly rejectUnauthorized?: boolean | undefined;
}

/** Options of a session: the lease that locks, leaderships, registrations and claimed queue items are attached to. */
export interface SessionOptions {
  /**
   * Lease TTL, rounded up to whole seconds. The session expires if keepalives stop for this long. An event loop
   * stall of 40% of it can lose the session. Default: `"15s"`.
   */
  readonly ttl?: DurationString | undefined;
  /**
   * How long before the earliest possible expiry on the server the client treats the session as lost. Default and
   * minimum: a quarter of the TTL.
   */
  readonly margin?: Duration | undefined;
  /**
   * Ends the session when the client's connection has closed and the client has not returned to any member within
   * `grace` (default: `"500ms"`), so that a crashed process loses its locks and registrations in under a second. A running
   * client that cannot return in time, after a reset or the kill of its member, loses the session too. If it is stalled
   * or does not see the reset, it notices that too late, so guard writes with
   * the lock's `commit`. `grace` must be at least 100 ms and less than the TTL. On etcd and through HTTP/2 proxies,
   * only the TTL applies, and the client warns of that. Default: `false`.
   */
  readonly revokeOnDisconnect?: boolean | { readonly grace?: Duration | undefined } | undefined;
}

/** Options of {@link connect}. Unknown options are rejected. */
export interface ClientOptions {
  /**
   * Client URLs, as an array or comma-separated: `http://host:2379`, `https://…`, `unix:///path`, `unixs:///path` or
   * `host:port`. IPv6 addresses go in brackets and may have a zone.
   */
  readonly endpoints: string | readonly string[];
  /**
   * Whether the client reads the member list every 5 s, and falls back to the members' advertised client URLs while none
   * of the `endpoints` works. It does so only if the `endpoints` are known to serve the members' own keys: never behind a
   * proxy with a namespace, and on etcd only if one of them is a member's advertised URL. A fallback must belong to the
   * same cluster, must use TLS unless all `endpoints` are `http:`, and always has its certificate verified. Set `false`
   * to address only the given members. Default `true`.
   */
  readonly followMembership?: boolean | undefined;
  /**
   * TLS options for `https:` and `unixs:` endpoints, or a function that returns them for each new connection. Default:
   * Node's trusted CAs and no client certificate.
   */
  readonly tls?: TlsOptions | (() => TlsOptions | Promise<TlsOptions>) | undefined;
  /** Username and password. The client logs in again when the server rejects its token. */
  readonly credentials?:
    | {
        readonly username: string;
        readonly password: string;
      }
    | undefined;
  /** An auth token obtained elsewhere, such as a JWT. It is never renewed. Cannot be combined with `credentials`. */
  readonly token?: string | undefined;
  /**
   * A prefix for all keys, such as `"staging/"`. No separator is added, so one that ends in a letter or digit is rejected:
   * `"prod"` would contain the keys of `"production/"`. Leases, users and permissions belong to the whole cluster. See
   * {@link Client.namespace}.
   */
  readonly namespace?: string | Uint8Array | undefined;
  /**
   * Accepts a `namespace` that ends in a letter or digit. Set it to reach keys that are already stored under such a
   * prefix, or if all of your namespaces have the same length. Reads, watches and deletions of a range then include the
   * keys of every longer namespace that starts with this one. Default `false`.
   */
  readonly allowUnterminatedNamespace?: boolean | undefined;
  /**
   * The key prefix of the service registry, within the namespace. It must end with a slash. `"none"` stores the instances
   * of `billing` directly under `billing/`, as existing Go and go-zero services may. Default: `"services/"`.
   */
  readonly servicePrefix?: string | undefined;
  /**
   * How calls are distributed. `sticky` (default) uses one random member until it fails, which spreads clients evenly
   * over few connections. `pickFirst` uses the first reachable endpoint in the list. `roundRobin` sends each call to the
   * next member.
   */
  readonly loadBalancingPolicy?: "sticky" | "pickFirst" | "roundRobin" | undefined;
  /** The default `timeout` of unary calls, including retries. Default 10 s. */
  readonly requestTimeout?: Duration | undefined;
  /**
   * Time limit for connecting to one member, and for a call to wait for any connection, after which it fails with
   * `UNAVAILABLE`. Default 5 s.
   */
  readonly connectTimeout?: Duration | undefined;
  /**
   * What to do if the cluster was wiped, restored from a backup or replaced by another.
   *
   * - `followRestore` (default) follows a cluster that `quorate snapshot restore` made from a snapshot of this one, or of
   *   one of its restores, if its revision is above every revision that the client has seen. It rejects any other store,
   *   including one restored with `--exact`.
   * - `reject` rejects every other store, and `follow` follows any that most endpoints have.
   *
   * A client that follows emits `storeReplaced`. Its leases and locks are lost, registrations are written again, pending
   * writes fail without being sent, and watches and collections receive the full state as a `resync`. Earlier revisions
   * and lease IDs are no longer valid.
   *
   * A client that rejects has the state `rejected`, and its calls, watches and leases fail with `StoreMismatchError`. It logs a
   * warning, or emits the process warning `QuorateClusterWarning` if it has no logger.
   */
  readonly storeReplacedPolicy?: "followRestore" | "reject" | "follow" | undefined;
  /**
   * The default session, which every recipe of this client uses. The `session` option of a recipe, and the options of
   * `openSession`, override single fields.
   */
  readonly session?: SessionOptions | undefined;
  /**
   * With `true`, `connect()` returns without waiting for a connection. While no endpoint has a leader, configurations,
   * resolvers and catalogs then start with the data of a surviving member, which they report as stale. Default `false`.
   */
  readonly lazy?: boolean | undefined;
  /**
   * Detection of half-open connections. If calls or streams are open and no data has arrived for `probeAfter` (default
   * 1.25 s), the client sends a health check. After `deadAfter` (default 2.5 s) without data it closes the connection
   * and fails over. A write on a connection that was idle for `probeAfter` first waits for a health check, so that it
   * is not lost. The watch stream is probed and replaced within the same times, and `deadAfter` is the age up to which
   * `staleForMs()` reports 0. Behind an HTTP/2 proxy, a call also ends if Quorate has not acknowledged it within
   * `deadAfter`.
   */
  readonly liveness?:
    | { readonly probeAfter?: Duration | undefined; readonly deadAfter?: Duration | undefined }
    | undefined;
  /**
   * Retries of reads and of unprocessed writes. Defaults: 4 attempts, a `backoff` of 50 ms that grows to at most 1 s, and
   * a `budget` of 0.1. An attempt does not count if its connection closes before the request is sent. Moving to another
   * member takes nothing from the budget.
   */
  readonly retry?: RetryOptions | undefined;
  /** The cluster's `--election-timeout`. The TTL of a session must be at least four times this value. Default 1 s. */
  readonly electionTimeout?: Duration | undefined;
  /** Maximum size of a response in bytes. Default 256 MiB. */
  readonly maxReceiveBytes?: number | undefined;
  /**
   * Whether key-value and lease calls share one gRPC stream if the member offers that, which takes a fraction of the CPU
   * time. Each call keeps its own timeout, error and outcome. On etcd and through a gRPC proxy, concurrent gets share a
   * read-only txn instead. With `false`, each call has its own stream. Default: `true`.
   */
  readonly pipeline?: boolean | undefined;
  /**
   * nice-grpc client middleware, outermost first. Every unary and streaming call passes through it, once per attempt,
   * including the SDK's own handshakes and health checks. It must pass its options on to `call.next`.
   *
   * @experimental
   */
  readonly middleware?: readonly ClientMiddleware[] | undefined;
  /**
   * Options for the grpc-js channel of each connection, such as `{ "grpc.keepalive_time_ms": 30_000 }`. Options that
   * conflict with the SDK's own are rejected.
   *
   * @experimental
   */
  readonly channelOptions?: { readonly [name: string]: string | number | undefined } | undefined;
  /**
   * An HTTP CONNECT proxy for all TCP endpoints: `http://[user:password@]host:port`. Default: none. The environment
   * variables `http_proxy`, `https_proxy` and `grpc_proxy` are ignored.
   */
  readonly proxy?: string | undefined;
  /**
   * Receives the log messages and warnings of the client and of all its recipes. Default: none; a warning that has no
   * `warning` listener is then a process warning.
   */
  readonly logger?: Logger | undefined;
  /**
   * For tests: the source of time for the client and every recipe that uses it, such as timeouts, keepalives, backoffs
   * and schedules. `quorate/testing` has one that a test can advance. Default: the system clock. A lock is safe only if
   * this clock runs as fast as the cluster's.
   */
  readonly clock?: Clock | undefined;
  /** @internal The source of jitter and IDs, which the simulator seeds. */
  readonly random?: Random | undefined;
  /** @internal Replaces grpc-js and the socket, in tests. */
  readonly dial?: Dial | undefined;
}

/** How a failed operation is retried. Each `retry` option states its defaults. */
export interface RetryOptions {
  /** The maximum number of attempts, including the first: a positive integer. */
  readonly maxAttempts?: number | undefined;
  /** The delay before the first retry. It doubles with each further retry. */
  readonly backoff?: Duration | undefined;
  /**
   * The retries that each successful call earns, such as 0.1 for one retry per ten calls. When the initial allowance is
   * used up, this keeps retries from multiplying the load on a failing server.
   */
  readonly budget?: number | undefined;
}

/** The options that every asynchronous call accepts. */
export interface CallOptions {
  /** Aborts the call with `AbortError`. If a write has already been sent, its outcome is `unknown`. */
  readonly signal?: AbortSignal | undefined;
  /**
   * Time limit for the call, including retries, after which it rejects with `TimeoutError`. If a write has already been
   * sent, its outcome is `unknown`. `Infinity` disables the limit.
   *
   * Unless a method states otherwise, the default is the client's `requestTimeout` for a single request, 30 s for a
   * recipe's call that needs only the cluster, and no limit for a wait for other processes, such as for a lock.
   */
  readonly timeout?: Duration | undefined;
}

export type TlsSource = NonNullable<ClientOptions["tls"]>;

export type Credentials = NonNullable<ClientOptions["credentials"]>;

export type LoadBalancingPolicy = NonNullable<ClientOptions["loadBalancingPolicy"]>;

export type ChannelOptions = NonNullable<ClientOptions["channelOptions"]>;
