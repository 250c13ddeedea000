// Logins against etcd's, and `app apply` against the etcdctl commands that create such users and roles.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { range, timeOnce, times } from "../../lib/repeat.ts";
import { type Bench, type Row, row, uniqueName, withEtcd } from "../bench.ts";
import { request } from "../fixtures.ts";
import { cli } from "./cli.ts";

const password = "secret";

/** Removes all users and roles at the end of the pass. */
const cleanUpAuth = (bench: Bench): Promise<void> =>
  bench.fixture("auth", async () => {
    const { users, roles } = bench.client.auth;
    bench.defer(async () => {
      for (const user of (await users.list()).users) await users.delete(user);
      for (const role of (await roles.list()).roles) await roles.delete(role);
    });
  });

/** Each login is that of another user, because a member checks identical ones only once. */
async function logins(bench: Bench, size: number): Promise<number> {
  const { auth } = bench.client;
  const post = async (path: string, body: object, headers = {}) =>
    JSON.parse(
      await request(`${bench.access.endpoint}/v3/auth/${path}`, {
        method: "POST",
        body: JSON.stringify(body),
        headers,
      }),
    );
  const logIn = async (name: string): Promise<string> => (await post("authenticate", { name, password })).token;
  await cleanUpAuth(bench);
  for (const name of ["root", ...range(size).map((index) => `user-${index}`)]) await auth.users.add(name, password);
  await auth.users.grantRole("root", "root");
  await auth.enable();
  const authorization = await logIn("root");
  const ms = await timeOnce(() => times(size, async (index) => assert(await logIn(`user-${index}`))));
  await post("disable", {}, { authorization });
  return ms;
}

const usesOf = (name: string, next: string) => ({
  calls: [next],
  locks: [`locks/${name}`],
  queues: [`queues/${name}`],
});

/** Writes a file with N new applications, and returns their names. */
function declare(bench: Bench, size: number): string[] {
  const names = range(size).map(() => uniqueName("app"));
  const applications = Object.fromEntries(names.map((name, index) => [name, usesOf(name, names.at(index - 1)!)]));
  writeFileSync(join(bench.workDir, "apps.yaml"), JSON.stringify({ applications }));
  return names;
}

async function apply(bench: Bench, size: number): Promise<number> {
  await cleanUpAuth(bench);
  const names = declare(bench, size);
  const ms = await timeOnce(() => cli(bench, "app apply -f apps.yaml"));
  const { users } = await bench.client.auth.users.list();
  assert(names.every((name) => users.includes(name)));
  return ms;
}

async function applyWithEtcdctl(bench: Bench, size: number): Promise<number> {
  await cleanUpAuth(bench);
  const names = declare(bench, size);
  const lines = names.flatMap((name, index) => [
    `role add ${name}`,
    `role grant-permission ${name} --prefix read services/${names.at(index - 1)}/`,
    ...["services", "locks", "queues"].map(
      (kind) => `role grant-permission ${name} --prefix readwrite ${kind}/${name}/`,
    ),
    `user add ${name}:${password}`,
    `user grant-role ${name} ${name}`,
  ]);
  return timeOnce(async () => {
    for (const line of lines) await cli(bench, line);
  });
}

export const accessRows: readonly Row[] = [
  row("logins", "N concurrent logins", 2, withEtcd(logins)),
  row("app-apply", "`app apply` of N new applications", 3, { quorate: apply, etcd: applyWithEtcdctl }),
];
