// Derives a connection limit for each listener from the file descriptor limit, leaving enough descriptors for files,
// peers and worker threads. Running out of descriptors in the store would stop the member.
import { StartError } from "../lifecycle/datadir/identity.ts";

export interface ConnectionLimits {
  readonly clients: number;
  readonly metrics: number;
  readonly peers: number;
}

/**
 * Descriptors reserved for use after startup: WAL and snapshot files (two of each, plus those read for followers), the
 * store's worker thread and outgoing peer connections.
 */
const reserved = 48;
const most: ConnectionLimits = { clients: 20_000, metrics: 1_000, peers: 1_000 };
/** Enough for two connections from each member of a large cluster, and a few metrics scrapers. */
const least: ConnectionLimits = { clients: 8, metrics: 4, peers: 16 };

/**
 * @param descriptors The process's descriptor limit, and the number in use before any listener is opened.
 * @param maxClients The number of client connections that the memory budget allows.
 * @throws StartError if too few remain to serve clients.
 */
export function connectionLimits(
  descriptors: { readonly max: number; readonly inUse: number },
  maxClients = most.clients,
): ConnectionLimits {
  const left = descriptors.max - descriptors.inUse - reserved;
  const shareOf = (port: "metrics" | "peers"): number =>
    Math.max(least[port], Math.min(most[port], Math.floor(left / 8)));
  const [metrics, peers] = [shareOf("metrics"), shareOf("peers")];
  const clients = Math.min(most.clients, left - metrics - peers);
  if (clients < least.clients) {
    const needed = descriptors.inUse + reserved + least.clients + least.metrics + least.peers;
    throw new StartError(
      `the file descriptor limit of ${descriptors.max} is too low: at least ${needed} are required; ` +
        "raise the limit (ulimit -n 65536, or LimitNOFILE=65536 in a systemd unit)",
    );
  }
  return { clients: Math.min(clients, maxClients), metrics: Math.min(metrics, Math.floor(maxClients / 8)), peers };
}
