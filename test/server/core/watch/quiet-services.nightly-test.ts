// The precision of the summary of compacted deletes, with realistic keys, and the checks of large ranges.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom, type SeededRandom } from "../../../../lib/seeded-random.ts";
import { defaultMaxSummaryBytes } from "../../../../server/core/state/mvcc/compacted-deletes.ts";
import { isLongRun } from "../../../support/iterations.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";
import { prefixRange, ResumeBench } from "./resume-bench.ts";

const hex = (random: SeededRandom, length: number): string =>
  Array.from({ length }, () => random.below(16).toString(16)).join("");
const words = ["billing", "cart", "search", "auth", "mail", "ledger", "media", "geo", "feed", "orders"];
const word = (random: SeededRandom): string => words[random.below(words.length)] as string;

interface Layout {
  /** Quiet and busy services alternate. */
  readonly service: (index: number, random: SeededRandom) => string;
  readonly other: (random: SeededRandom) => string;
  /** Whether the other keys may have a sibling that stays. */
  readonly hasSiblings?: boolean;
  /** Whether all other keys are deleted. Otherwise a tenth stays. */
  readonly isTransient?: boolean;
}

const layouts: { readonly [name: string]: Layout } = {
  "numbered services and a queue": {
    service: (index) => `services/svc-${index}/`,
    other: (random) => `jobs/${hex(random, 32)}`,
  },
  "services of teams, and locks under many names": {
    service: (index, random) => `/prod/eu-west-1/${word(random)}/${word(random)}-${word(random)}-${index}/`,
    other: (random) => `/prod/locks-${random.below(40)}/${hex(random, 12)}/${hex(random, 16)}`,
    isTransient: true,
  },
  "top-level services among top-level hashes": {
    service: (index, random) => `${word(random)}${index}.rpc/`,
    other: (random) => hex(random, 40),
  },
  "orders of tenants, which look like services": {
    service: (index, random) => `registry/${hex(random, 6)}-${index}/`,
    other: (random) => `tenants/${random.below(100)}/orders/${hex(random, 16)}/draft`,
    hasSiblings: true,
  },
  "keys without a slash": {
    service: (index, random) => `svc:${word(random)}:${index}:`,
    other: (random) => `session:${hex(random, 24)}`,
  },
};

/** Returns how many of the quiet services' watches survive. Each quiet service has had a deploy, so it has deleted keys too. */
async function run(layout: Layout, services: number, otherWrites: number, maxSummaryBytes: number): Promise<number> {
  const random = createRandom(seedFromEnvironment());
  const bench = new ResumeBench(maxSummaryBytes);
  const address = (): string => `10.${random.below(256)}.${random.below(256)}.${random.below(256)}:8080`;
  const all = Array.from({ length: 2 * services }, (_, index) => {
    const prefix = layout.service(index, random);
    return { prefix, key: prefix + address(), startRevision: 0 };
  });
  const deploy = (service: (typeof all)[number]): void => {
    const old = service.key;
    service.key = service.prefix + address();
    bench.put(service.key);
    bench.delete(old);
    service.startRevision = bench.revision + 1;
  };
  for (const { key } of all) bench.put(key);
  for (const service of all) deploy(service);
  const [quiet, busy] = [all.filter((_, index) => index % 2 === 0), all.filter((_, index) => index % 2 === 1)];
  const busyStart = bench.revision + 1;
  const rounds = 6;
  for (let round = 0; round < rounds; round++) {
    for (const service of busy) deploy(service);
    for (const end = bench.revision + otherWrites / rounds; bench.revision < end;) {
      const key = layout.other(random);
      bench.put(key);
      if (layout.hasSiblings === true) bench.put(`${key}-final`);
      if (layout.isTransient === true || random.below(10) > 0) bench.delete(key);
    }
    bench.compact();
    const { bytes } = bench.machine.mvcc.compactedDeletes;
    assert(bytes <= maxSummaryBytes + 64 * 1024, `the summary takes ${bytes} bytes`);
    await bench.flush();
  }
  await bench.reopen();
  const isCancelled = (prefix: string, startRevision: number): boolean =>
    bench.resume({ range: prefixRange(prefix), startRevision }).isCancelled;
  assert(busy.every(({ prefix }) => isCancelled(prefix, busyStart)));
  return quiet.filter(({ prefix, startRevision }) => !isCancelled(prefix, startRevision)).length;
}

for (const [index, [name, layout]] of Object.entries(layouts).entries()) {
  if (index === 0 || isLongRun) {
    test(`2,500 quiet services are kept beside 2,500 busy ones and 60,000 other writes: ${name}`, async () => {
      assert.equal(await run(layout, 2500, 60_000, defaultMaxSummaryBytes), 2500);
    });
  }

  test(`quiet services are kept when the deletes are several times what the summary holds: ${name}`, async () => {
    assert.equal(await run(layout, 100, 12_000, defaultMaxSummaryBytes / 25), 100);
  });
}

test("a large range is checked in steps, after the small ones, and again if it is compacted meanwhile", () => {
  const bench = new ResumeBench();
  for (let index = 0; index < 10_000; index++) bench.put(`large/${index}`);
  const startRevision = bench.revision + 1;
  bench.put("other");
  bench.put("other");
  bench.compact();
  const large = { range: prefixRange("large/"), startRevision };
  assert.deepEqual(bench.resume(large), { events: [], isCancelled: false });

  const stream = bench.begin(large);
  const small = bench.begin({ range: prefixRange("large/1234"), startRevision });
  for (let turn = 0; turn < 6; turn++) bench.hub.catchUp();
  assert.deepEqual(
    [stream, small].map(({ watchers }) => watchers.get(0n)?.state),
    ["unsynced", "synced"],
  );
  // The check has passed this key.
  bench.put("large/0");
  bench.put("other");
  bench.compact();
  assert.deepEqual(bench.end(stream), { events: [], isCancelled: true });
});
