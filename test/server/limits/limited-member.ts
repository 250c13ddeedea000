// Real members with a memory budget of 256 MiB, and the check that a load stays within it.
import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import { type Client, type ClientOptions, connect } from "../../../sdk/index.ts";
import { quorateTarget, type ServerUnderTest } from "../../support/server-under-test.ts";
import { eventLoopCpuMs, mebibyte, peakAnonymousRssBytes } from "./process-usage.ts";

export const budgetBytes = 256 * mebibyte;
export const credentials = { username: "root", password: "secret" };

/** Starts a cluster that is stopped when the test ends. */
export async function startLimited(
  t: { after(cleanup: () => unknown): void },
  size = 1,
  args: readonly string[] = [],
  env: { readonly [name: string]: string } = {},
): Promise<[ServerUnderTest, ...ServerUnderTest[]]> {
  const members = await quorateTarget().startCluster(size, {
    args: ["--bcrypt-cost=4", "--enable-v2", ...args],
    env: { QUORATE_MEMORY_BUDGET_BYTES: String(budgetBytes), ...env },
  });
  t.after(() => Promise.all(members.map((member) => member.dispose())));
  return members as [ServerUnderTest];
}

/** A client that tolerates a member which is slow because the machine is busy. */
export async function clientOf(
  { endpoint }: { readonly endpoint: string },
  options: Partial<ClientOptions> = {},
): Promise<Client> {
  const liveness = { probeAfter: "60s", deadAfter: "120s" } as const;
  return await connect({ endpoints: [endpoint], requestTimeout: "120s", liveness, ...options });
}

/** Enables auth and returns a client that is logged in as root. */
export async function enableAuth(endpoint: string): Promise<Client> {
  await using admin = await clientOf({ endpoint });
  await admin.auth.users.add(credentials.username, credentials.password);
  await admin.auth.users.grantRole("root", "root");
  await admin.auth.enable();
  return await clientOf({ endpoint }, { credentials });
}

/** Runs `load` while `bystander` keeps writing and reading, and asserts that no member exceeds the budget. */
export async function assertWithinBudget(
  t: TestContext,
  members: readonly ServerUnderTest[],
  bystander: Client,
  load: () => Promise<unknown>,
): Promise<void> {
  const cpuMs = (): number => members.reduce((sum, { pid }) => sum + eventLoopCpuMs(pid!), 0);
  const beforeMs = cpuMs();
  let isLoaded = true;
  const serveBystander = async (): Promise<void> => {
    for (let round = 0; isLoaded; round++) {
      await bystander.kv.put("bystander", String(round));
      assert.equal((await bystander.kv.get("bystander"))?.value, String(round));
    }
  };
  const peakBytes = await peakAnonymousRssBytes(
    members.map(({ pid }) => pid!),
    async () => void (await Promise.all([load().finally(() => (isLoaded = false)), serveBystander()])),
  );
  t.diagnostic(
    `peak anonymous RSS: ${Math.round(peakBytes / mebibyte)} MiB; event loop: ${Math.round(cpuMs() - beforeMs)} ms`,
  );
  assert(peakBytes <= budgetBytes, `peak anonymous RSS was ${Math.round(peakBytes / mebibyte)} MiB`);
}
