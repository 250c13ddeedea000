// What a member concludes from `statfs` and from its cgroups.
import assert from "node:assert/strict";
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { type TestContext, test } from "node:test";
import { systemDisk } from "../../lib/files/system-disk.ts";
import { resolveConfig } from "../../tools/cli/serve/resolve-config.ts";

const mebibyte = 2 ** 20;

function mockFs(t: TestContext, name: "statfsSync" | "readFileSync", replacement: (path: string) => unknown): void {
  const mocked = t.mock.method(fs, name, replacement as never);
  syncBuiltinESMExports();
  t.after(() => {
    mocked.mock.restore();
    syncBuiltinESMExports();
  });
}

test("disk space is counted in units of frsize", (t) => {
  mockFs(t, "statfsSync", () => ({ bsize: mebibyte, frsize: 4096, blocks: 1000, bavail: 10 }));
  assert.deepEqual([systemDisk.freeBytes("."), systemDisk.totalBytes(".")], [40_960, 4_096_000]);
});

const limit = `${400 * mebibyte}\n`;
const stat = `cache 0\nhierarchical_memory_limit ${limit}`;
const service = "0::/a.slice/b.slice/q.service\n";
for (const [title, groups, files] of [
  ["a parent", service, { "a.slice/b.slice/memory.max": limit, "a.slice/b.slice/q.service/memory.max": "max\n" }],
  ["the lowest ancestor", service, { "a.slice/memory.max": limit, "a.slice/b.slice/memory.max": `${2 ** 30}\n` }],
  ["a parent that throttles", service, { "a.slice/memory.high": limit }],
  ["the root of a cgroup namespace", "0::/init.scope\n", { "memory.max": limit }],
  ["a parent in version 1", "4:cpu,memory:/a/b\n0::/\n", { "memory/a/b/memory.stat": stat }],
  ["a container in version 1", "4:memory:/docker/1\n", { "memory/memory.stat": stat }],
] as const) {
  test(`the default memory budget respects the limit of ${title}`, async (t) => {
    const texts = new Map<string, string>(
      Object.entries(files).map(([name, text]) => [`/sys/fs/cgroup/${name}`, text]),
    );
    texts.set("/proc/self/cgroup", groups);
    t.mock.method(process, "constrainedMemory", () => 0);
    mockFs(t, "readFileSync", (path) => texts.get(path) ?? assert.fail(`no such file: ${path}`));
    const resolved = await resolveConfig([], {});
    assert(resolved.kind === "config");
    assert.equal(resolved.config.member.memoryBudgetBytes, 300 * mebibyte);
  });
}
