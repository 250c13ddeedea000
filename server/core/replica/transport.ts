// The replica's interface to its peers: Raft messages, which may be lost; requests, which get a response or fail; and
// snapshots, which arrive completely or not at all. Implemented over TCP by peers/, and in memory by the simulator.

import type { Message, MessageType, SnapshotMessage } from "../raft/message.ts";
import type { OutgoingSnapshot, SnapshotFile, SnapshotWriter } from "../wal/snapshot-store.ts";
import type { KeyHash } from "./maintenance/key-hashes.ts";

/** A member's ID and peer URLs. */
export interface PeerAddress {
  readonly id: bigint;
  readonly peerUrls: readonly string[];
}

/** A request that only the leader can serve. */
export type LeaderRequest =
  | { readonly kind: "lease-renew"; readonly id: bigint }
  | { readonly kind: "lease-time-to-live"; readonly id: bigint }
  | { readonly kind: "member-promote"; readonly id: bigint };

export const isLeaderRequest = (request: PeerRequest): request is LeaderRequest =>
  request.kind === "lease-renew" || request.kind === "lease-time-to-live" || request.kind === "member-promote";

/** A request to another member. */
export type PeerRequest =
  | LeaderRequest
  /** Checks whether the peer can accept a snapshot from member `id` now. */
  | { readonly kind: "snapshot-offer"; readonly id: bigint }
  /** Probes the peer's storage. The response is `done`, or `failed` with a comma-separated list of problems. */
  | { readonly kind: "health" }
  /** Requests the hash of all keys at a revision. The response is `key-hash-pending` until it has been computed. */
  | { readonly kind: "key-hash"; readonly revision: number }
  /** Requests the hash that the peer computed when it compacted to a revision. */
  | { readonly kind: "compaction-hash"; readonly revision: number }
  | CheckRequest;

/** A request that only a peer with a known build understands; see {@link Transport.buildOf}. */
export type CheckRequest =
  /** Requests the hash of what the entries in [first, last] did. It is `key-hash-pending` until they are applied. */
  | { readonly kind: "outcome-hash"; readonly first: number; readonly last: number }
  /** Requests a scrub that begins after the first request with this `id`. It is `key-hash-pending` until it ends. */
  | { readonly kind: "scrub"; readonly id: bigint }
  /** Tells member `id` that a majority has other data. The response is `done` if it stops. */
  | { readonly kind: "outvoted"; readonly id: bigint };

export type PeerResponse =
  /** `ttlSeconds` is 0 if the lease does not exist. */
  | { readonly kind: "lease-renewed"; readonly ttlSeconds: number }
  /** `grantedTtlSeconds` is 0 if the lease does not exist. */
  | { readonly kind: "lease-time"; readonly grantedTtlSeconds: number; readonly remainingSeconds: number }
  | { readonly kind: "done" }
  | ({ readonly kind: "key-hash" } & KeyHash)
  | { readonly kind: "key-hash-pending" }
  | { readonly kind: "outcome-hash"; readonly hash: number }
  /** The request failed. `code` is usually a ReplicaError or StateError code. */
  | { readonly kind: "failed"; readonly code: string };

/**
 * Whether a message belongs to the stream of log entries, which can saturate a link. Empty appends do too, because a
 * follower rejects one that overtakes its predecessors. A commit offer is of no use before its entries, and shares a frame
 * with the next ones.
 */
export const isBulk = ({ type }: Message): boolean =>
  type === "append" || type === "propose" || type === "commit-offer";

export interface Transport {
  /**
   * Sends messages without blocking. They may be lost. Bulk messages ({@link isBulk}) stay in order, and so do the others,
   * which never wait behind bulk messages.
   */
  send(messages: readonly Message[]): void;
  /**
   * Sets the current peers and leader, and closes connections to removed members. The connection to a removed leader
   * stays open, because it needs acknowledgements in order to step down and transfer leadership.
   */
  setPeers(peers: readonly PeerAddress[], leader?: bigint): void;
  /**
   * Sends a request to a peer.
   *
   * @throws ReplicaError `no-leader` if the peer is unreachable, `timed-out`
   */
  call(to: bigint, request: PeerRequest): Promise<PeerResponse>;
  /** Sends a snapshot and its message to `message.to`. Resolves when the peer has stored it completely. */
  sendSnapshot(message: SnapshotMessage, snapshot: OutgoingSnapshot): Promise<void>;
  /** Returns the age of the connection to a peer, in milliseconds, or undefined if it is disconnected. */
  connectedMs(id: bigint): number | undefined;
  /** Whether a peer is connected, and has reported that it decodes messages of this type. */
  decodes(id: bigint, type: MessageType): boolean;
  /** Whether a peer runs the same build as this member. Undefined if it is disconnected or too old to report its build. */
  buildOf?(id: bigint): "same" | "other" | undefined;
  /** For each peer that has reported its wall clock, returns that time minus this member's monotonic time. */
  wallClockOffsetsMs?(): readonly number[];
  /** Idempotent. */
  close(): Promise<void>;
}

/** The replica's callbacks for everything that a transport receives. */
export interface PeerHandler {
  onMessage(message: Message): void;
  /** Handles a request from a peer. Expected errors are returned as a `failed` response. */
  onRequest(request: PeerRequest): Promise<PeerResponse>;
  /** Returns the writer for an incoming snapshot, or undefined if none can be accepted now. */
  openSnapshot(message: SnapshotMessage): SnapshotWriter | undefined;
  /** Called with a complete, verified snapshot. The replica takes ownership of the file. */
  onSnapshot(message: SnapshotMessage, file: SnapshotFile): void;
  /** Called when messages to a peer cannot be delivered. */
  onUnreachable(id: bigint): void;
  /**
   * Called when the connection to a peer has closed and a redial is refused, which suggests that its process has
   * exited. This is only a hint: a firewall can cause it too.
   */
  onRefused(id: bigint): void;
  /**
   * Called on each new connection to a peer. Earlier messages may have been lost; those sent now are delivered first.
   */
  onConnected(id: bigint): void;
  /** Called when a peer reports that this member was removed from the cluster. */
  onRemoved(): void;
  /** Whether the peer was removed and must be rejected. A removed leader is accepted until it has stepped down. */
  isRemoved(id: bigint): boolean;
}
