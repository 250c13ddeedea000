// Stages the rare case in which a wiped voter could lose an acknowledged write. The voter acknowledges an entry that a
// minority never received, loses its disk, and restarts together with that minority before the other members. If its
// vote counted, they would form a quorum.
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { SimMember } from "./sim-member.ts";
import { leaderOf, running, type World } from "./world.ts";

export function emptyDisk(world: World, random: SeededRandom, victim: SimMember): void {
  const { scheduler, network, profile } = world;
  const members = running(world);
  const others = members.filter((member) => member !== victim && member !== leaderOf(world));
  const behind = others.slice(0, Math.floor((members.length - 1) / 2));
  const ahead = members.filter((member) => member !== victim && !behind.includes(member));
  for (const { id } of behind) {
    for (const { id: other } of [victim, ...ahead]) {
      network.cut(id, other);
      network.cut(other, id);
    }
  }
  scheduler.after(300 + random.next() * 1500, () => {
    if (!world.isFaultPhase()) return;
    const backMs = profile.electionTimeoutMs * (3 + random.next() * 4);
    for (const member of ahead) {
      member.crash("power");
      scheduler.after(backMs, () => member.start());
    }
    victim.empty();
    network.healAll();
    victim.start();
  });
}
