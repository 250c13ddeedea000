// What a member answers through the proxy is what etcd answers: the table of test/compat/conformance, as far as it concerns what the
// proxy does itself. With a namespace clients notice nothing of it.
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

/** etcd overlooks something in ranges without an end, and below a prefix there are none. */
const ofOpenRanges: ReadonlySet<string> = new Set([
  "kv-txn: one key deleted and then put in one revision",
  "kv-txn: one key put, deleted and put again in one revision",
]);

const isWanted = (names: readonly string[]) => (name: string) =>
  names.includes(name.slice(0, name.indexOf(":"))) && !ofOpenRanges.has(name);

test("a proxy answers as a member does", { concurrency: true }, async (t) => {
  await Promise.all(
    runs.map(({ names, namespace }) =>
      t.test(`${names.join(", ")}${namespace === "" ? "" : `, below ${JSON.stringify(namespace)}`}`, async (t) => {
        const member = await startLocalMember(tempDir(t));
        t.after(() => member.close());
        const proxy = await startProxy(t, member.clientUrls[0]!, { namespace: Buffer.from(namespace, "latin1") });
        const { outcomes } = await sweepEndpoint(proxy.url.replace("http://", ""), groups, isWanted(names));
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
