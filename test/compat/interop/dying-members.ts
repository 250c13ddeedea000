import { connect } from "../../../sdk/index.ts";
import type { ServerUnderTest } from "../../support/server-under-test.ts";

/** Kills each member in turn, starting with the leader, and restarts it after `work` completes. */
export async function whileEachIsDown(members: readonly ServerUnderTest[], work: () => Promise<void>): Promise<void> {
  const leader = await leaderAmong(members);
  for (const dying of [leader, ...members.filter((member) => member !== leader)]) {
    await dying.kill();
    await work();
    await dying.restart();
  }
}

async function leaderAmong(members: readonly ServerUnderTest[]): Promise<ServerUnderTest> {
  for (const member of members) {
    await using client = await connect(member.endpoint);
    const { header, leaderId } = await client.maintenance.status();
    if (header.memberId === leaderId) return member;
  }
  throw new Error("no member leads");
}
