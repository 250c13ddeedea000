// When a member fails, its clients connect to another one faster than that one accepts them. Needs `ss` from iproute2.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { requires } from "../../support/requirements.ts";
import { createTestMux } from "./support/test-mux.ts";

test("the accept queue is as long as the kernel allows", requires("ss"), async () => {
  await using open = await createTestMux();
  const { port } = await open.listen("http://127.0.0.1:0");
  // For a listening socket, the third column is the limit of its accept queue.
  const columns = execFileSync("ss", ["-Hltn", `sport = :${port}`], { encoding: "utf8" }).split(/\s+/);
  const kernelLimit = Number(readFileSync("/proc/sys/net/core/somaxconn", "utf8"));
  assert.equal(Number(columns[2]), Math.min(kernelLimit, 65_535));
});
