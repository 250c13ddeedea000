import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, op } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { readChildren, splitRange } from "../../../tools/console/keys/children.ts";
import { fc } from "../../support/fast-check.ts";

test("splitRange returns contiguous subranges, smallest first", () => {
  const to = "f0";
  const spans = splitRange("f/", { from: "f/service-17/", to });
  assert.equal(spans[0]?.from, "f/service-17/");
  assert.equal(spans.at(-1)?.to, to);
  for (const [index, { from }] of spans.entries()) if (index > 0) assert.equal(from, spans[index - 1]!.to);
  const subrangeOf = (key: string): number => spans.findIndex((span) => span.from <= key && (span.to ?? "") > key);
  assert.notEqual(subrangeOf("f/service-18/"), subrangeOf("f/service-27/"));
  assert.notEqual(subrangeOf("f/service-20/"), subrangeOf("f/t/"));
});

test("listing children page by page gives the same result when the range is split", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  const part = fc.string({ unit: fc.constantFrom("a", "b", "0", "-", "/", "\xff"), minLength: 1, maxLength: 6 });
  const { signal } = new AbortController();
  let round = 0;
  await fc.assert(
    fc.property(
      fc.array(part, { minLength: 1, maxLength: 60 }),
      fc.integer({ min: 1, max: 9 }),
      async (parts, limit) => {
        const prefix = `${++round}/`;
        const keys = [...new Set(parts)].map((one) => prefix + one);
        await client
          .txn()
          .then(...keys.map((key) => op.put(Buffer.from(key, "latin1"), "")))
          .commit();
        const expected = new Set(keys.sort().map((key) => childOf(prefix, key)));
        const found: string[] = [];
        for (let from: string | undefined = prefix; from !== undefined;) {
          const page = await readChildren(client, prefix, { from, limit, signal, splitThreshold: 0 });
          found.push(...page.children);
          from = page.next;
        }
        assert.deepEqual(found, [...expected]);
      },
    ),
    { numRuns: 25 },
  );
});

function childOf(prefix: string, key: string): string {
  const slash = key.indexOf("/", prefix.length);
  return slash === -1 ? key : key.slice(0, slash + 1);
}
