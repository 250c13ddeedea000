// Enforces the revocations of client certificates on the client listeners: rejects new connections and evicts open ones.
import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import type { Clock, Timer } from "../../lib/time/clock.ts";
import type { SettingsTable } from "../core/state/cluster/settings-table.ts";
import { type Credential, credentialOf, onRevocationsChanged, revokedFromMs } from "../pki/revocation.ts";
import type { CertificateGuard } from "../transport/connection-mux.ts";
import { certificateRejection, type Rejection } from "../transport/tls/rejection.ts";

interface OpenConnection {
  readonly credential: Credential;
  readonly evict: () => void;
  /** Infinity unless a revocation is pending. */
  revokedFromMs: number;
}

/** The longest wait for a pending revocation. Its time is on the wall clock, which may jump. */
const maxWaitMs = 1000;

export class RevocationGuard implements CertificateGuard {
  readonly #settings: SettingsTable;
  readonly #clock: Clock;
  readonly #connections = new Set<OpenConnection>();
  readonly #stopWatching: () => void;
  #timer: Timer | undefined;

  constructor(settings: SettingsTable, clock: Clock) {
    this.#settings = settings;
    this.#clock = clock;
    this.#stopWatching = onRevocationsChanged(settings, () => {
      for (const open of this.#connections) open.revokedFromMs = revokedFromMs(settings, open.credential);
      this.#evictRevoked();
    });
  }

  admit(socket: Socket, leaf: X509Certificate, evict: (rejection: Rejection) => void): Rejection | undefined {
    const credential = credentialOf(leaf);
    if (credential === undefined) return undefined;
    const rejection = certificateRejection({ kind: "revoked", serial: leaf.serialNumber });
    const fromMs = revokedFromMs(this.#settings, credential);
    if (fromMs <= this.#clock.wallMs()) return rejection;
    if (socket.destroyed) return undefined;
    const open = { credential, evict: () => evict(rejection), revokedFromMs: fromMs };
    this.#connections.add(open);
    socket.once("close", () => this.#connections.delete(open));
    if (this.#timer === undefined) this.#checkAt(fromMs);
    return undefined;
  }

  close(): void {
    this.#stopWatching();
    this.#connections.clear();
    this.#timer?.cancel();
  }

  #evictRevoked(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    const nowMs = this.#clock.wallMs();
    let nextMs = Number.POSITIVE_INFINITY;
    for (const open of this.#connections) {
      if (open.revokedFromMs > nowMs) nextMs = Math.min(nextMs, open.revokedFromMs);
      else {
        this.#connections.delete(open);
        open.evict();
      }
    }
    this.#checkAt(nextMs);
  }

  #checkAt(wallMs: number): void {
    if (!Number.isFinite(wallMs)) return;
    const waitMs = Math.min(maxWaitMs, Math.max(0, wallMs - this.#clock.wallMs()));
    this.#timer = this.#clock.setTimer(waitMs, () => this.#evictRevoked());
  }
}
