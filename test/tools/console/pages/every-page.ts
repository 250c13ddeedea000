// Three members with something to show on every page of the console, and a tab for each page. A new page needs a row in
// `pagesOf`, which puts it under the tests of all rules.
import assert from "node:assert/strict";
import { once } from "node:events";
import type { Page } from "playwright-core";
import {
  ConfigReleases,
  Election,
  openSession,
  Queue,
  Registry,
  startSchedule,
  startShards,
} from "../../../../recipes/index.ts";
import { formatLeaseId } from "../../../../sdk/for-recipes.ts";
import { type Client, connect } from "../../../../sdk/index.ts";
import { quorateTarget } from "../../../support/server-under-test.ts";
import { waitFor } from "../../../support/wait.ts";
import { startConsole } from "../console.ts";
import { ignoreFailedRequests, openPage } from "./browser.ts";

export const password = "secret";
export const quietLogger = { debug() {}, info() {}, warn() {}, error() {} };

/** Many tabs share one browser, on a machine that may be loaded. */
export const timeoutMs = 90_000;

interface PageRow {
  readonly path: string;
  /** Text that the page shows to root, and to no user without permissions. */
  readonly shows: string;
  /** Every user who has logged in may see the whole page. */
  readonly isPublic?: boolean;
}

const pagesOf = (leaseId: string): readonly PageRow[] => [
  { path: "overview", shows: "Reachable members", isPublic: true },
  { path: "services", shows: "payroll" },
  { path: "services/payroll", shows: "10.9.8.7" },
  { path: "configs", shows: "releases/payroll" },
  { path: "configs/releases/payroll", shows: "bonusRate" },
  { path: "coordination", shows: "leaders/payroll" },
  { path: "coordination/leaders/payroll", shows: "treasurer" },
  { path: "coordination?queue=queues/payroll", shows: "dead letter" },
  { path: "coordination?shards=shards/payroll", shows: "Fencing token" },
  { path: "jobs", shows: "jobs/payroll" },
  { path: "jobs/jobs/payroll", shows: "0 3 1 1 *" },
  { path: "leases", shows: "payroll/session" },
  { path: `leases/${leaseId}`, shows: "payroll/session" },
  { path: "keys?prefix=payroll/", shows: "2 keys" },
  { path: "keys?key=payroll/salary", shows: "123456 euros" },
  { path: "rbac", shows: "payroll-clerks" },
  { path: "security", shows: "Join tokens" },
];

export interface Tab extends PageRow {
  readonly page: Page;
}

/** Adds root, `bob` with the root role, and `ann`, whose role has no permission. */
async function addUsers({ auth }: Client): Promise<void> {
  for (const role of ["root", "ann", "payroll-clerks"]) await auth.roles.add(role);
  for (const [user, role] of Object.entries({ root: "root", bob: "root", ann: "ann" })) {
    await auth.users.add(user, password);
    await auth.users.grantRole(user, role);
  }
}

/** Returns the ID of a lease. Closing the client ends the recipes. */
async function addData(client: Client, stack: AsyncDisposableStack): Promise<string> {
  // The leases outlast an outage of the cluster.
  const session = await openSession(client, { ttl: "10m" });
  await new Registry(client, { session }).register({ service: "payroll", address: "10.9.8.7:80" });
  await new ConfigReleases(client, "releases/payroll").publish({ bonusRate: 1 }, { create: true });
  await new Election(client, "leaders/payroll", { session }).campaign("treasurer");
  stack.use(startSchedule(client, "jobs/payroll", "0 3 1 1 *", () => undefined, { session }));
  const shards = stack.use(
    startShards(client, "shards/payroll", { shards: 2, session }, ({ signal }) => once(signal, "abort")),
  );
  await shards.waitForJoin();
  const queue = new Queue(client, "queues/payroll", { retry: { maxAttempts: 1 } });
  await queue.add("January");
  await using _consumer = queue.consume(() => Promise.reject(new Error("the bank is closed"))).on("warning", () => {});
  await waitFor("the item is a dead letter", async () => (await queue.inspect()).deadLetters === 1);
  const lease = await client.lease.grant({ ttl: "7199s" });
  await client.kv.put("payroll/session", "open", { leaseId: lease.id });
  for (const euros of [100_000, 123_456]) await client.kv.put("payroll/salary", `${euros} euros`);
  return formatLeaseId(lease.id);
}

export async function logIn(page: Page, user: string): Promise<void> {
  const dialog = page.getByRole("dialog", { name: "Log in" });
  await dialog.getByLabel("Username").fill(user);
  await dialog.getByLabel("Password").fill(password);
  await dialog.getByRole("button", { name: "Log in" }).click();
  await dialog.waitFor({ state: "detached" });
}

export const contentOf = ({ page, shows }: Tab) => page.locator("main").getByText(shows).first();

export interface SiteOptions {
  readonly canWrite?: boolean;
  /** Default: true. The tabs are then logged in as root. */
  readonly hasAuth?: boolean;
}

export async function openEveryPage({ canWrite = true, hasAuth = true }: SiteOptions = {}) {
  await using stack = new AsyncDisposableStack();
  const members = (await quorateTarget().startCluster(3)).map((member) => stack.use(member));
  const endpoints = members.map(({ endpoint }) => endpoint);
  const anonymous = stack.use(await connect(endpoints));
  await addUsers(anonymous);
  if (hasAuth) await anonymous.auth.enable();
  const client = stack.use(await connect({ endpoints, credentials: { username: "root", password } }));
  const rows = pagesOf(await addData(client, stack));
  const { url } = stack.use(await startConsole({ endpoints, canWrite }));
  const { page: first, errors } = stack.use(await openPage(url, { viewport: { width: 1_265, height: 720 } }));
  const context = first.context();
  context.setDefaultTimeout(timeoutMs);
  ignoreFailedRequests(first, errors);
  if (hasAuth) await logIn(first, "root");

  const menu = await first
    .getByRole("navigation")
    .getByRole("link")
    .evaluateAll((links) => links.map((link) => link.getAttribute("href")));
  assert.deepEqual(menu, [...new Set(rows.map(({ path }) => `/ui/${path.split(/[/?]/)[0]}`))], "every page has a row");
  const tabs: Tab[] = [];
  for (const row of rows) {
    const page =
      tabs.length === 0 ? first : (await context.newPage()).on("pageerror", (error) => errors.push(String(error)));
    await page.goto(url + row.path);
    tabs.push({ ...row, page });
  }
  /** Runs `check` on one tab after the other, and names the page that fails. */
  const onEveryPage = async (check: (tab: Tab) => Promise<unknown>): Promise<void> => {
    for (const tab of tabs) {
      await tab.page.bringToFront();
      await check(tab).catch(async (cause: unknown) => {
        throw new Error(`${tab.path} shows: ${await tab.page.locator("body").innerText()}`, { cause });
      });
    }
  };
  await onEveryPage((tab) => contentOf(tab).waitFor());
  const pageAt = (path: string): Page => tabs.find((tab) => tab.path.startsWith(path))!.page;
  const resources = stack.move();
  return {
    members,
    client,
    url,
    context,
    pageAt,
    onEveryPage,
    [Symbol.asyncDispose]: () => resources[Symbol.asyncDispose](),
  };
}

export type Site = Awaited<ReturnType<typeof openEveryPage>>;
