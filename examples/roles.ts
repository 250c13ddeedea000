// One user and one role for each program, with only the permissions that it needs.
import { randomUUID } from "node:crypto";
import type { Client, KeyOrRange } from "quorate-client";

interface Role {
  readonly read: readonly KeyOrRange[];
  readonly readwrite: readonly KeyOrRange[];
}

const service = (name: string): KeyOrRange => ({ prefix: `services/${name}/` });
/** A recipe uses the key with its name and the keys below it. */
const recipe = (name: string): readonly KeyOrRange[] => [name, { prefix: `${name}/` }];

const roles = {
  shop: {
    read: [service("prices"), service("stock"), { prefix: "shipped/" }],
    readwrite: [
      service("shop"),
      { prefix: "locks/articles/" },
      { prefix: "queues/orders/" },
      ...recipe("counters/orders"),
      ...recipe("jobs/report"),
      "report",
    ],
  },
  prices: {
    read: [service("stock"), "config/prices/current"],
    readwrite: [service("prices"), { prefix: "config/prices/reports/" }],
  },
  stock: { read: [], readwrite: [service("stock"), { prefix: "counters/sold/" }] },
  worker: { read: [], readwrite: [{ prefix: "queues/orders/" }, { prefix: "shipped/" }] },
} satisfies Record<string, Role>;

export type Program = keyof typeof roles;

/** Creates the users on an empty cluster and enables auth. Returns `username:password` for each user. */
export async function enableAuth({ auth }: Client): Promise<Record<Program | "root", string>> {
  const logins: Record<string, string> = {};
  const all: Record<string, Role> = { ...roles, root: { read: [], readwrite: [] } };
  for (const [name, role] of Object.entries(all)) {
    const password = randomUUID();
    await auth.roles.add(name);
    for (const keys of role.read) await auth.roles.grantPermission(name, "read", keys);
    for (const keys of role.readwrite) await auth.roles.grantPermission(name, "readwrite", keys);
    await auth.users.add(name, password);
    await auth.users.grantRole(name, name);
    logins[name] = `${name}:${password}`;
  }
  await auth.enable();
  return logins as Record<Program | "root", string>;
}
