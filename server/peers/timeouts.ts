// The timeouts of peer connections. An operator adapts a cluster to a slow network by raising the election timeout, so
// every wait for a peer grows with it. They allow for a round trip of half an election timeout.

export interface PeerTimeouts {
  /** For a dialer: TCP, TLS and the handshake, which take up to four round trips. */
  readonly dialMs: number;
  /** For a listener: each of TLS, the address check and the handshake. */
  readonly acceptMs: number;
  /** A connection is closed after this long without a frame, because the peer may have died without closing it. */
  readonly silenceMs: number;
  /** For the response to a request. The peer may have to wait for a quorum, within its own request timeout. */
  readonly requestMs: number;
}

export function peerTimeouts(electionTimeoutMs: number): PeerTimeouts {
  const scaleMs = Math.max(1000, electionTimeoutMs);
  return {
    dialMs: 1000 + 2 * scaleMs,
    acceptMs: 3000 + 2 * scaleMs,
    silenceMs: 3000 + 2 * scaleMs,
    requestMs: 5000 + 3 * scaleMs,
  };
}
