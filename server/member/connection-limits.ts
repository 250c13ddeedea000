// Connections that each of the member's ports may have: together so few that files, other members and threads always get
// a descriptor. A member whose store cannot open one ends, and takes everybody's connections with it.
import { StartError } from "../datadir/identity.ts";

export interface ConnectionShares {
  readonly clients: number;
  readonly metrics: number;
  readonly peers: number;
}

/**
 * What is opened after the ports: files of log and snapshots, two of each at a time, and those that are read for others;
 * the store's thread; connections to other members.
 */
const reserved = 48;
const most: ConnectionShares = { clients: 20_000, metrics: 1_000, peers: 1_000 };
/** Two for each member of a large cluster, and a few scrapers. */
const least: ConnectionShares = { clients: 8, metrics: 4, peers: 16 };

/**
 * @param descriptors What the process may have open, and has open before its first port is.
 * @throws StartError when too little is left to serve anybody.
 */
export function shareConnections(descriptors: { readonly max: number; readonly inUse: number }): ConnectionShares {
  const left = descriptors.max - descriptors.inUse - reserved;
  const shareOf = (port: "metrics" | "peers"): number =>
    Math.max(least[port], Math.min(most[port], Math.floor(left / 8)));
  const [metrics, peers] = [shareOf("metrics"), shareOf("peers")];
  const clients = Math.min(most.clients, left - metrics - peers);
  if (clients < least.clients) {
    const needed = descriptors.inUse + reserved + least.clients + least.metrics + least.peers;
    throw new StartError(
      `this process may have ${descriptors.max} files open, and needs at least ${needed}, better thousands: ` +
        "raise the limit before the start (ulimit -n 65536; LimitNOFILE=65536 in a systemd unit)",
    );
  }
  return { clients, metrics, peers };
}
