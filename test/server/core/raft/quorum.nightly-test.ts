// Runs the quorum test vectors of etcd-io/raft.
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { majorityReached, majorityVote } from "../../../../server/core/raft/quorum.ts";
import type { MemberId } from "../../../../server/core/raft/types.ts";
import { argValues, runDataDriven, type TestCommand } from "../../../support/datadriven.ts";
import { externalPath, withExternalData } from "../../../support/external-data.ts";

const byId = (a: MemberId, b: MemberId): number => (a < b ? -1 : a > b ? 1 : 0);

/** Draws each member's index as a bar whose length is the number of members behind it; `?` means no index. */
function drawReached(ids: readonly MemberId[], reached: ReadonlyMap<MemberId, number>): string {
  if (ids.length === 0) return "<empty majority quorum>";
  const sorted = [...ids].sort((a, b) => (reached.get(a) ?? 0) - (reached.get(b) ?? 0) || byId(a, b));
  const lines = [...ids].sort(byId).map((id) => {
    const behind = sorted.filter((other) => (reached.get(other) ?? 0) < (reached.get(id) ?? 0)).length;
    const bar = reached.has(id)
      ? `${"x".repeat(behind)}>${" ".repeat(ids.length - behind)}`
      : `?${" ".repeat(ids.length)}`;
    return `${bar} ${String(reached.get(id) ?? 0).padStart(5)}    (id=${id})\n`;
  });
  return `${" ".repeat(ids.length)}    idx\n${lines.join("")}`;
}

function runQuorumCommand(command: TestCommand): string {
  const ids = (key: string): MemberId[] =>
    (argValues(command, key) ?? []).filter((word) => word !== "zero").map((word) => BigInt(word));
  const config = ids("cfg").sort(byId);
  const members = ids("cfg");
  const values = <T>(key: string, parse: (word: string) => T): Map<MemberId, T> =>
    new Map(
      (argValues(command, key) ?? []).flatMap((word, i) =>
        word === "_" ? [] : [[members[i] as MemberId, parse(word)]],
      ),
    );
  if (command.name === "vote") {
    const votes = values("votes", (word) => word === "y");
    const vote = (id: MemberId): boolean | undefined => votes.get(id);
    const result = majorityVote(config, vote);
    return { pending: "VotePending", won: "VoteWon", lost: "VoteLost" }[result];
  }
  assert.equal(command.name, "committed", command.at);
  const indexes = values("idx", Number);
  const reached = (id: MemberId): number => indexes.get(id) ?? 0;
  const result = majorityReached(config, reached);
  return drawReached(members, indexes) + (result === Number.POSITIVE_INFINITY ? "∞" : String(result));
}

test("quorum vectors", withExternalData, () => {
  const folder = externalPath("spec/raft-vectors/quorum");
  const files = readdirSync(folder).filter((name) => name.startsWith("majority"));
  assert(files.length > 0, folder);
  for (const file of files) runDataDriven(join(folder, file), runQuorumCommand, false);
});
