// Dispatches messages, requests and connection events from other members to the parts of the replica.
import type { RawNode } from "../raft/raw-node.ts";
import type { LeaderForwarder } from "./leader-forwarder.ts";
import type { CorruptionChecks } from "./maintenance/corruption-checks.ts";
import type { MemberHealth } from "./member-health.ts";
import type { MembershipChanges } from "./membership/changes.ts";
import type { ProposalRoute } from "./proposals/route.ts";
import type { ReadyLoop } from "./ready-loop.ts";
import type { SnapshotInstaller } from "./snapshot/snapshot-installer.ts";
import type { Snapshotter } from "./snapshot/snapshotter.ts";
import type { PeerHandler } from "./transport.ts";

export interface PeerHandlerOptions {
  readonly node: RawNode;
  readonly readyLoop: ReadyLoop;
  readonly route: ProposalRoute;
  readonly membership: MembershipChanges;
  readonly leaderForwarder: LeaderForwarder;
  readonly health: MemberHealth;
  readonly checks: CorruptionChecks;
  readonly snapshotter: Snapshotter;
  readonly installer: SnapshotInstaller;
  readonly isClosed: () => boolean;
  readonly onRemoved: () => void;
  /** Raft threw while handling a message. Its state may be half updated, so this is never a connection error. */
  readonly onFailed: (error: unknown) => void;
}

export function createPeerHandler(options: PeerHandlerOptions): PeerHandler {
  const { node, snapshotter, isClosed } = options;
  return {
    onMessage: (message) => {
      if (isClosed()) return;
      try {
        node.step(message);
      } catch (error) {
        options.onFailed(error);
      }
      options.readyLoop.schedule();
    },
    onRequest: async (request) => {
      if (request.kind === "health") return options.health.handleProbe();
      if (request.kind === "snapshot-offer") return snapshotter.handleOffer();
      return "revision" in request ? options.checks.handle(request) : options.leaderForwarder.handle(request);
    },
    openSnapshot: (message) => snapshotter.openIncoming(message),
    onSnapshot: (message, file) => {
      try {
        options.installer.onReceived(message, file);
      } catch (error) {
        options.onFailed(error);
      }
    },
    onUnreachable: (id) => {
      if (!isClosed()) node.reportUnreachable(id);
    },
    onConnected: (id) => options.route.onConnected(id),
    onRemoved: options.onRemoved,
    isRemoved: (id) => options.membership.isRemoved(id),
  };
}
