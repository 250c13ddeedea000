// Requests from a member that has no ID yet, and their responses. peers/join-exchange.ts carries them.
import type { Member } from "../../state/cluster/member-codec.ts";

/** Asks the leader to add the sender as a learner. Idempotent. */
export interface JoinRequest {
  /** The `host:port` that the request came from, for the audit log. Set by the receiver. */
  readonly address?: string;
  /** The common name of the sender's certificate. Set by the receiver. */
  readonly commonName?: string;
  readonly kind: "join";
  /** Chosen at random by the sender, which stores it before its first request. */
  readonly memberId: bigint;
  readonly peerUrls: readonly string[];
  /** The cluster that a wiped member belonged to, or 0n. */
  readonly clusterId: bigint;
  readonly maxFeatureVersion: number;
  readonly token: string | undefined;
  /** The secret from the rejoin file. */
  readonly credential: string | undefined;
  /**
   * Only asks whether member `memberId`, which still has its data, could be replaced at `peerUrls`. A leader that ignores
   * this field changes nothing either, because that ID exists.
   */
  readonly isMoveCheck?: boolean;
  /** Whether the sender has recorded that it is a copy of a member. It then replaces nobody. */
  readonly isCopy?: boolean;
}

/** Asks the leader whether the corrupt member `memberId` may set its data aside and join again. Idempotent. */
export interface RepairRequest extends Omit<JoinRequest, "kind"> {
  readonly kind: "repair";
  /** The free space on the sender's disks. */
  readonly freeBytes: number;
}

/** Asks whether the sender may bootstrap under the ID that `--initial-cluster` gives it. Any member can respond. */
export interface BootstrapCheck {
  readonly kind: "bootstrap-check";
  readonly memberId: bigint;
}

export type NewMemberRequest = JoinRequest | RepairRequest | BootstrapCheck;

export type NewMemberResponse =
  | {
      readonly kind: "joined";
      readonly clusterId: bigint;
      readonly members: readonly Member[];
      readonly featureVersion: number;
    }
  /** The cluster has recorded its consent to a {@link RepairRequest}, or the sender of a move check could join now. */
  | { readonly kind: "granted" }
  /** The responder is not the leader. */
  | { readonly kind: "redirect"; readonly peerUrls: readonly string[] }
  /** The same request may succeed later. With `isCopy`, the sender must record that it is a copy of a member. */
  | { readonly kind: "wait"; readonly reason: string; readonly isCopy?: true }
  /** The sender's credentials or flags are wrong. */
  | { readonly kind: "rejected"; readonly reason: string; readonly isCopy?: true }
  /** The member ID was removed, has had another data directory, or is not one of the initial members. */
  | { readonly kind: "id-unavailable" }
  /** The responder knows of no earlier use of the ID in a {@link BootstrapCheck}. */
  | {
      readonly kind: "id-unused";
      /** Whether the responder has bootstrapped already. */
      readonly hasBootstrapped: boolean;
    };
