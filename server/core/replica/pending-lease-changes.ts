// Grants and revokes that are in the leader's log but not applied yet. A follower may already have acknowledged one of them,
// so a renewal of that lease has to wait for apply. The renewal of any other lease does not depend on unapplied entries.
import type { Entry, RoleState } from "../raft/types.ts";
import { decodeEnvelope, isGrantOrRevoke } from "../state/command-codec.ts";

export class PendingLeaseChanges {
  /** The index of each lease's last pending grant or revoke, in ascending order. */
  readonly #indexes = new Map<bigint, number>();
  #isLeader = false;

  has(id: bigint): boolean {
    return this.#indexes.has(id);
  }

  onRoleState({ role }: RoleState): void {
    this.#isLeader = role === "leader";
    if (!this.#isLeader) this.#indexes.clear();
  }

  onAppended(entries: readonly Entry[]): void {
    if (!this.#isLeader) return;
    for (const { kind, data, index } of entries) {
      if (kind !== "normal" || !isGrantOrRevoke(data)) continue;
      const { command } = decodeEnvelope(data);
      // Skip expiries: the lessor proposed them, and already rejects renewals of those leases.
      if (command.kind !== "lease-grant" && (command.kind !== "lease-revoke" || command.expiry !== undefined)) continue;
      this.#indexes.delete(command.id);
      this.#indexes.set(command.id, index);
    }
  }

  onApplied(appliedIndex: number): void {
    if (this.#indexes.size === 0) return;
    for (const [id, index] of this.#indexes) {
      if (index > appliedIndex) return;
      this.#indexes.delete(id);
    }
  }
}
