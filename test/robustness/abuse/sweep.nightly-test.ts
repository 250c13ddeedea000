// Each kind of call, with each optional feature, on each path, under each abuse. The processes stay up, another client is
// served, and nothing is left afterwards.
//
// A long run has every combination. A short run uses the features together, and leaves out the slowest cases.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { RawGrpc } from "../../server/limits/raw-grpc.ts";
import { isLongRun } from "../../support/iterations.ts";
import { waitFor } from "../../support/wait.ts";
import { type CallKind, callKinds, type Feature, kindOf, leaderKeyOf } from "./calls.ts";
import { Deployment, largeValueBytes, starvedMs } from "./deployment.ts";
import { type Excess, excesses } from "./excesses.ts";
import { type Path, paths } from "./paths.ts";

const numbers = (count: number): number[] => Array.from({ length: count }, (_, index) => index);
const noDeadlineMs = 600_000;

/** A token needs a cluster with auth, and a call without one gets further in a cluster without. */
function featureSetsOf({ features }: Path, hasAuth: boolean): readonly (readonly Feature[])[] {
  if (!isLongRun) return [hasAuth ? features : features.filter((name) => name !== "token" && name !== "deadline")];
  const subsets = numbers(2 ** features.length).map((mask) => features.filter((_, bit) => mask & (1 << bit)));
  return subsets.filter((subset) => subset.includes("token") === hasAuth);
}

let shared: { readonly name: string; readonly deployment: Deployment } | undefined;

async function stopDeployment(): Promise<void> {
  await shared?.deployment[Symbol.asyncDispose]();
  shared = undefined;
}
after(stopDeployment);

/** Defines a case. Cases share a deployment until one fails, because it has nothing left after each. */
function sweep(title: string, size: 1 | 2, hasAuth: boolean, abuse: (deployment: Deployment) => Promise<void>): void {
  test(title, async () => {
    const name = `${size} ${hasAuth}`;
    try {
      if (shared?.name !== name) {
        await stopDeployment();
        shared = { name, deployment: new Deployment() };
        await shared.deployment.start(size, hasAuth);
      }
      const { deployment } = shared;
      await abuse(deployment);
      deployment.disconnect();
      await deployment.assertNothingLeft();
    } catch (error) {
      await stopDeployment();
      throw error;
    }
  });
}

async function burst(deployment: Deployment, path: Path, features: readonly Feature[], kind: CallKind): Promise<void> {
  // The deadline expires while calls are queued.
  const client = deployment.connect(path, features, { isReading: true, timeoutMs: 200 });
  // Compressed requests wait in a queue, whose length only the connection's limit of streams bounds.
  const size = kind.name === "get" && features.includes("compression") ? 9000 : kind.burstSize;
  await client.start(kind, numbers(size));
  deployment.disconnect();
  await deployment.assertServed(path.server);
}

/** With a large event each, this many watchers exceed the member's pool for events. */
const stalledCount = 60;

async function stall(deployment: Deployment, path: Path, features: readonly Feature[], kind: CallKind): Promise<void> {
  const connect = () => deployment.connect(path, features, { isReading: false, timeoutMs: noDeadlineMs });
  const { largeResponses } = kind;
  const isLive = largeResponses === "new values";
  const count = largeResponses === "store" ? 8 : stalledCount;
  if (largeResponses === undefined) await connect().start(kind, numbers(kind.burstSize));
  else {
    // One at a time, because watchers that replay together share their events.
    for (const index of numbers(count)) {
      if (isLive) await deployment.put(leaderKeyOf(index), 1);
      const client = connect();
      await client.start(kind, [index]);
      if (largeResponses === "store") continue;
      await waitFor("the call has a response", () => client.unanswered === 0, starvedMs, 1);
      // The first value fills the client's window, and the second waits on the member.
      if (isLive) for (const bytes of [100_000, largeValueBytes]) await deployment.put(leaderKeyOf(index), bytes);
    }
  }
  await deployment.assertServed("member");
  if (path.server === "proxy") await deployment.assertServed("proxy");
  if (isLive) for (const index of numbers(count)) await deployment.put(leaderKeyOf(index), 1);
}

/** The cases of a short run that fill the pool for events, which takes a while. */
const shortStalls = ["replaying watch on gRPC", "replaying watch on proxy", "watch on HTTP/2 gateway"];

function isShortStall(path: Path, { name, largeResponses }: CallKind): boolean {
  return largeResponses === "store" || name === "progress request" || shortStalls.includes(`${name} on ${path.name}`);
}

/** Calls of every kind start before and during the outage, and watches also while the member regains a leader. */
async function loseLeader(deployment: Deployment, uses: readonly (readonly [Path, readonly Feature[]])[]) {
  const connect = ([path, features]: (typeof uses)[number]) =>
    deployment.connect(path, features, { isReading: true, timeoutMs: noDeadlineMs });
  const startAll = async (): Promise<void> => {
    for (const use of uses) {
      for (const kind of callKinds.filter(use[0].supports)) await connect(use).start(kind, [0]);
    }
  };
  const watch = kindOf("watch");
  const watchers = uses.filter(([path]) => path.supports(watch) && !path.name.includes("HTTP/1.1")).map(connect);
  let nextIndex = 0;
  const createWatchesUntil = (what: string, condition: () => boolean | Promise<boolean>): Promise<void> => {
    const step = async (): Promise<boolean> => {
      for (const client of watchers) await client.start(watch, [nextIndex++]);
      return condition();
    };
    return waitFor(what, step, starvedMs, 50);
  };
  /** Counts rounds, so that the outage outlasts three election timeouts, and the recovery the proxy's backoff. */
  const createWatches = (rounds: number): Promise<void> => createWatchesUntil("the rounds end", () => rounds-- === 0);

  await startAll();
  await deployment.peer.pause();
  await waitFor("the member has no leader", async () => !(await deployment.hasLeader()));
  await startAll();
  await createWatches(40);
  deployment.peer.resume();
  await createWatchesUntil("the member has a leader", () => deployment.hasLeader());
  await createWatches(25);
  const countUnanswered = (): number => watchers.reduce((sum, { unanswered }) => sum + unanswered, 0);
  await waitFor("every watch is confirmed or has failed", () => countUnanswered() === 0, starvedMs).catch(() =>
    assert.fail(`${countUnanswered()} watches were never confirmed`),
  );
  await deployment.assertServed("member");
  await deployment.assertServed("proxy");
}

async function exceed(deployment: Deployment, server: Path["server"], { start }: Excess): Promise<void> {
  using raw = new RawGrpc(deployment.endpointOf(server));
  let isAnswered = false;
  const starting = start(raw).finally(() => (isAnswered = true));
  await Promise.all([starting, waitFor("every request has a response", () => isAnswered, starvedMs)]).finally(() =>
    deployment.assertRunning(),
  );
  await deployment.assertServed(server);
}

for (const server of isLongRun ? (["member", "proxy"] as const) : (["proxy"] as const)) {
  for (const excess of excesses.filter(({ isSlow }) => isLongRun || !isSlow))
    sweep(`an excess: ${excess.name} on the ${server}`, 1, false, (it) => exceed(it, server, excess));
}

for (const hasAuth of [false, true]) {
  for (const path of paths) {
    for (const features of featureSetsOf(path, hasAuth)) {
      for (const kind of callKinds.filter(path.supports)) {
        const title = `${kind.name} on ${path.name} with ${features.join(", ") || "no feature"}`;
        if (isLongRun || !hasAuth || ["get", "login"].includes(kind.name))
          sweep(`a burst and a disconnect: ${title}`, 1, hasAuth, (it) => burst(it, path, features, kind));
        if (isLongRun || (!hasAuth && isShortStall(path, kind)))
          sweep(`a reader that stops: ${title}`, 1, hasAuth, (it) => stall(it, path, features, kind));
      }
    }
  }
  for (const group of isLongRun ? paths.map((path) => [path]) : hasAuth ? [] : [paths]) {
    const uses = group.flatMap((path) => featureSetsOf(path, hasAuth).map((features) => [path, features] as const));
    const title = `every kind on ${group.map(({ name }) => name).join(", ")} ${hasAuth ? "with" : "without"} auth`;
    sweep(`a loss of the leader: ${title}`, 2, hasAuth, (it) => loseLeader(it, uses));
  }
}
