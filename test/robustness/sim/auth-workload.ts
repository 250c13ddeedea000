// Changes users, roles and permissions concurrently with the workload.

import type { ByteString } from "../../../lib/bytes/byte-string.ts";
import type { SeededRandom } from "../../../lib/seeded-random.ts";
import type { AuthCommand } from "../../../server/core/state/auth/auth-command.ts";
import { rootName } from "../../../server/core/state/auth/auth-store.ts";
import type { KeyRange } from "../../../server/core/state/key-range.ts";
import { pick, serving, type World } from "./world.ts";

const users = ["user1", "user2", "user3"] as const;
const roles = ["role1", "role2"] as const;
const everything: KeyRange = { kind: "interval", from: "\0", to: undefined };

/** The user that a client authenticates as. */
export const userOfClient = (index: number): ByteString => users[index % users.length]!;

/** Creates users and roles, enables auth, and then keeps changing permissions. */
export async function runAdministrator(world: World, random: SeededRandom, keys: readonly string[]): Promise<void> {
  const { scheduler, connection, isFaultPhase, note } = world;
  /** Returns true if the command is known to have been applied. */
  const tell = async (command: AuthCommand): Promise<boolean> => {
    const member = pick(random, serving(world));
    if (member === undefined) return false;
    const answer = await connection.ask(member, 4000, ({ replica }) => replica.proposeInternal(command, rootName));
    return answer.kind === "value";
  };
  const insist = async (command: AuthCommand): Promise<void> => {
    while (isFaultPhase() && !(await tell(command))) await scheduler.sleep(100);
  };
  const drawRange = (): KeyRange => (random.below(3) === 0 ? everything : { kind: "key", key: pick(random, keys) });

  for (const name of roles) {
    await insist({ kind: "role-add", name });
    await insist({ kind: "role-grant-permission", name, permission: { type: "read-write", range: everything } });
  }
  for (const name of [rootName, ...users]) {
    await insist({ kind: "user-add", name, passwordHash: "", hasNoPassword: true });
    await insist({ kind: "user-grant-role", name, role: name === rootName ? rootName : pick(random, roles) });
  }
  await insist({ kind: "auth-enable" });
  while (isFaultPhase()) {
    await scheduler.sleep(50 + random.next() * 600);
    const [name, role, range] = [pick(random, users), pick(random, roles), drawRange()];
    const type = pick(random, ["read", "write", "read-write", "read-write"] as const);
    const changes: readonly AuthCommand[] = [
      { kind: "user-grant-role", name, role },
      { kind: "user-grant-role", name, role },
      { kind: "user-revoke-role", name, role },
      { kind: "role-grant-permission", name: role, permission: { type, range } },
      { kind: "role-grant-permission", name: role, permission: { type: "read-write", range: everything } },
      { kind: "role-revoke-permission", name: role, range },
      { kind: random.below(3) === 0 ? "auth-disable" : "auth-enable" },
    ];
    if (await tell(pick(random, changes))) note("permissions changed");
  }
}
