// Every metric moves when its event happens.
import assert from "node:assert/strict";
import { test } from "node:test";
import { waitFor } from "../../support/wait.ts";
import { cluster, singleMember } from "./member-cases.ts";
import { scrape, sum } from "./samples.ts";
import type { Case, Change, Scenario } from "./scenario.ts";
import { discovery, grpcProxy } from "./sidecar-cases.ts";

function isMet(change: Change, before: number, after: number): boolean {
  if (typeof change === "function") return change(after);
  if (typeof change === "number") return after - before === change;
  return change === "up" ? after > before : after < before;
}

async function check<Context>({ cause, changes }: Case<Context>, context: Context, url: string): Promise<void> {
  const before = await scrape(url);
  await cause(context);
  let unmet: string[] = [];
  const isDone = async (): Promise<boolean> => {
    const after = await scrape(url);
    unmet = Object.entries(changes)
      .filter(([selector, change]) => !isMet(change, sum(before, selector), sum(after, selector)))
      .map(
        ([selector, change]) => `${selector}: ${sum(before, selector)} -> ${sum(after, selector)}, expected ${change}`,
      );
    return unmet.length === 0;
  };
  await waitFor("the metrics have moved", isDone, 30_000, 150).catch((error: Error) => {
    assert.fail([error.message, ...unmet].join("\n"));
  });
}

function run<Context>({ name, start, url, cases }: Scenario<Context>): void {
  test(`metrics of a ${name}`, async (t) => {
    const context = await start(t);
    for (const item of cases) await t.test(item.event, () => check(item, context, (item.url ?? url)(context)));
  });
}

run(singleMember);
run(cluster);
run(grpcProxy);
run(discovery);
