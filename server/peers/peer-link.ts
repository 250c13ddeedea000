// The outgoing connections to one peer, which are re-established whenever one fails. Each member sends over the
// connections that it dialed, and receives through its listener.
//
// Log entries have their own connection. On a saturated link they queue for seconds, mostly in the kernel, where nothing
// can overtake them. Heartbeats, votes, acknowledgements, reads and lease renewals use the control connection.

import type { StructuredLogger } from "../../lib/log/logger.ts";
import type { Counter, Gauge, Histogram, Metrics } from "../../lib/metrics.ts";
import type { SeededRandom } from "../../lib/seeded-random.ts";
import { type Backoff, backoffMs } from "../../lib/time/backoff.ts";
import type { Timer } from "../../lib/time/clock.ts";
import type { Message, SnapshotMessage } from "../core/raft/message.ts";
import { ReplicaError } from "../core/replica/errors.ts";
import { isBulk, type PeerRequest, type PeerResponse } from "../core/replica/transport.ts";
import type { OutgoingSnapshot } from "../core/wal/snapshot-store.ts";
import { ByteReader, PeerProtocolError } from "./byte-buffer.ts";
import { type Dialled, type DialOptions, dial, isConnectionRefused } from "./dial.ts";
import type { Hello, HelloPurpose } from "./hello.ts";
import { isDecodable, readResponse, writeMessage, writeRequest } from "./message-codec.ts";
import { PeerConnection } from "./peer-connection.ts";
import type { PeerVerifier } from "./peer-verifier.ts";
import type { PeerVersions, VersionReport } from "./peer-versions.ts";
import { sendSnapshot } from "./snapshot-stream.ts";
import type { PeerTimeouts } from "./timeouts.ts";

/** The options that all links of a member share. */
export interface PeerLinkContext extends Omit<DialOptions, "timeoutMs"> {
  readonly clusterId: bigint;
  readonly ownId: bigint;

  /** This member's peer URLs. */
  readonly ownPeerUrls: () => readonly string[];
  /** This member's `--initial-advertise-peer-urls`, which may differ from its peer URLs. */
  readonly advertisedUrls?: readonly string[];
  /** Whether this process has recorded that it is a copy of the member. */
  readonly isCopy?: () => boolean;
  readonly peerVerifier: PeerVerifier;
  readonly versions: PeerVersions;
  readonly timeouts: PeerTimeouts;
  readonly logger: StructuredLogger;
  readonly metrics: Metrics;
  readonly random: SeededRandom;
  /** Called when a peer reports that this member was removed from the cluster. */
  readonly onRemoved: (url: string) => void;
  readonly onUnreachable: (id: bigint) => void;
  /** Called for the first refused redials of the URL whose connection was just lost. */
  readonly onRefused: (id: bigint) => void;
  /** Called when a connection is established, before anything is sent on it. */
  readonly onConnected: (id: bigint) => void;
}

const reconnectBackoff: Backoff = { initialMs: 20, maxMs: 1000 };
/** Only a connection that lasted this long is redialed immediately, which prevents a busy loop. */
const stableMs = 100;
/** Refused dials are reported for about a second after a connection is lost. By then, Raft has had the hint. */
const maxRejectionsReported = 7;
/** A pong that took longer than this is too imprecise to report the peer's clock. */
const maxClockSampleMs = 1000;
/** Target frame size for batching messages. The receiver limits the frame size and buffers each frame whole. */
const targetFrameBytes = 1024 * 1024;
/** Maximum number of distinct failures that are logged between two successful connections. */
const maxReports = 16;

interface Connected {
  readonly kind: "connected";
  readonly control: PeerConnection;
  readonly bulk: PeerConnection;
  readonly sinceMs: number;
  readonly versions: VersionReport;
}

type LinkState = { readonly kind: "connecting" } | Connected | { readonly kind: "closed" };

export class PeerLink {
  readonly peerUrls: readonly string[];
  readonly #context: PeerLinkContext;
  readonly #peerId: bigint;
  readonly #random: SeededRandom;
  readonly #sentBytes: Counter;
  /** Counts failed connection attempts too, because followers send each other no messages that could fail. */
  readonly #failures: Counter;
  readonly #isActive: Gauge;
  readonly #roundTrips: Histogram;
  #state: LinkState = { kind: "connecting" };
  #urlIndex = 0;
  #failedAttempts = 0;
  /** The URL of the most recently lost connection. */
  #lostUrl: string | undefined;
  /** Whether the last dial was refused and the next has not started. */
  #isRefused = false;
  /** Whether {@link PeerLink.reconnect} was called after the current dial started. */
  #isDialStale = false;
  /** Failures logged since the last successful connection, so that each is logged only once. */
  readonly #reported = new Set<string>();
  #timer: Timer | undefined;
  #wallClockOffsetMs: number | undefined;
  #lastRequestId = 0;
  readonly #requests = new Map<number, PromiseWithResolvers<PeerResponse>>();

  constructor(context: PeerLinkContext, peerId: bigint, peerUrls: readonly string[]) {
    this.#context = context;
    this.#peerId = peerId;
    this.peerUrls = peerUrls;
    this.#random = context.random.fork(`link ${peerId}`);
    const labels = { To: peerId.toString(16) };
    this.#sentBytes = context.metrics.counter("etcd_network_peer_sent_bytes_total", labels);
    this.#failures = context.metrics.counter("etcd_network_peer_sent_failures_total", labels);
    this.#roundTrips = context.metrics.histogram("etcd_network_peer_round_trip_time_seconds", labels);
    this.#isActive = context.metrics.gauge("etcd_network_active_peers", {
      Local: context.ownId.toString(16),
      Remote: labels.To,
    });
    this.#isActive.set(0);
    this.#connect();
  }

  /** Age of the current connection; undefined while disconnected. */
  get connectedMs(): number | undefined {
    return this.#state.kind === "connected" ? this.#context.clock.nowMs() - this.#state.sinceMs : undefined;
  }

  /** What the connected peer has reported in its handshake; undefined without a connection. */
  get versions(): VersionReport | undefined {
    return this.#state.kind === "connected" ? this.#state.versions : undefined;
  }

  /** The peer's wall clock minus this member's monotonic clock, as of the last pong; undefined before the first. */
  get wallClockOffsetMs(): number | undefined {
    return this.#wallClockOffsetMs;
  }

  /** Sends messages, or drops them if the peer is disconnected or the send buffer is full. */
  send(messages: readonly Message[]): void {
    if (this.#state.kind !== "connected") {
      this.#failures.add(messages.length);
      this.#context.onUnreachable(this.#peerId);
      return;
    }
    const { control, bulk, versions } = this.#state;
    // During a rolling upgrade, the peer may not know a hint, which Raft can do without.
    const known = messages.filter(({ type }) => isDecodable(type, versions.messageTypes));
    this.#sendOn(
      control,
      known.filter((message) => !isBulk(message)),
    );
    this.#sendOn(bulk, known.filter(isBulk));
  }

  #sendOn(connection: PeerConnection, messages: readonly Message[]): void {
    for (let at = 0; at < messages.length;) {
      const sentBytes = connection.send("messages", (writer) => {
        do writeMessage(writer, messages[at++] as Message);
        while (at < messages.length && writer.length < targetFrameBytes);
      });
      this.#sentBytes.add(sentBytes);
      if (sentBytes > 0) continue;
      this.#failures.add(messages.length - at);
      this.#context.onUnreachable(this.#peerId);
      return;
    }
  }

  /** @throws ReplicaError `no-leader` if the peer is unreachable or disconnects before responding, or `timed-out`. */
  call(request: PeerRequest): Promise<PeerResponse> {
    const state = this.#state;
    if (state.kind !== "connected") {
      this.#failures.add(1);
      return Promise.reject(new ReplicaError("no-leader", "peer is unreachable"));
    }
    const id = ++this.#lastRequestId;
    const answer = Promise.withResolvers<PeerResponse>();
    this.#requests.set(id, answer);
    const timer = this.#context.clock.setTimer(this.#context.timeouts.requestMs, () => {
      this.#requests.delete(id);
      answer.reject(new ReplicaError("timed-out"));
    });
    const sentBytes = state.control.send("request", (writer) => {
      writer.uint32(id);
      writeRequest(writer, request);
    });
    this.#sentBytes.add(sentBytes);
    if (sentBytes === 0) {
      this.#failures.add(1);
      this.#requests.delete(id);
      answer.reject(new ReplicaError("no-leader", "peer send buffer is full"));
    }
    return answer.promise.finally(() => timer.cancel());
  }

  /** Closes the connection, or the one that is being dialed once it is established. The link then dials again. */
  reconnect(reason: Error): void {
    this.#isDialStale = true;
    if (this.#state.kind === "connected") this.#state.control.close(reason);
  }

  /** Call when the peer is known to be listening again. Skips the backoff, so that an election can reach the peer. */
  redialIfRefused(): void {
    if (!this.#isRefused || this.#state.kind !== "connecting") return;
    this.#timer?.cancel();
    this.#connect();
  }

  /** Sends a snapshot over a separate connection, so that it does not delay heartbeats. */
  async sendSnapshot(message: SnapshotMessage, snapshot: OutgoingSnapshot): Promise<void> {
    try {
      await sendSnapshot(await this.#dial("snapshot", this.#url), message, snapshot, this.#context.clock);
    } catch (error) {
      this.#failures.add(1);
      throw error;
    }
    this.#sentBytes.add(snapshot.sentBytes);
  }

  /** The URL in use, or the next one to try. */
  get #url(): string {
    const { peerUrls } = this;
    return peerUrls[this.#urlIndex % Math.max(1, peerUrls.length)] ?? "";
  }

  /** @throws PeerProtocolError if the connection fails or the peer fails verification. */
  async #dial(purpose: HelloPurpose, url: string): Promise<Dialled> {
    const { clusterId, ownId: from, peerVerifier, versions, ownPeerUrls, clock, tls, timeouts } = this.#context;
    const to = this.#peerId;
    await peerVerifier.ready;
    // WAL replay may have removed the peer meanwhile.
    if (this.#state.kind === "closed") throw new PeerProtocolError("peer link is closed");
    const { directoryId, historyId } = peerVerifier.identity;
    const hello: Hello = {
      purpose,
      clusterId,
      from,
      to,
      directoryId,
      historyId,
      peerUrls: ownPeerUrls(),
      advertisedUrls: this.#context.advertisedUrls,
      ...(this.#context.isCopy?.() && { isCopy: true }),
      versions: versions.own,
    };
    const dialled = await dial(url, hello, { clock, tls, timeoutMs: timeouts.dialMs });
    const { response: answer, socket } = dialled;
    if (answer.kind === "refused" && "versions" in answer) versions.onRejectedBy(answer.versions);
    if (answer.kind !== "welcome") return dialled;
    try {
      const rejection = await peerVerifier.admit({ ...answer, memberId: to });
      if (rejection !== undefined) throw new PeerProtocolError(`peer failed verification: ${rejection}`);
      peerVerifier.onAdmittedBy(to);
      return dialled;
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }

  /**
   * Dials the two connections in turn, so that a peer that is down or rejects this member gets only one attempt. A lost
   * link is first redialed in parallel, because two handshakes over a slow link outlast the election timeout. If a
   * handshake is rejected, the result has that one as `control`, and no `bulk`.
   */
  async #dialBoth(url: string): Promise<{ readonly control: Dialled; readonly bulk?: Dialled }> {
    const dialing = this.#dial("stream", url);
    const early = this.#lostUrl !== undefined && this.#failedAttempts === 0 ? this.#dial("stream", url) : undefined;
    // The second connection is of no use without the first, whose failure is the one to report.
    const settled = early?.catch(() => undefined);
    const discardEarly = (): void => void settled?.then((bulk) => bulk?.socket.destroy());
    const control = await dialing.catch((error: unknown) => {
      discardEarly();
      throw error;
    });
    if (control.response.kind !== "welcome") {
      discardEarly();
      return { control };
    }
    try {
      const bulk = await (early ?? this.#dial("stream", url));
      if (bulk.response.kind === "welcome" && !control.socket.destroyed && !bulk.socket.destroyed)
        return { control, bulk };
      control.socket.destroy();
      return { control: bulk };
    } catch (error) {
      control.socket.destroy();
      throw error;
    }
  }

  #connect(): void {
    const url = this.#url;
    this.#isRefused = false;
    this.#isDialStale = false;
    this.#dialBoth(url).then(
      ({ control, bulk }) => this.#onDialled(url, control, bulk),
      (error: unknown) => {
        this.#onFailed(url, String((error as Error).message));
        if (isConnectionRefused(error)) this.#onRefused(url);
      },
    );
  }

  /**
   * Reports a refused redial of the lost URL as a hint that the peer has exited. Other failures prove nothing: a live
   * peer closes connections at its limit or when certificates change, and may never have listened on its other URLs.
   */
  #onRefused(url: string): void {
    if (this.#state.kind === "closed") return;
    this.#isRefused = true;
    if (url === this.#lostUrl && this.#failedAttempts <= maxRejectionsReported) this.#context.onRefused(this.#peerId);
  }

  #onDialled(url: string, control: Dialled, bulk: Dialled | undefined): void {
    const answer = control.response;
    const discard = (): void => {
      control.socket.destroy();
      bulk?.socket.destroy();
    };
    if (this.#state.kind === "closed") {
      discard();
      return;
    }
    if (answer.kind !== "welcome" || bulk === undefined) {
      discard();
      const other = answer.kind === "welcome" ? "connection closed" : "unexpected handshake response";
      const reason = answer.kind === "refused" ? answer.reason : other;
      if (reason === "removed") this.#context.onRemoved(url);
      if (reason === "emptied" || reason === "other-history" || reason === "superseded")
        this.#context.peerVerifier.onRejectedBy(this.#peerId, reason);
      this.#onFailed(url, `refused: ${reason}`);
      return;
    }
    if (this.#isDialStale) {
      // The peer was verified against the previous CRL.
      discard();
      this.#connect();
      return;
    }
    const { clock, logger, timeouts } = this.#context;
    logger.log("info", "connected to peer", { peer: this.#peerId.toString(16), url });
    this.#failedAttempts = 0;
    this.#reported.clear();
    const shared = {
      clock,
      silenceMs: timeouts.silenceMs,
      onClosed: (reason: Error | undefined, wasSilent: boolean) => this.#onClosed(state, url, reason, wasSilent),
    };
    const state: Connected = {
      kind: "connected",
      control: new PeerConnection(control, {
        ...shared,
        onResponse: (payload) => this.#onResponse(payload),
        onPong: (payload, pingedMs) => this.#onPong(payload, pingedMs),
      }),
      bulk: new PeerConnection(bulk, shared),
      sinceMs: clock.nowMs(),
      versions: answer.versions,
    };
    this.#state = state;
    this.#isActive.set(1);
    this.#context.onConnected(this.#peerId);
  }

  #onPong(payload: Buffer, pingedMs: number): void {
    const roundTripMs = this.#context.clock.nowMs() - pingedMs;
    this.#roundTrips.observe(roundTripMs / 1000);
    if (roundTripMs <= maxClockSampleMs)
      this.#wallClockOffsetMs = new ByteReader(payload).number() - (pingedMs + roundTripMs / 2);
  }

  #onResponse(payload: Buffer): void {
    const reader = new ByteReader(payload);
    const id = reader.uint32();
    // Decode before deleting: if decoding throws, closing the connection must still reject the request.
    this.#requests.get(id)?.resolve(readResponse(reader));
    this.#requests.delete(id);
  }

  #onClosed(state: Connected, url: string, reason: Error | undefined, wasSilent: boolean): void {
    if (this.#state !== state) return;
    // Redial the same URL at once only if it was stable and did not go silent. Otherwise, try the next URL.
    const redialsNow = this.#context.clock.nowMs() - state.sinceMs >= stableMs && !wasSilent;
    this.#state = { kind: "connecting" };
    state.control.close();
    state.bulk.close();
    this.#lostUrl = url;
    this.#failRequests();
    this.#onFailed(url, reason?.message ?? "connection closed", redialsNow);
  }

  #failRequests(): void {
    for (const request of this.#requests.values()) {
      request.reject(new ReplicaError("no-leader", "connection closed before the response"));
    }
    this.#requests.clear();
  }

  /** @param redialsNow Whether to dial the same URL again immediately, instead of the next one after a backoff. */
  #onFailed(url: string, reason: string, redialsNow = false): void {
    if (this.#state.kind === "closed") return;
    const { clock, logger } = this.#context;
    const report = `${url} ${reason}`;
    if (!this.#reported.has(report) && this.#reported.size < maxReports) {
      this.#reported.add(report);
      logger.log("warn", "peer is unreachable", { peer: this.#peerId.toString(16), url, reason });
    }
    this.#isActive.set(0);
    this.#failures.add(1);
    this.#context.onUnreachable(this.#peerId);
    this.#timer?.cancel();
    if (redialsNow) {
      this.#connect();
      return;
    }
    this.#urlIndex++;
    // The jitter keeps members that lost the same peer from reconnecting in lockstep.
    const delayMs = backoffMs(reconnectBackoff, ++this.#failedAttempts, this.#random);
    this.#timer = clock.setTimer(delayMs, () => this.#connect());
  }

  close(): void {
    const state = this.#state;
    if (state.kind === "closed") return;
    this.#state = { kind: "closed" };
    this.#isActive.set(0);
    this.#timer?.cancel();
    if (state.kind === "connected") {
      state.control.close();
      state.bulk.close();
    }
    this.#failRequests();
  }
}
