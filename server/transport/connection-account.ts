// The interface through which a connection charges what it holds to its user. `services/quota/user-shares.ts` implements it.

import type { Tenant } from "../../lib/collections/tenant-queue.ts";
import type { Share, WaitableShare } from "../../lib/share.ts";

/** The resources that are divided among users. `connections` and `waiters` are counts, and the others bytes. */
export type SharedResource =
  | "connections"
  | "streams"
  | "receive_buffers"
  | "requests"
  | "small_responses"
  | "large_responses"
  | "watchers"
  | "watch_events"
  | "waiters"
  | "waiter_requests";

export interface ConnectionAccount {
  /** The connection's user, or one object for all connections without a user. Undefined if the connection has no limits. */
  readonly tenant: Tenant;
  /** Returns the share of the connection's user. What is charged to it follows the connection when its user changes. */
  shareOf(resource: SharedResource): WaitableShare;
  /** Returns the share of the user who made a call, which differs from the connection's behind a proxy. */
  shareOfCaller(user: string | undefined, resource: SharedResource): Share;
  /** Reports that `user` has authenticated on this connection. The first such user owns it. */
  identify(user: string): void;
  /** Why the connection is about to be closed, if its user has too many. Its calls must then be rejected. */
  readonly rejection: string | undefined;
}

/** Connections that can be closed to make room for a new one. */
export interface EvictableConnections {
  readonly size: number;
  /** Closes one connection. Returns false if there is none. */
  evict(): boolean;
}

export interface AccountedConnection {
  /** The remote address, without the port. */
  readonly address: string;
  /** The common name of the verified client certificate. */
  readonly commonName: string | undefined;
  /** Closes the connection when its unary calls have finished. */
  drain(): void;
  destroy(): void;
}

export interface ConnectionAccounts {
  /** The connections that belong to no user. */
  readonly unauthenticated: EvictableConnections;
  /** Opens the account of a new connection. Call `onClosed` when the connection has closed. */
  open(connection: AccountedConnection): ConnectionAccount & { onClosed(): void };
}
