import assert from "node:assert/strict";
import { test } from "node:test";
import fc from "fast-check";
import { connect, op } from "../../../sdk/index.ts";
import { readChildren, spansAhead } from "../../../server/console/keys/folder.ts";
import { startTestServer } from "../../../server/testing/index.ts";

test("splitRange returns contiguous subranges, smallest first", () => {
  const to = "f0";
  const spans = spansAhead("f/", { from: "f/service-17/", to });
  assert.equal(spans[0]?.from, "f/service-17/");
  assert.equal(spans.at(-1)?.to, to);
  for (const [index, { from }] of spans.entries()) if (index > 0) assert.equal(from, spans[index - 1]!.to);
  const pieceOf = (key: string): number => spans.findIndex((span) => span.from <= key && (span.to ?? "") > key);
  assert.notEqual(pieceOf("f/service-18/"), pieceOf("f/service-27/"));
  assert.notEqual(pieceOf("f/service-20/"), pieceOf("f/t/"));
});

test("listing children page by page gives the same result when the range is split", async () => {
  await using member = await startTestServer();
  await using client = await connect(member.endpoint);
  const part = fc.string({ unit: fc.constantFrom("a", "b", "0", "-", "/", "\xff"), minLength: 1, maxLength: 6 });
  const { signal } = new AbortController();
  let round = 0;
  await fc.assert(
    fc.asyncProperty(
      fc.array(part, { minLength: 1, maxLength: 60 }),
      fc.integer({ min: 1, max: 9 }),
      async (parts, limit) => {
        const folder = `${++round}/`;
        const keys = [...new Set(parts)].map((one) => folder + one);
        await client
          .txn()
          .then(...keys.map((key) => op.put(Buffer.from(key, "latin1"), "")))
          .commit();
        const expected = new Set(keys.sort().map((key) => childOf(folder, key)));
        const found: string[] = [];
        for (let from: string | undefined = folder; from !== undefined; ) {
          const page = await readChildren(client, folder, { from, limit, signal, countCheap: 0 });
          found.push(...page.children);
          from = page.next;
        }
        assert.deepEqual(found, [...expected]);
      },
    ),
    { numRuns: 25 },
  );
});

function childOf(folder: string, key: string): string {
  const slash = key.indexOf("/", folder.length);
  return slash === -1 ? key : key.slice(0, slash + 1);
}
