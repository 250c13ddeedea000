// The replica's `Transport` over TCP, with one link to each peer.

import type { Message, MessageType, SnapshotMessage } from "../core/raft/message.ts";
import { ReplicaError } from "../core/replica/errors.ts";
import type { PeerAddress, PeerRequest, PeerResponse, Transport } from "../core/replica/transport.ts";
import type { OutgoingSnapshot } from "../core/wal/snapshot-store.ts";
import { isDecodable } from "./message-codec.ts";
import { PeerLink, type PeerLinkContext } from "./peer-link.ts";

export interface PeerTransportOptions extends PeerLinkContext {
  /** URLs that are dialed before a peer's registered ones. */
  readonly movedMembers?: readonly PeerAddress[] | undefined;
}

/** Maximum number of links to peers that are not in the member list. Clusters have fewer members than this. */
const maxUnlisted = 16;

export class PeerTransport implements Transport {
  readonly #options: PeerTransportOptions;
  readonly #links = new Map<bigint, PeerLink>();
  /** Linked peers that were not passed to {@link PeerTransport.setPeers}, oldest first. */
  readonly #unlisted = new Set<bigint>();
  #isClosed = false;
  #isCopy = false;

  constructor(options: PeerTransportOptions) {
    this.#options = { ...options, isCopy: () => this.#isCopy };
  }

  setPeers(peers: readonly PeerAddress[], leader?: bigint): void {
    if (this.#isClosed) return;
    const ids = new Set(peers.map(({ id }) => id));
    for (const [id, link] of this.#links) {
      if (ids.has(id)) this.#unlisted.delete(id);
      if (ids.has(id) || id === leader || this.#unlisted.has(id)) continue;
      link.close();
      this.#links.delete(id);
    }
    for (const { id, peerUrls: registered } of peers) {
      const moved = this.#options.movedMembers?.find((member) => member.id === id)?.peerUrls ?? [];
      const peerUrls = [...new Set([...moved, ...registered])];
      const link = this.#links.get(id);
      if (link !== undefined && link.peerUrls.join() === peerUrls.join()) continue;
      link?.close();
      this.#links.set(id, new PeerLink(this.#options, id, peerUrls));
    }
  }

  /**
   * Adds a link to a peer that has connected to this member. A peer that was added while this member lagged is not in
   * its member list yet, but may be the leader. Without responses, it could never bring this member up to date. An
   * existing link stops waiting for the peer to come back.
   */
  onPeerConnected({ id, peerUrls }: PeerAddress): void {
    this.#links.get(id)?.redialIfRefused();
    if (this.#isClosed || id === this.#options.ownId || this.#links.has(id) || peerUrls.length === 0) return;
    for (const oldest of this.#unlisted) {
      if (this.#unlisted.size < maxUnlisted) break;
      this.#links.get(oldest)?.close();
      this.#links.delete(oldest);
      this.#unlisted.delete(oldest);
    }
    this.#unlisted.add(id);
    this.#links.set(id, new PeerLink(this.#options, id, peerUrls));
  }

  send(messages: readonly Message[]): void {
    const byMember = Map.groupBy(messages, ({ to }) => to);
    for (const [id, list] of byMember) this.#links.get(id)?.send(list);
  }

  async call(to: bigint, request: PeerRequest): Promise<PeerResponse> {
    const link = this.#links.get(to);
    if (link === undefined) throw new ReplicaError("no-leader", "unknown member");
    return link.call(request);
  }

  async sendSnapshot(message: SnapshotMessage, snapshot: OutgoingSnapshot): Promise<void> {
    const link = this.#links.get(message.to);
    if (link === undefined) throw new ReplicaError("no-leader", "unknown member");
    await link.sendSnapshot(message, snapshot);
  }

  connectedMs(id: bigint): number | undefined {
    return this.#links.get(id)?.connectedMs;
  }

  wallClockOffsetsMs(): readonly number[] {
    return [...this.#links.values()].flatMap((link) => link.wallClockOffsetMs ?? []);
  }

  /** Dials every peer again, which checks its certificate against the current CRL. */
  reconnect(): void {
    for (const link of this.#links.values()) link.reconnect(new Error("the peer TLS files were reloaded"));
  }

  /** Tells the peers whether this process is a copy of the member. Only a handshake can, so a change dials them again. */
  declareCopy(isCopy: boolean): void {
    if (isCopy === this.#isCopy) return;
    this.#isCopy = isCopy;
    const reason = new Error(isCopy ? "this process was found to be a copy" : "the markers of a copy were deleted");
    for (const link of this.#links.values()) link.reconnect(reason);
  }

  decodes(id: bigint, type: MessageType): boolean {
    const versions = this.#links.get(id)?.versions;
    return versions !== undefined && isDecodable(type, versions.messageTypes);
  }

  buildOf(id: bigint): "same" | "other" | undefined {
    const build = this.#links.get(id)?.versions?.build;
    if (build === undefined) return undefined;
    return build === this.#options.versions.own.build ? "same" : "other";
  }

  /** The highest feature version that a connected peer supports; undefined without a connection. */
  maxFeatureVersionOf(id: bigint): number | undefined {
    return this.#links.get(id)?.versions?.max;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const link of this.#links.values()) link.close();
    this.#links.clear();
    this.#unlisted.clear();
  }
}
