// Applies membership changes. Raft validates a change when it is proposed. Here it is validated against the member
// table, so an invalid change is rejected identically on every member.
import type { MemberTable } from "./cluster/member-table.ts";
import type { MembershipCommand } from "./command.ts";
import { StateError } from "./errors.ts";

/** @throws StateError if the change is invalid. The table is then unchanged. */
export function applyMembership(members: MemberTable, command: MembershipCommand): void {
  switch (command.kind) {
    case "member-add": {
      const { id, peerUrls, isLearner } = command.member;
      // Never reuse the ID of a removed member: a process with its old WAL may still exist.
      if (members.get(id) !== undefined || members.wasRemoved(id)) throw new StateError("member-exists");
      checkPeerUrlsUnused(members, peerUrls, undefined);
      const learners = members.list().filter((member) => member.isLearner).length;
      if (isLearner && learners >= command.learnersMax) throw new StateError("too-many-learners");
      members.set({ id, name: "", peerUrls, clientUrls: [], isLearner, directoryId: 0n });
      return;
    }
    case "member-remove":
      if (members.get(command.id) === undefined) throw new StateError("member-not-found");
      members.remove(command.id);
      return;
    case "member-update": {
      const member = members.get(command.id);
      if (member === undefined) throw new StateError("member-not-found");
      checkPeerUrlsUnused(members, command.peerUrls, command.id);
      members.set({ ...member, peerUrls: command.peerUrls });
      return;
    }
    case "member-promote": {
      const member = members.get(command.id);
      if (member === undefined) throw new StateError("member-not-found");
      if (!member.isLearner) throw new StateError("member-not-learner");
      members.set({ ...member, isLearner: false });
      return;
    }
  }
}

function checkPeerUrlsUnused(members: MemberTable, peerUrls: readonly string[], exceptId: bigint | undefined): void {
  for (const member of members.list()) {
    if (member.id !== exceptId && member.peerUrls.some((url) => peerUrls.includes(url))) {
      throw new StateError("peer-url-exists");
    }
  }
}
