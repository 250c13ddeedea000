// Tests of the limits on evaluating registered schemas. The schemas are ordinary; the limit is small instead.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { join } from "node:path";
import { test } from "node:test";
import { Validator } from "@cfworker/json-schema";
import { z } from "zod";
import { checkSchemas } from "../../../../recipes/config/releases/schema-threads.ts";
import { ConfigReleases } from "../../../../recipes/index.ts";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { clientPackageDir } from "../../../support/built.ts";
import { assertFails, startWith } from "./releases-support.ts";

const jsonSchema = { properties: { list: { items: { type: "number" } } } };
const schema = { jsonSchema, below: [], above: [], secrets: [], keyIds: [] };
const jobOf = (count: number) => ({
  schemas: Array<typeof schema>(count).fill(schema),
  values: { list: Array<number>(100).fill(1) },
  opaque: [],
});
const { signal } = new AbortController();

test("all schemas share one time limit, and a job that exceeds it does not affect the next", async () => {
  // One schema takes a fraction of the limit.
  const { verdicts, failure } = await checkSchemas("a", jobOf(100_000), signal, 20);
  assert.match(failure ?? "", /more than 20 ms together/);
  assert(verdicts.length < 100_000);
  const next = await checkSchemas("a", jobOf(1), signal, 60_000);
  assert.deepEqual(next, { verdicts: [{ problems: [], unknownKeys: [], namedKeys: [] }] });
});

test("a long job delays only its own configuration, and can be canceled", async () => {
  const stop = new AbortController();
  const long = { ...jobOf(100_000), values: { list: Array<number>(10_000).fill(1) } };
  const jobs = [1, 2, 3, 4, 5].map(() => assert.rejects(checkSchemas("a", long, stop.signal, 600_000), /canceled/));
  assert.equal((await checkSchemas("b", jobOf(1), signal, 60_000)).verdicts.length, 1);
  stop.abort(new Error("canceled"));
  await Promise.all(jobs);
});

test("publishers evaluate no schema on the main thread, as ES modules or as CommonJS", async (t) => {
  await using server = await startTestServer();
  await using client = await connect(server.endpoint);
  await using _instance = await startWith(z.object({ n: z.number().optional() }), client, "shop");
  const validate = t.mock.method(Validator.prototype, "validate");
  await assertFails(new ConfigReleases(client, "shop").publish({ n: "" }), "CONFIG_INVALID", /expected number/);
  assert.equal(validate.mock.callCount(), 0);

  // The bundle has its own copy of the validator, and falls back to `vm` if its thread does not start.
  const require = createRequire(import.meta.url);
  const runInNewContext = t.mock.method(require("node:vm"), "runInNewContext");
  const bundle = require(join(clientPackageDir, "index.js"));
  await using other = await bundle.connect(server.endpoint);
  await assertFails(new bundle.ConfigReleases(other, "shop").publish({ n: "" }), "CONFIG_INVALID", /expected number/);
  assert.equal(runInNewContext.mock.callCount(), 0);
});
