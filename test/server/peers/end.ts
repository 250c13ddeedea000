// One side of a peer connection, over real sockets.
import assert from "node:assert/strict";
import { silentLogger } from "../../../lib/log/logger.ts";
import { type Metrics, noMetrics } from "../../../lib/metrics.ts";
import { createRandom } from "../../../lib/seeded-random.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import type { Message } from "../../../server/core/raft/message.ts";
import type { PeerHandler } from "../../../server/core/replica/transport.ts";
import { supportedFeatureVersions } from "../../../server/core/state/feature-version.ts";
import { KnownDirectories } from "../../../server/peers/known-directories.ts";
import { PeerListener } from "../../../server/peers/peer-listener.ts";
import { PeerTransport } from "../../../server/peers/peer-transport.ts";
import { PeerVerifier } from "../../../server/peers/peer-verifier.ts";
import { PeerVersions } from "../../../server/peers/peer-versions.ts";
import { peerTimeouts } from "../../../server/peers/timeouts.ts";
import { MemoryDisk } from "../../../server/testing/memory-disk.ts";

const clusterId = 7n;
const logger = silentLogger;

export interface EndOptions {
  readonly clock?: Clock;
  readonly electionTimeoutMs?: number;
}

/** Opens a peer listener and a transport. */
export async function openEnd(
  ownId: bigint,
  onMessage: (message: Message, transport: PeerTransport) => void,
  onConnected: (transport: PeerTransport) => void = () => undefined,
  metrics: Metrics = noMetrics,
  { clock = systemClock, electionTimeoutMs = 1000 }: EndOptions = {},
) {
  const timeouts = peerTimeouts(electionTimeoutMs);
  const peerUrls: string[] = [];
  /** The peer of each reported refusal. */
  const refusals: bigint[] = [];
  const disk = new MemoryDisk({ random: createRandom(1) });
  const directories = await KnownDirectories.open(disk, "/", () => ownId);
  await directories.setRegistered();
  const peerVerifier = new PeerVerifier({
    memberId: ownId,
    directories,
    otherVoters: [],
    publishedDirectoryOf: () => 0n,
    historyId: () => 0n,
    wasRemoved: () => false,
    onSuperseded: () => undefined,
    ready: Promise.resolve(),
    clock: systemClock,
    logger: silentLogger,
  });
  const versions = new PeerVersions({
    supported: supportedFeatureVersions,
    current: () => 1,
    onFailed: assert.ifError,
  });
  const transport: PeerTransport = new PeerTransport({
    clusterId,
    ownId,
    clock,
    logger,
    metrics,
    random: createRandom(Number(ownId)),
    timeouts,
    ownPeerUrls: () => peerUrls,
    peerVerifier,
    versions,
    onUnreachable: () => undefined,
    onRefused: (id) => refusals.push(id),
    onConnected: () => onConnected(transport),
    onRemoved: () => undefined,
  });
  const handler = {
    onMessage: (message: Message) => onMessage(message, transport),
    onRequest: async () => ({ kind: "done" }),
    isRemoved: () => false,
  } as Partial<PeerHandler> as PeerHandler;
  const listener = new PeerListener({
    clusterId,
    ownId,
    clock,
    logger,
    metrics,
    handler,
    peerVerifier,
    versions,
    timeouts,
    maxConnections: 10,
    members: () => [],
    onCaller: (caller) => transport.onPeerConnected(caller),
  });
  peerUrls.push(await listener.listen("http://127.0.0.1:0"));
  return { peerUrls, refusals, transport, close: () => Promise.all([transport.close(), listener.close()]) };
}
