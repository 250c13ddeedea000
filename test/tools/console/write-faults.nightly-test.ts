// A write whose outcome is unknown says so, and then finds out. Each write loses its request or its response while three
// members change their leader or lose their quorum.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect } from "../../../sdk/index.ts";
import type { Attempt, ErrorResponse } from "../../../tools/console/shared/session.ts";
import { Faults } from "../../support/faults.ts";
import { type ServerUnderTest, targets } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { callApi } from "./api-client.ts";
import { startConsole } from "./console.ts";
import { disableAuthCase, enableAuthCase, password, type WriteCase, writeCases } from "./write-cases.ts";

type Fault = "a leader change" | "a lost quorum";
type Loss = "request" | "response";

interface Cluster {
  readonly members: readonly ServerUnderTest[];
  readonly client: Client;
  readonly stack: AsyncDisposableStack;
}

const timeoutMs = 90_000;

/** Gives a write a console of its own, so that a fault reaches no other. */
async function prepareWrite({ members, client, stack }: Cluster, writeCase: WriteCase, loss: Loss) {
  const { route, variant = "", method = "KV/Txn" } = writeCase;
  const name = `${route}-${variant}-${loss}`.replace(/\W/g, "_");
  const { path = route, body, countEffects } = await writeCase.prepare({ client, name, stack });
  const faults = new Faults();
  const server = stack.use(
    await startConsole({ endpoints: members.map(({ endpoint }) => endpoint), dial: faults.dial }),
  );
  const { cookie } = await callApi(server, "/login", { body: { name: "root", password } });
  const send = async (attempt: Attempt): Promise<string> => {
    const { error } = (await callApi<Partial<ErrorResponse>>(server, path, { body, cookie, attempt })).body;
    return error === undefined ? "done" : `${error.code}: ${error.message}`;
  };
  assert(cookie !== undefined || writeCase === enableAuthCase, `${name} has logged in`);
  return { name, writeCase, loss, faults, method, send, countEffects: async () => Number(await countEffects()) };
}

/** Returns once the request or the response is held. */
async function startWrite(prepared: Awaited<ReturnType<typeof prepareWrite>>) {
  const { name, loss, faults, method, send } = prepared;
  const held = loss === "request" ? faults.holdRequest(method) : faults.holdResponse(method);
  const first = send("first");
  await Promise.race([held.reached, first.then((result) => assert.fail(`${name} ended before ${method}: ${result}`))]);
  return { ...prepared, held, first };
}

type Write = Awaited<ReturnType<typeof startWrite>>;

const isPending = (result: string): boolean => result.startsWith("OUTCOME_PENDING");

/** Asks as the page does, and compares what it would say with what has happened. */
async function settle({ name, writeCase, loss, held, first, send, countEffects }: Write): Promise<void> {
  let result = await first;
  await waitFor(
    `${name} has a result`,
    async () => !isPending(result) || !isPending((result = await send("check"))),
    timeoutMs,
  );
  // The page takes this for success, because the request came from an anonymous user.
  if (writeCase === enableAuthCase && result.startsWith("LOGIN_REQUIRED")) result = "done";
  const isLeftOpen = writeCase.mayStayUnknown === true && result.startsWith("OUTCOME_UNKNOWN");
  assert(result === "done" || isLeftOpen, `${name}: ${result}`);
  if (isLeftOpen && loss === "request") assert.equal(await countEffects(), 0, `${name} was repeated`);
  else await waitFor(`${name} has taken effect`, async () => (await countEffects()) > 0, timeoutMs);
  if (isLeftOpen) return;
  // A paused member delivers the first request long after the second.
  if (loss === "request") await held.release();
  assert.equal(await countEffects(), 1, `${name} takes effect once`);
}

async function runUnder(cluster: Cluster, fault: Fault, cases: readonly WriteCase[], losses: readonly Loss[]) {
  const { members, client } = cluster;
  const prepared = [];
  for (const one of cases) for (const loss of losses) prepared.push(await prepareWrite(cluster, one, loss));
  const writes = await Promise.all(prepared.map(startWrite));
  const { leaderId } = await client.maintenance.status();
  const leaderName = (await client.cluster.list()).members.find(({ id }) => id === leaderId)!.name;
  const leader = members[Number(leaderName.slice(1)) - 1]!;
  const stopped = fault === "a leader change" ? [leader] : [leader, members.find((other) => other !== leader)!];
  await Promise.all(stopped.map((member) => member.kill()));
  for (const { held } of writes) held.drop();
  if (fault === "a lost quorum") {
    const results = await Promise.all(writes.map(({ send }) => send("check")));
    const isOpen = (result: string, at: number): boolean =>
      isPending(result) || (writes[at]!.writeCase === enableAuthCase && result.startsWith("LOGIN_REQUIRED"));
    assert.deepEqual(
      results.filter((result, at) => !isOpen(result, at)),
      [],
    );
  } else await Promise.all(writes.map(({ first }) => first));
  await Promise.all(stopped.map((member) => member.start()));
  await waitFor("the cluster serves", () => client.cluster.list().then(Boolean, () => false), timeoutMs);
  const outcomes = await Promise.allSettled(writes.map(settle));
  assert.deepEqual(
    outcomes.flatMap((outcome) => (outcome.status === "rejected" ? String(outcome.reason) : [])),
    [],
  );
}

for (const target of targets()) {
  for (const fault of ["a leader change", "a lost quorum"] as const) {
    test(`${target.name}: no write misreports its outcome after ${fault}`, async () => {
      await using stack = new AsyncDisposableStack();
      const members = (await target.startCluster(3, { args: ["--bcrypt-cost=4"] })).map((member) => stack.use(member));
      const endpoints = members.map(({ endpoint }) => endpoint);
      const { auth } = stack.use(await connect(endpoints));
      await auth.roles.add("root");
      await auth.users.add("root", password);
      await auth.users.grantRole("root", "root");
      await auth.enable();
      const client = stack.use(await connect({ endpoints, credentials: { username: "root", password } }));
      const cluster = { members, client, stack };
      await runUnder(cluster, fault, writeCases, ["request", "response"]);
      await runUnder(cluster, fault, [disableAuthCase], [fault === "a lost quorum" ? "response" : "request"]);
      await runUnder(cluster, fault, [enableAuthCase], [fault === "a lost quorum" ? "request" : "response"]);
    });
  }
}
