// Members that start with the same --name, in every order and at the same time.
import assert from "node:assert/strict";
import { silentLogger as logger } from "../../../lib/log/logger.ts";
import { publish } from "../../../server/lifecycle/bootstrap/publish.ts";
import type { SimMember } from "../../robustness/sim/sim-member.ts";
import { simulate } from "../../support/simulation.ts";
import { sleep } from "../../support/wait.ts";

function publishAs({ id, life }: SimMember, name: string): Promise<void> {
  const { core, process } = life!;
  const attributes = { ...core!.replica.machine.members.get(id)!, name };
  return publish(core!.replica, attributes, { randomId: () => 1n, clock: process.clock, logger });
}

simulate("no two members have the same name, and the first keeps it", async ({ world }) => {
  const members = [...world.members.values()];
  const namesAfter = async (starts: readonly Promise<void>[]): Promise<string[]> => {
    await Promise.all(starts);
    await sleep(1000);
    return members.map(({ id, core }) => core!.replica.machine.members.get(id)!.name);
  };
  for (const [index, first] of members.entries()) {
    const name = `name${index}`;
    const expected = members.map(({ id }) => (id === first.id ? name : `${name}-${id.toString(16)}`));
    await namesAfter([publishAs(first, name)]);
    // Restarts change no name.
    for (const member of [...members, ...members]) await namesAfter([publishAs(member, name)]);
    assert.deepEqual(await namesAfter([]), expected);
    const names = await namesAfter(members.map((member) => publishAs(member, "default")));
    assert.equal(new Set(names).size, members.length, `${names}`);
  }
});
