// A case for every write of the console. write-cases.test.ts checks this table against the routes.
import { z } from "zod";
import {
  ConfigReleases,
  JobHandle,
  loadConfig,
  Mutex,
  openSession,
  Queue,
  Registry,
  releaseSource,
  startSchedule,
} from "../../../recipes/index.ts";
import { formatLeaseId } from "../../../sdk/for-recipes.ts";
import type { Client } from "../../../sdk/index.ts";
import type { RbacRequest } from "../../../tools/console/shared/rbac.ts";
import { ignoreCodes } from "../../../tools/diagnostics/client-errors.ts";
import { silent } from "../../recipes/config/releases/releases-support.ts";
import { waitFor } from "../../support/wait.ts";

export interface Setup {
  readonly client: Client;
  /** A name that no other case uses. */
  readonly name: string;
  readonly stack: AsyncDisposableStack;
}

export interface PreparedWrite {
  readonly body: object;
  /** The path, if that of the route has parameters. */
  readonly path?: string;
  /** How often the write has taken effect. */
  countEffects(): Promise<number | boolean>;
}

export interface WriteCase {
  readonly route: string;
  /** Tells the cases of one route apart. */
  readonly variant?: string;
  /** The RPC whose outcome becomes unknown. Default: `KV/Txn`. */
  readonly method?: string;
  /** The console cannot repeat the write safely, so it may leave the outcome to the user. */
  readonly mayStayUnknown?: boolean;
  prepare(setup: Setup): Promise<PreparedWrite>;
}

/** The leases outlast an outage. */
const ttl = "10m";
const value = { text: "new", encoding: "utf-8" };

const putKey = async ({ client, name }: Setup): Promise<number> => Number((await client.kv.put(name, "old")).revision);
const versionOf = async ({ client, name }: Setup): Promise<number> => Number((await client.kv.get(name))?.version ?? 0);
const isDeleted = (setup: Setup) => async () => (await versionOf(setup)) === 0;

const keyCases: readonly WriteCase[] = [
  {
    route: "/keys/put",
    variant: "create",
    prepare: async (setup) => ({
      body: { name: setup.name, value, revision: 0 },
      countEffects: () => versionOf(setup),
    }),
  },
  {
    route: "/keys/put",
    variant: "update",
    prepare: async (setup) => ({
      body: { key: setup.name, value, revision: await putKey(setup) },
      countEffects: async () => (await versionOf(setup)) - 1,
    }),
  },
  {
    route: "/keys/delete",
    prepare: async (setup) => ({
      body: { key: setup.name, revision: await putKey(setup) },
      countEffects: isDeleted(setup),
    }),
  },
  {
    route: "/keys/delete-batch",
    prepare: async (setup) => ({
      body: { prefix: setup.name, revision: await putKey(setup) },
      countEffects: isDeleted(setup),
    }),
  },
  {
    route: "/keys/import",
    prepare: async (setup) => ({
      body: { format: "jsonl", text: JSON.stringify({ key: setup.name, value: "new" }), revision: await putKey(setup) },
      countEffects: async () => (await versionOf(setup)) - 1,
    }),
  },
  {
    route: "/leases/:id/revoke",
    method: "Lease/LeaseRevoke",
    async prepare({ client }) {
      const { id } = await client.lease.grant({ ttl });
      const countEffects = async () => (await client.lease.timeToLive(id)) === undefined;
      return { path: `/leases/${formatLeaseId(id)}/revoke`, body: {}, countEffects };
    },
  },
];

const releaseCase = (scope: "key" | "lease"): WriteCase => ({
  route: "/coordination/release",
  variant: scope,
  method: scope === "key" ? "KV/Txn" : "Lease/LeaseRevoke",
  async prepare({ client, name }) {
    const session = await openSession(client, { ttl });
    const { key, token } = await new Mutex(client, name, { session }).acquire();
    return {
      body: { key, token: String(token), leaseId: formatLeaseId(session.id), scope },
      countEffects: async () => (await client.kv.get(key)) === undefined,
    };
  },
});

const instanceCase = (action: "drain" | "resume"): WriteCase => ({
  route: `/instances/${action}`,
  async prepare({ client, name: service }) {
    const registry = new Registry(client, { session: await openSession(client, { ttl }) });
    await registry.register({ service, address: "a:1" });
    const read = async () => (await registry.inspect(service))[0];
    if (action === "resume") {
      await registry.drain((await read())!);
      await waitFor("the instance is drained", async () => (await read())?.state === "drained");
    }
    const { key, address, registrationId: instanceId, revision } = (await read())!;
    return {
      body: { service, key, address, instanceId, ...(action === "resume" && { revision: String(revision) }) },
      countEffects: async () => (await read())?.state === (action === "drain" ? "drained" : "listed"),
    };
  },
});

const jobCase = (action: "run" | "pause" | "resume" | "withdraw"): WriteCase => ({
  route: "/jobs/order",
  variant: action,
  mayStayUnknown: action === "run",
  async prepare({ client, name, stack }) {
    let runs = 0;
    const session = await openSession(client, { ttl });
    const schedule = stack.use(
      startSchedule(client, name, "0 3 1 1 *", () => void runs++, { session }).on("warning", () => {}),
    );
    const job = new JobHandle(client, name);
    await waitFor("the job has a leader", async () => (await job.inspect())?.leader !== undefined);
    if (action === "resume") await job.pause();
    if (action === "withdraw") {
      // Without an instance, the request keeps waiting.
      await job.pause();
      await schedule.close();
      const { revision } = await client.kv.put(`${name}//job/control/request`, "{}");
      const countEffects = async () => (await job.inspect())!.requests.length === 0;
      return { body: { name, action, id: String(revision) }, countEffects };
    }
    const isPaused = async (): Promise<boolean> => (await job.inspect())?.pause !== undefined;
    return {
      body: { name, action, pausedAt: (await job.inspect())?.pause?.at?.toJSON() },
      countEffects: async () => (action === "run" ? runs : (await isPaused()) === (action === "pause")),
    };
  },
});

/** Starts with one dead letter, and a delayed item that keeps the queue from being deleted. */
const queueCase = (action: "retry" | "discard" | "pause" | "resume", variant: "one" | "all" = "all"): WriteCase => ({
  route: `/queues/${action}`,
  variant,
  async prepare({ client, name }) {
    const queue = new Queue(client, name);
    await queue.add("later", { delay: "1h" });
    await queue.add("item", { id: "item" });
    await (await queue.take()).deadLetter("refused");
    if (action === "resume") await queue.pause();
    const { revision } = await client.kv.list({ prefix: name }, { limit: 1 });
    const countEffects = async (): Promise<number | boolean> => {
      const { ready, deadLetters } = await queue.inspect();
      if (action === "retry") return ready;
      if (action === "discard") return ready + deadLetters === 0;
      return ((await queue.getPause()) !== undefined) === (action === "pause");
    };
    return { body: { name, revision: Number(revision), ...(variant === "one" && { id: "item" }) }, countEffects };
  },
});

/** Starts with the versions 1 and 2. With `hasCanary`, the second is a canary. */
function configCase(route: string, variant: string, hasCanary: boolean, body: object): WriteCase {
  return {
    route: `/configs/${route}`,
    variant,
    async prepare({ client, name, stack }) {
      const releases = new ConfigReleases(client, name);
      await releases.publish({ limit: 1 });
      if (hasCanary) {
        const sources = [releaseSource(client, name, { instance: "a", session: await openSession(client, { ttl }) })];
        stack.use(await loadConfig({ schema: z.object({ limit: z.number() }), logger: silent, sources }));
        await waitFor("the instance reports", async () => (await releases.status()).instances.length === 1);
      }
      await releases.publish({ limit: 2 }, hasCanary ? { canary: { instances: ["a"] } } : {});
      const hasArrived = async () => (await releases.status()).instances.every(({ version }) => version === 2);
      await waitFor("the instances have the release", hasArrived);
      const countEffects = async (): Promise<number | boolean> => {
        const history = await releases.history();
        if (!hasCanary) return history.length - 2;
        return history.length === 2 && history[0]!.state === (route === "promote" ? "released" : "rolledBack");
      };
      return { body: { name, message: "", ...body }, countEffects };
    },
  };
}

export const password = "secret";

type Check = (setup: Setup) => Promise<number | boolean>;

/** Starts with a user and a role called `name`. The user has the role, which may read the key `name`. */
function rbacCase(method: string, toRequest: (name: string) => RbacRequest, check: Check): WriteCase {
  return {
    route: "/rbac",
    variant: toRequest("").do,
    method: `Auth/${method}`,
    async prepare(setup) {
      const { client, name } = setup;
      for (const role of [name, `${name}-other`]) await client.auth.roles.add(role);
      await client.auth.roles.grantPermission(name, "read", name);
      await client.auth.users.add(name, password);
      await client.auth.users.grantRole(name, name);
      return { body: toRequest(name), countEffects: () => check(setup) };
    },
  };
}

const has =
  (kind: "users" | "roles", suffix: string, isWanted: boolean): Check =>
  async ({ client: { auth }, name }) =>
    (kind === "users" ? (await auth.users.list()).users : (await auth.roles.list()).roles).includes(name + suffix) ===
    isWanted;
const hasRoles =
  (count: number): Check =>
  async ({ client, name }) =>
    (await client.auth.users.get(name)).roles.length === count;
const hasAccess =
  (access: string): Check =>
  async ({ client, name }) =>
    (await client.auth.roles.get(name)).permissions.map(({ type }) => type).join() === access;

async function hasNewPassword({ client, name }: Setup): Promise<boolean> {
  await using user = client.clone({ credentials: { username: name, password: "changed" } });
  return (await user.kv.count(name).catch(ignoreCodes("AUTH_FAILED"))) !== undefined;
}

const rbacCases: readonly WriteCase[] = [
  rbacCase("UserAdd", (name) => ({ do: "add-user", user: `${name}-new`, password }), has("users", "-new", true)),
  rbacCase("UserDelete", (user) => ({ do: "delete-user", user }), has("users", "", false)),
  rbacCase("UserChangePassword", (user) => ({ do: "change-password", user, password: "changed" }), hasNewPassword),
  rbacCase("UserGrantRole", (user) => ({ do: "grant-role", user, role: `${user}-other` }), hasRoles(2)),
  rbacCase("UserRevokeRole", (user) => ({ do: "revoke-role", user, role: user }), hasRoles(0)),
  rbacCase("RoleAdd", (name) => ({ do: "add-role", role: `${name}-new` }), has("roles", "-new", true)),
  rbacCase("RoleDelete", (role) => ({ do: "delete-role", role }), has("roles", "", false)),
  rbacCase(
    "RoleGrantPermission",
    (role) => ({ do: "grant", role, access: "write", scope: "key", path: role }),
    hasAccess("readwrite"),
  ),
  rbacCase("RoleRevokePermission", (role) => ({ do: "revoke", role, key: role, end: "" }), hasAccess("")),
];

/** These can run at the same time, while auth is enabled. */
export const writeCases: readonly WriteCase[] = [
  ...keyCases,
  releaseCase("key"),
  releaseCase("lease"),
  instanceCase("drain"),
  instanceCase("resume"),
  jobCase("run"),
  jobCase("pause"),
  jobCase("resume"),
  jobCase("withdraw"),
  queueCase("retry", "one"),
  queueCase("retry"),
  queueCase("discard", "one"),
  queueCase("discard"),
  queueCase("pause"),
  queueCase("resume"),
  configCase("publish", "all", false, { text: "limit: 3", baseVersion: 2 }),
  configCase("promote", "canary", true, { version: 2 }),
  configCase("rollback", "withdraw", true, { baseVersion: 1, target: { version: 2 } }),
  configCase("rollback", "restore", false, { baseVersion: 2, target: { to: 1 } }),
  ...rbacCases,
];

const switchCase = (method: string, body: RbacRequest, isEnabled: boolean): WriteCase => ({
  route: "/rbac",
  variant: body.do,
  method,
  prepare: async ({ client }) => ({
    body,
    countEffects: async () => (await client.auth.status()).isEnabled === isEnabled,
  }),
});

export const disableAuthCase = switchCase("Auth/AuthDisable", { do: "disable-auth" }, false);
export const enableAuthCase = switchCase("Auth/AuthEnable", { do: "enable-auth", password }, true);
