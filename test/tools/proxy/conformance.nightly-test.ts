// Runs the conformance cases that the proxy affects through the proxy, with and without a namespace.
import assert from "node:assert/strict";
import { test } from "node:test";
import { problemsOf } from "../../compat/conformance/compare.ts";
import { sweepEndpoint } from "../../compat/conformance/sweep.ts";
import { caseName, groups } from "../../compat/conformance/table.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { startProxy } from "./support.ts";

const runs = [
  { names: ["watch", "lease-keep-alive"], namespace: "" },
  { names: ["watch-progress"], namespace: "" },
  { names: ["range-stream", "kv-txn", "kv-delete"], namespace: "tenant/" },
  { names: ["watch-order"], namespace: "\u00ff" },
] as const;

/** These cases depend on etcd's handling of open-ended ranges, which a namespace makes bounded. */
const ofOpenRanges: ReadonlySet<string> = new Set([
  "kv-txn: one key deleted and then put in one revision",
  "kv-txn: one key put, deleted and put again in one revision",
]);

const isWanted = (names: readonly string[]) => (name: string) =>
  names.includes(name.slice(0, name.indexOf(":"))) && !ofOpenRanges.has(name);

test("responses through the proxy match a member's", { concurrency: true }, async (t) => {
  await Promise.all(
    runs.map(({ names, namespace }) =>
      t.test(`${names.join(", ")}${namespace === "" ? "" : `, below ${JSON.stringify(namespace)}`}`, async (t) => {
        const member = await startLocalMember(tempDir(t));
        t.after(() => member.close());
        const proxy = await startProxy(t, member.clientUrls[0]!, { namespace: Buffer.from(namespace, "latin1") });
        // A namespace rejects the calls that cover the whole cluster.
        const methods = namespace === "" ? [] : ["KV/Compact", "Lease/LeaseLeases"];
        const bypass = { endpoint: new URL(member.clientUrls[0]!).host, methods };
        const { outcomes } = await sweepEndpoint(proxy.url.replace("http://", ""), groups, isWanted(names), bypass);
        const cases = new Map(groups.flatMap((group) => group.cases.map((item) => [caseName(group, item), item])));
        const problems = [...outcomes].flatMap(([name, outcome]) =>
          "problem" in outcome
            ? [`${name}: ${outcome.problem}`]
            : problemsOf(name, cases.get(name)!, outcome.answers, "member"),
        );
        assert.equal(problems.join("\n"), "");
        assert(outcomes.size > 0);
      }),
    ),
  );
});
