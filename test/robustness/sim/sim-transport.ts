// The replica's peer transport over the simulated network: Raft messages and request/response calls. There is one
// instance per process incarnation.

import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { Message, SnapshotMessage } from "../../../server/core/raft/message.ts";
import { ReplicaError } from "../../../server/core/replica/errors.ts";
import {
  isBulk,
  type PeerAddress,
  type PeerHandler,
  type PeerRequest,
  type PeerResponse,
  type Transport,
} from "../../../server/core/replica/transport.ts";
import type { Member } from "../../../server/core/state/cluster/member-codec.ts";
import type { OutgoingSnapshot, SnapshotWriter } from "../../../server/core/wal/snapshot-store.ts";
import { ByteReader, ByteWriter } from "../../../server/peers/byte-buffer.ts";
import { readMessage, writeMessage } from "../../../server/peers/message-codec.ts";
import type { PeerVerifier } from "../../../server/peers/peer-verifier.ts";
import type { Network } from "./network.ts";
import type { Probe } from "./probes.ts";
import type { SimProcess } from "./sim-process.ts";

/** A running member, as seen by its peers. */
export interface Endpoint {
  readonly process: SimProcess;
  readonly handler: PeerHandler;
  readonly startedMs: number;
  /** Resolves when its process exits. */
  readonly ended: Promise<void>;
  readonly transport: SimTransport;
  readonly peerVerifier: PeerVerifier;
  /** Its view of the cluster membership. */
  members(): readonly Member[];
}

export interface SimTransportOptions {
  readonly ownId: bigint;
  readonly process: SimProcess;
  readonly startedMs: number;
  readonly ended: Promise<void>;
  readonly network: Network;
  readonly random: SeededRandom;
  readonly isEncoded: boolean;
  readonly nowMs: () => number;
  readonly handler: () => PeerHandler;
  readonly peerVerifier: PeerVerifier;
  /** Returns the member with this ID if it is running. */
  readonly endpoint: (id: bigint) => Endpoint | undefined;
  readonly onSend: (message: Message) => void;
  readonly onSnapshotsInFlight: (change: number) => void;
  readonly note: (probe: Probe) => void;
}

const timeoutMs = 5000;
const pieceBytes = 2048;
const greetingRetryMs = 100;

/** The delay until a member notices a new connection. */
const reconnectMs = 20;

export class SimTransport implements Transport {
  readonly #options: SimTransportOptions;
  readonly #peers = new Set<bigint>();
  /** Peers for which the most recent message was lost. */
  readonly #silent = new Set<bigint>();
  /** Callers that are not yet known as peers, as in PeerTransport. */
  readonly #strangers = new Set<bigint>();
  /** Peers with a handshake in progress. */
  readonly #greeting = new Set<bigint>();
  /** Peers with a reconnect in progress. As in PeerLink, there is at most one for each peer. */
  readonly #reconnecting = new Set<bigint>();
  #isClosed = false;

  constructor(options: SimTransportOptions) {
    this.#options = options;
  }

  setPeers(peers: readonly PeerAddress[], leader?: bigint): void {
    const isLeaderKept = leader !== undefined && this.#peers.has(leader);
    this.#peers.clear();
    if (isLeaderKept) this.#peers.add(leader);
    for (const { id } of peers) this.#peers.add(id);
    for (const id of this.#peers) if (this.#options.peerVerifier.missing.includes(id)) this.#greet(id);
  }

  /**
   * Repeats the handshake until it is accepted or rejected. It is not repeated per connection: members that have
   * verified each other count as connected.
   */
  #greet(id: bigint): void {
    const { peerVerifier, process, handler } = this.#options;
    if (this.#isClosed || this.#greeting.has(id)) return;
    this.#greeting.add(id);
    const asked = this.#ask(id, async (receiver) => {
      if (receiver.handler.isRemoved(this.#options.ownId)) return "removed";
      const refusal = await receiver.peerVerifier.admit(peerVerifier.identity);
      return refusal ?? receiver.peerVerifier.identity;
    });
    const greeted = asked.then(async (answer) => {
      if (answer === "removed") handler().onRemoved();
      else if (typeof answer === "string") peerVerifier.onRejectedBy(id, answer);
      else if ((await peerVerifier.admit(answer)) === undefined) peerVerifier.onAdmittedBy(id);
    });
    const done = (): void => {
      this.#greeting.delete(id);
      if (peerVerifier.missing.includes(id)) process.clock.setTimer(greetingRetryMs, () => this.#greet(id));
    };
    greeted.then(done, done);
  }

  /** Whether the two members have accepted each other's handshake. */
  #isWelcome(receiver: Endpoint): boolean {
    const { peerVerifier } = this.#options;
    if (!peerVerifier.isReady || !receiver.peerVerifier.isReady) return false;
    const there = receiver.peerVerifier.verify(peerVerifier.identity);
    const here = peerVerifier.verify(receiver.peerVerifier.identity);
    return there === "welcome" && here === "welcome";
  }

  send(messages: readonly Message[]): void {
    if (this.#isClosed) return;
    for (const message of messages) if (this.#knows(message.to)) this.#sendOne(message);
  }

  #knows(id: bigint): boolean {
    return this.#peers.has(id) || this.#strangers.has(id);
  }

  /** As in PeerTransport. */
  meet(id: bigint): void {
    if (this.#peers.has(id) || this.#strangers.has(id)) return;
    this.#options.note("answered a member that it did not know");
    this.#strangers.add(id);
  }

  #sendOne(message: Message): void {
    const { network, random, handler, ownId: from, onSend } = this.#options;
    onSend(message);
    const { to } = message;
    const receiver = this.#options.endpoint(to);
    const arrivals = receiver === undefined ? [] : network.fate(from, to);
    // Only some lost messages are reported, because a half-open connection goes unnoticed.
    if (arrivals.length === 0 && random.below(3) === 0) handler().onUnreachable(to);
    if (arrivals.length === 0) this.#silent.add(to);
    if (receiver === undefined) return;
    if (!this.#isWelcome(receiver)) {
      this.#greet(to);
      return;
    }
    // Delivery resumes over either a new connection or the old, slow one.
    if (arrivals.length > 0 && this.#silent.delete(to) && random.below(4) === 0) this.#reconnect(to);
    const connection = network.connectionOf(from, to);
    const queuedMs = network.transmitMs(from, to, () => ({
      isBulk: isBulk(message),
      sizeBytes: encode(message).length,
    }));
    for (const delayMs of arrivals) {
      const copy = this.#options.isEncoded ? recode(message) : message;
      receiver.process.input(queuedMs + delayMs, () => {
        if (network.connectionOf(from, to) === connection) this.#deliver(receiver, copy);
      });
    }
  }

  #reconnect(id: bigint): void {
    if (this.#reconnecting.has(id)) return;
    this.#reconnecting.add(id);
    this.#options.process.input(reconnectMs, () => {
      this.#reconnecting.delete(id);
      this.#options.handler().onConnected(id);
    });
  }

  #deliver(receiver: Endpoint, message: Message): void {
    const { network, random, ownId, process, handler, note } = this.#options;
    if (network.isCut(ownId, message.to)) return;
    if (receiver.handler.isRemoved(ownId) && random.below(4) === 0) {
      note("removed member told");
      process.input(network.delayMs(), () => handler().onRemoved());
      return;
    }
    receiver.transport.meet(ownId);
    receiver.handler.onMessage(message);
  }

  call(to: bigint, request: PeerRequest): Promise<PeerResponse> {
    return this.#ask(to, (receiver) => receiver.handler.onRequest(request));
  }

  /** Runs `work` in another member's process. The response may be lost. */
  #ask<T>(to: bigint, work: (receiver: Endpoint) => Promise<T>): Promise<T> {
    const { network, process, ownId, random } = this.#options;
    return new Promise((resolve, reject) => {
      const timer = process.clock.setTimer(timeoutMs, () => reject(new ReplicaError("timed-out")));
      const receiver = this.#knows(to) ? this.#options.endpoint(to) : undefined;
      const isReachable = receiver !== undefined && !network.isCut(ownId, to) && !network.isCut(to, ownId);
      if (!isReachable) {
        if (random.below(3) > 0) process.input(network.delayMs(), () => reject(new ReplicaError("no-leader")));
        return;
      }
      const reply = (settle: () => void): void => {
        if (network.isCut(to, ownId)) return;
        process.input(network.delayMs(), () => {
          timer.cancel();
          settle();
        });
      };
      receiver.process.input(network.delayMs(), () => {
        work(receiver).then(
          (value) => reply(() => resolve(value)),
          (error: unknown) => reply(() => reject(error as Error)),
        );
      });
    });
  }

  async sendSnapshot(message: SnapshotMessage, file: OutgoingSnapshot): Promise<void> {
    const { onSnapshotsInFlight, ended } = this.#options;
    onSnapshotsInFlight(1);
    try {
      await Promise.race([this.#sendSnapshot(message, file), ended]);
    } finally {
      onSnapshotsInFlight(-1);
    }
  }

  async #sendSnapshot(message: SnapshotMessage, file: OutgoingSnapshot): Promise<void> {
    const { random, note, ended } = this.#options;
    const { to } = message;
    let writer: SnapshotWriter | undefined;
    let opened: Endpoint | undefined;
    // Once the receiver is finishing the snapshot, it owns the writer and a disconnect has no effect.
    const takeWriter = (): SnapshotWriter | undefined => {
      const taken = writer;
      writer = undefined;
      return taken;
    };
    try {
      await this.#ask(to, async (receiver) => {
        if (!this.#isWelcome(receiver)) throw new Error("refused");
        writer = receiver.handler.openSnapshot(message);
        opened = receiver;
        if (writer === undefined) throw new Error("busy");
        void ended.then(() => giveUp(receiver, takeWriter, 1));
      });
      const target = (): SnapshotWriter => {
        if (this.#options.endpoint(to) !== opened) throw new Error("the connection broke");
        return writer as SnapshotWriter;
      };
      // Corrupt a fixed share of transfers, regardless of size, so that large snapshots eventually arrive.
      let untilDamage = random.below(8) === 0 ? random.below(Math.ceil((file.estimatedBytes + 1) / pieceBytes)) : -1;
      for await (const piece of file.raw(pieceBytes)) {
        const copy = Buffer.from(piece);
        if (untilDamage-- === 0) {
          note("snapshot damaged on its way");
          copy[random.below(copy.length)]! ^= 1 << random.below(8);
        }
        await this.#ask(to, async () => target().addRaw(copy));
      }
      await this.#ask(to, async (receiver) => {
        const finishing = target();
        takeWriter();
        receiver.handler.onSnapshot(recode(message) as SnapshotMessage, await finishing.finishRaw());
      });
    } catch (error) {
      giveUp(opened, takeWriter, timeoutMs);
      throw error;
    }
  }

  decodes(id: bigint): boolean {
    return this.connectedMs(id) !== undefined;
  }

  buildOf(id: bigint): "same" | undefined {
    return this.connectedMs(id) === undefined ? undefined : "same";
  }

  connectedMs(id: bigint): number | undefined {
    const { network, ownId, startedMs, nowMs } = this.#options;
    const other = this.#options.endpoint(id);
    const brokenMs = network.brokenMs(ownId, id);
    if (other === undefined || brokenMs === undefined || !this.#knows(id)) return undefined;
    return nowMs() - Math.max(brokenMs, startedMs, other.startedMs);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
  }
}

/** Makes the receiver abort an interrupted transfer. */
function giveUp(receiver: Endpoint | undefined, takeWriter: () => SnapshotWriter | undefined, afterMs: number): void {
  receiver?.process.input(afterMs, () => {
    takeWriter()
      ?.abort()
      .catch(() => undefined);
  });
}

function encode(message: Message): Buffer {
  const writer = new ByteWriter();
  writeMessage(writer, message);
  return Buffer.from(writer.take());
}

/** Round-trips a message through the peer codec. */
function recode(message: Message): Message {
  return readMessage(new ByteReader(encode(message)));
}
