// The rules of sdk/DESIGN.md, over every combination of two configured endpoints and one fallback.
import assert from "node:assert/strict";
import { test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import {
  type Choice,
  chooseMember,
  type EndpointFacts,
  type Situation,
} from "../../../sdk/connection/choose-member.ts";

const nowMs = 10_000;
const never = Number.POSITIVE_INFINITY;

const idle: EndpointFacts = {
  ...{ isFallback: false, isAdvertised: true, isLearner: false, link: "none", isLeaderless: false, failures: 0 },
  ...{ isDown: false, retryAtMs: 0, turn: "due", isDialing: false, triedAtMs: 0, dialFailedAtMs: -1, trial: "none" },
};
const failed = { link: "suspect", failures: 1, turn: "skipped" } as const;
const refused = { isDown: true, failures: 1, turn: "failed" } as const;

/** The states of an endpoint, as differences from one that has never been dialed. */
const states = {
  idle: { trial: "due" },
  dialing: { isDialing: true, triedAtMs: nowMs - 100 },
  hung: { isDialing: true, triedAtMs: nowMs - 300 },
  refused: { ...refused, retryAtMs: nowMs + 80, dialFailedAtMs: nowMs - 20, trial: "due" },
  refusedEarlier: { ...refused, triedAtMs: nowMs - 500, dialFailedAtMs: nowMs - 499 },
  new: { link: "new" },
  newLearner: { link: "new", isLearner: true, trial: "due" },
  working: { link: "working" },
  onTrial: { link: "new", trial: "running", triedAtMs: nowMs - 100 },
  leaderless: { link: "working", isLeaderless: true, trial: "due" },
  failing: { ...failed, retryAtMs: nowMs + 80 },
  failingProxy: { ...failed, isAdvertised: false },
  failingLeaderless: { ...failed, isLeaderless: true },
  recovered: { link: "suspect", trial: "failed" },
} as const satisfies Record<string, Partial<EndpointFacts>>;

type State = keyof typeof states;
type Named = EndpointFacts & { readonly name: string; readonly state: State };

/** The endpoints `a` and `b` are configured, and `f` and `g` are fallbacks. */
const endpointsIn = (...chosen: readonly State[]): Named[] =>
  chosen.map((state, at) => ({ ...idle, ...states[state], state, name: "abfg"[at]!, isFallback: at >= 2 }));

function* situations(): Generator<Situation<Named>> {
  const all = Object.keys(states) as State[];
  for (const endpoints of all.flatMap((a) => all.flatMap((b) => all.map((f) => endpointsIn(a, b, f))))) {
    const results = endpoints
      .filter(({ link, isLeaderless, isLearner }) => isSound({ link }) && !isLeaderless && !isLearner)
      .flatMap((endpoint) => (["leader", "return"] as const).map((reason) => ({ endpoint, reason })))
      .filter(({ endpoint, reason }) => reason === "leader" || !endpoint.isFallback);
    const quorumLosses = endpoints.some(({ isLeaderless }) => isLeaderless) ? [nowMs, nowMs + 50] : [never];
    for (const current of [undefined, ...endpoints.filter(({ link }) => link === "working" || link === "suspect")])
      for (const isRoundRobin of [false, true])
        for (const searchSinceMs of [nowMs - 990, nowMs - 1000])
          for (const quorumLostAtMs of quorumLosses)
            for (const passed of [undefined, ...results])
              yield { endpoints, current, isRoundRobin, searchSinceMs, quorumLostAtMs, passed };
  }
}

const isSound = ({ link }: Pick<EndpointFacts, "link">): boolean => link === "new" || link === "working";
const isDialable = (one: Named): boolean => one.link === "none" && !one.isDialing && one.retryAtMs <= nowMs;
const namesOf = (endpoints: readonly Named[]): string => endpoints.map(({ name }) => name).join("");
const summaryOf = ({ use, dial, test, drop }: Choice<Named>) =>
  `use ${use?.name ?? ""}, dial ${namesOf(dial)}, test ${namesOf(test)}, drop ${namesOf(drop)}`;

/** Defines a test of a rule, which returns undefined where it does not apply. */
function rule(title: string, holds: (situation: Situation<Named>, choice: Choice<Named>) => boolean | undefined): void {
  test(title, () => {
    let count = 0;
    for (const situation of situations()) {
      const choice = chooseMember(situation, nowMs);
      const result = holds(situation, choice);
      if (result === false) assert.fail(`${summaryOf(choice)} in ${JSON.stringify(situation)}`);
      if (result) count += 1;
    }
    assert(count > 0, "the rule never applies");
  });
}

rule("a choice can be carried out", (_, { use, dial, test, drop }) => {
  const canDrop = drop.every((one) => one !== use && one.link !== "none" && !test.includes(one));
  return use?.link !== "none" && dial.every(isDialable) && canDrop && test.every(({ trial }) => trial === "due");
});

rule("a member that has failed no call is left only after a trial", ({ current, passed }, { use, dial }) => {
  if (current?.link !== "working") return undefined;
  const mustMove = passed?.reason === "leader" ? current.isLeaderless : passed !== undefined && current.isFallback;
  return use === (mustMove ? passed!.endpoint : current) && dial.length === 0;
});

rule("a search takes the first connection that has failed no call", ({ endpoints, current, passed }, { use }) => {
  const sound = passed?.endpoint ?? endpoints.find(isSound);
  return current === undefined && sound !== undefined ? use === sound : undefined;
});

rule("a voter with a leader replaces a suspect", ({ endpoints, current, passed }, { use }) => {
  if (current?.link !== "suspect" || passed !== undefined) return undefined;
  const better = endpoints.find((one) => !one.isFallback && isSound(one) && !one.isLearner && !one.isLeaderless);
  return better === undefined ? use === current || (use!.isFallback && current.failures > 0) : use === better;
});

rule("a search dials one configured endpoint at a time, whatever the fallbacks do", (situation, { use, dial }) => {
  if (use !== undefined || situation.isRoundRobin) return undefined;
  const configured = situation.endpoints.slice(0, 2);
  const hasFailure = situation.endpoints.some(({ state }) => state === "refused");
  const dialed = namesOf(dial.filter(({ isFallback }) => !isFallback));
  if (configured.some(({ state }) => state === "dialing") && !hasFailure) return dialed === "";
  const first = configured.find(({ state }) => state === "idle");
  if (first !== undefined) return dialed === first.name;
  // A hung member does not delay the next attempt on one that has refused.
  const again = configured.find(isDialable);
  return again !== undefined && configured.some(({ isDialing }) => isDialing) ? dialed === again.name : undefined;
});

rule("a search returns to a member that has just failed only as a last resort", (situation, { use }) => {
  const [a, b, f] = situation.endpoints as [Named, Named, Named];
  if (situation.current !== undefined || a.link !== "suspect" || a.turn === "due" || b.link !== "none")
    return undefined;
  if (f.link !== "none") return undefined;
  const hasNoAlternative = b.turn === "failed" || (a.isLeaderless && situation.quorumLostAtMs <= nowMs);
  const hasWaited = situation.searchSinceMs <= nowMs - 1000 && a.retryAtMs <= nowMs;
  return (use === a) === (hasNoAlternative || hasWaited || situation.isRoundRobin);
});

rule("a fallback is dialed only if the configured endpoints have failed or take 1 s", (situation, { use, dial }) => {
  const [a, b, f] = situation.endpoints as [Named, Named, Named];
  if (!isDialable(f)) return undefined;
  if (use === undefined && (situation.searchSinceMs <= nowMs - 1000 || (a.isDown && b.isDown))) return dial.includes(f);
  const hasMemberFailed = [a, b].some(({ link, isAdvertised }) => link !== "none" && isAdvertised);
  return dial.includes(f) === (a.failures > 0 && b.failures > 0 && hasMemberFailed && f.turn === "due");
});

test("a second fallback is dialed only if the one in use has just failed", () => {
  const dialed = (["working", "recovered", "failing"] as const).map((state) => {
    const endpoints = endpointsIn("failing", "refused", state, "idle");
    const rest = { isRoundRobin: false, searchSinceMs: 0, quorumLostAtMs: never, passed: undefined };
    return namesOf(chooseMember({ endpoints, current: endpoints[2], ...rest }, nowMs).dial);
  });
  assert.deepEqual(dialed, ["", "", "g"]);
});

rule("only unused, outdone and bypassing connections are closed", (situation, { use, drop }) => {
  if (use === undefined) return drop.length === 0;
  const isUseGood = !use.isFallback && isSound(use) && !use.isLeaderless && !use.isLearner;
  const expected = situation.endpoints.filter((one) => {
    if (one === use || one.link === "none" || one.trial === "running") return false;
    if (one.isLeaderless && situation.passed?.reason === "leader") return true;
    if (one.isFallback) return one.link === "new" || isUseGood;
    return !situation.isRoundRobin && (one.link === "new" || (use.isFallback && one.trial === "failed"));
  });
  return isDeepStrictEqual(drop, expected);
});

rule("trials look for a leader among all voters, and for a way back one at a time", (situation, choice) => {
  const endpoints = situation.endpoints.filter((one) => !choice.drop.includes(one) && !choice.dial.includes(one));
  const due = endpoints.filter(({ trial }) => trial === "due");
  if (endpoints.some(({ isLeaderless }) => isLeaderless))
    return namesOf(choice.test) === namesOf(due.filter(({ state }) => state === "idle" || state === "leaderless"));
  const mayReturn = choice.use?.isFallback && !endpoints.some(({ state }) => state === "onTrial");
  return namesOf(choice.test) === (mayReturn ? namesOf(due.filter(({ isFallback }) => !isFallback).slice(0, 1)) : "");
});

rule("the choice stays the same until it is time to look again", (situation, choice) => {
  const later = chooseMember(situation, Math.min(choice.lookAgainAtMs - 1, nowMs + 60_000));
  return choice.lookAgainAtMs > nowMs && summaryOf(later) === summaryOf(choice);
});

rule("the client settles on one member within two further moves", (situation, { use }) => {
  const next = (current: Named | undefined) => chooseMember({ ...situation, current, passed: undefined }, nowMs).use;
  const settled = next(next(use));
  return next(settled) === settled;
});
