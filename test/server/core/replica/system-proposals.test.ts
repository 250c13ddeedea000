import assert from "node:assert/strict";
import { test } from "node:test";
import { type Principal, systemUser } from "../../../../server/core/state/auth/auth-command.ts";
import { proposeAuthCommands } from "../../../../server/pki/sidecar-user.ts";
import { LocalCluster } from "../../../support/local-cluster.ts";

test("enabling auth rejects the proposals of clients in flight, but not the member's own", async () => {
  await using cluster = await LocalCluster.start(1);
  const { replica } = cluster.members[0]!;
  await proposeAuthCommands(replica, [
    { kind: "role-add", name: "root" },
    { kind: "user-add", name: "root", passwordHash: "", hasNoPassword: true },
    { kind: "user-grant-role", name: "root", role: "root" },
  ]);
  const setAs = (principal: Principal) =>
    replica.proposeInternal({ kind: "setting", name: "a", value: "1" }, principal);
  const { memberId: id } = replica;
  const peerUrls = ["http://127.0.0.1:1"];

  // All are proposed in one event loop turn, so auth is disabled when they are encoded.
  const outcomes = await Promise.all([
    replica.proposeInternal({ kind: "auth-enable" }),
    setAs(undefined),
    setAs(systemUser),
    replica.changeMembership({ kind: "member-update", id, peerUrls }, systemUser),
  ]);
  assert.deepEqual(
    outcomes.slice(1).map(({ result }) => (result.kind === "rejected" ? result.error.code : "applied")),
    ["user-empty", "applied", "applied"],
  );
});
