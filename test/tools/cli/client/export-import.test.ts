import assert from "node:assert/strict";
import { PassThrough, Writable } from "node:stream";
import { type TestContext, test } from "node:test";
import { bytesCodec, connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { runClient } from "../../../../tools/cli/client/run.ts";
import { readImportFile } from "../../../../tools/console/transfer/import-file.ts";
import { fc } from "../../../support/fast-check.ts";
import { programPath, requires } from "../../../support/requirements.ts";
import { notText, savedForms } from "../../../support/saved-forms.ts";
import { longTimeouts, runInProcess, runProgram } from "../run-program.ts";

async function start(t: TestContext) {
  const server = await startTestServer();
  const client = await connect(server.endpoint);
  t.after(() => client.close().then(() => server.close()));
  const run = (args: readonly string[], input: string | Uint8Array = "") =>
    runInProcess([...args, `--endpoints=${server.endpoint}`], { input });
  const mustRun = async (args: readonly string[], input?: string | Uint8Array) => {
    const { status, stdout, stderr } = await run(args, input);
    assert.equal(status, 0, stderr);
    return stdout.toString();
  };
  const contentOf = async (prefix: string) => {
    const found: string[][] = [];
    for await (const { keyBytes, value } of client.kv.scan({ prefix }, { codec: bytesCodec }))
      found.push([keyBytes.subarray(prefix.length), value].map((bytes) => Buffer.from(bytes).toString("latin1")));
    return found;
  };
  return { client, endpoint: server.endpoint, run, mustRun, contentOf };
}

test("whatever is exported is imported exactly, in each format", async (t) => {
  const { client, mustRun, contentOf } = await start(t);
  const text = fc.string({ unit: fc.constantFrom(..."a =#:-'\"\\\n\r\t\0é\uFEFF\u2028\u0085&*|") });
  const bytes = fc.oneof(
    text.map((one) => Buffer.from(one)),
    fc.uint8Array(),
  );
  for (const [key, value] of await fc.sample(fc.tuple(bytes, bytes), { numRuns: 300 }))
    await client.kv.put(Buffer.concat([Buffer.from("a/"), key]), value, { codec: bytesCodec });
  // These span several chunks of the file.
  for (const name of "xyz") await client.kv.put(`a/${name}`, "- line\n".repeat(30_000));
  for (const format of ["jsonl", "yaml"]) {
    const file = await mustRun(["export", "a/", `--format=${format}`]);
    await mustRun(["import", "-", `--add-prefix=${format}/`], file);
    assert.deepEqual(await contentOf(`${format}/a/`), await contentOf("a/"));
  }
});

test("a dry run writes nothing, and leased keys are imported only on request", async (t) => {
  const { client, mustRun, contentOf } = await start(t);
  const { id: leaseId } = await client.lease.grant({ ttl: "60s" });
  for (const name of ["changed", "deleted", "same"]) await client.kv.put(`a/${name}`, "1");
  await client.kv.put("a/leased", "1", { leaseId });
  const [file, original] = [await mustRun(["export", "a/"]), await contentOf("a/")];
  await client.kv.put("a/changed", "2");
  for (const name of ["deleted", "leased"]) await client.kv.delete(`a/${name}`);
  const before = await contentOf("a/");

  const { counts } = JSON.parse(await mustRun(["import", "-", "--dry-run"], file));
  assert.deepEqual(counts, { new: 1, different: 1, same: 1, leased: 1, newer: 0 });
  assert.deepEqual(await contentOf("a/"), before);
  assert.match(await mustRun(["import", "-", "-w", "simple"], file), /Wrote 2 of 4 keys/);
  assert.equal(await client.kv.get("a/leased"), undefined);
  await mustRun(["import", "-", "--leased"], file);
  assert.deepEqual(await contentOf("a/"), original);
});

test("a dry run lists the keys that would change, and their values only on request", async (t) => {
  const { client, mustRun } = await start(t);
  await client.kv.put("z", "old secret");
  const added = Array.from({ length: 150 }, (_, index) => `{"key":"new/${index}","value":""}\n`).join("");
  const file = `${added}{"key":"z","value":"new\\u001bsecret${"x".repeat(5000)}"}\n{"end":151}`;
  const dryRun = (...flags: string[]) => mustRun(["import", "-", "--dry-run", ...flags], file);

  const listing = await dryRun("-w", "simple");
  assert.match(listing, /create +│ +new\/99 .*\n.*overwrite +│ +z .*\n.*\n50 more would change/);
  for (const output of [listing, await dryRun()]) assert.doesNotMatch(output, /secret/);
  assert.match(await dryRun("-w", "simple", "--show-values"), /old secret +│ +new\\u\{1b\}secretx{90}… /);
  assert.equal(JSON.parse(await dryRun("--show-values")).examples.at(-1).storedValue, "old secret");
});

test("text that is no list of entries is refused at its first such line", () => {
  const lines = ["2027-01-09 10:00:00 INFO started: ok", "-- Logs begin --", "a: b", "[info] started", "  indented"];
  for (const line of lines) {
    for (const [start, number] of [
      ["", 1],
      ["# title\n- first\n", 3],
    ] as const) {
      if (number === 3 && line.startsWith(" ")) continue;
      // The parser would refuse this size with another message.
      const text = start + `${line}\n`.repeat(17_000_000 / line.length);
      const message = new RegExp(`^line ${number}: expected a list of entries`);
      assert.throws(() => readImportFile(text, { format: "yaml", isEndOptional: false }), { message }, line);
    }
  }
});

test("a key that has a lease is overwritten only on request", async (t) => {
  const { client, mustRun } = await start(t);
  await client.kv.put("k", "old", { leaseId: (await client.lease.grant({ ttl: "60s" })).id });
  const file = '{"key":"k","value":"new"}\n{"end":1}';
  assert.equal(JSON.parse(await mustRun(["import", "-"], file)).counts.leased, 1);
  assert.equal((await client.kv.get("k"))?.value, "old");
  await mustRun(["import", "-", "--leased", "--max-txn-ops=4"], file);
  assert.equal((await client.kv.get("k"))?.value, "new");
});

test("an export fails if its output cannot be written", async (t) => {
  const { endpoint } = await start(t);
  const output = new Writable({ write: (_, __, done) => done(new Error("ENOSPC")) });
  const [input, errors] = [new PassThrough(), new PassThrough()];
  const status = await runClient(["export", "", `--endpoints=${endpoint}`], {
    input,
    output,
    errors,
    environment: longTimeouts,
  });
  assert.notEqual(status, 0);
  assert.match(String(errors.read()), /failed to write the output: ENOSPC/);
});

const files = {
  jsonl: '{"key":"k","value":"é"}\n{"key":"l","value":""}\n{"end":2}\n',
  yaml: "# comment\n---\n- key: k\n  value: é\n- key: l\n  value: ''\n- end: 2\n",
  consul: `${JSON.stringify(
    [
      { key: "k", flags: 0, value: "w6k=" },
      { key: "l", flags: 0, value: "" },
    ],
    null,
    "\t",
  )}\n`,
  listing: `${JSON.stringify([
    { LockIndex: 0, Key: "k", Flags: 0, Value: "w6k=", CreateIndex: 5, ModifyIndex: 5 },
    { LockIndex: 0, Key: "l", Flags: 0, Value: null, CreateIndex: 6, ModifyIndex: 6 },
    { LockIndex: 1, Key: "lock", Flags: 0, Value: null, Session: "adf4238a", CreateIndex: 7, ModifyIndex: 7 },
  ])}\n`,
  etcdctl:
    '{"header":{"revision":3},"kvs":[{"key":"aw==","version":1,"value":"w6k="},{"key":"bA==","version":1}],"count":2}\n',
};

test("each format gives the same keys, however its file was saved", async (t) => {
  const { run, mustRun, contentOf } = await start(t);
  for (const [format, text] of Object.entries(files)) {
    for (const [form, bytes] of savedForms(text)) {
      const prefix = `${format}/${form}/`;
      await mustRun(["import", "-", `--add-prefix=${prefix}`], bytes);
      assert.deepEqual(Object.fromEntries(await contentOf(prefix)), { k: "\xc3\xa9", l: "" }, prefix);
    }
    for (const [form, bytes] of notText(text))
      assert.match((await run(["import", "-"], bytes)).stderr, /stdin: it is not UTF-8 text/, form);
  }
});

test("a file that is cut off anywhere is refused", () => {
  for (const text of Object.values(files)) {
    for (let length = 0; length < text.length - 1; length++) {
      const read = () => readImportFile(text.slice(0, length), { format: undefined, isEndOptional: false });
      assert.throws(read, { name: "InvalidFileError" }, text.slice(0, length));
    }
  }
});

test("a mistake anywhere in a file is named, and nothing is written", async (t) => {
  const { run, contentOf } = await start(t);
  const good = Array.from({ length: 3000 }, (_, index) => `{"key":"${index}","value":"${"v".repeat(100)}"}\n`).join("");
  const mistakes: [string, RegExp][] = [
    [`${good}{"key":"a","vaule":"hunter2"}`, /line 3001: unknown field "vaule"/],
    [`${good}{"key":"a","valueBase64":"hunter2!"}`, /line 3001: "valueBase64" is not valid base64/],
    [`${good}{"key":"a","value":"hunter2","value":"b"}`, /line 3001: duplicate key/],
    [`${good}{"key":"a","value":"hunter2","valueBase64":""}`, /line 3001: both/],
    [`${good}{"key":"a","value":"\\ud800"}`, /line 3001: .*surrogate/],
    [`${good}{"key":"a","value":"hunter2",}`, /line 3001: JSON allows no trailing comma/],
    [`${good}{"key":"0","value":"hunter2"}`, /the key "0" appears twice/],
    [`${good}{"end":3001}`, /it has 3000 keys, but its "end" entry says 3001/],
    [`${good}{"key":"a","value":"${"v".repeat(3_000_000)}"}`, /failed to compare.*Nothing was written/],
    ["- key: a\n  value: b\n- key: c\n  value: #hunter2\n", /line 4: .*quote a value that starts with #/],
    ['[{"key":"a","value":"abcd"}]', /--format=consul for base64/],
    ['[{"key":"a","flags":0,"value":"hunter2"}]', /entry 1: "value" is not valid base64/],
    ["\n", /it is empty/],
  ];
  for (const [file, message] of mistakes) {
    const { status, stderr } = await run(["import", "-", "--without-end"], file);
    assert.notEqual(status, 0);
    assert.match(stderr, message);
    assert.doesNotMatch(stderr, /hunter2/);
  }
  assert.deepEqual(await contentOf(""), []);
});

test("imports the output of etcdctl, unless it lacks keys or values", requires("etcdctl"), async (t) => {
  const { client, endpoint, run, mustRun, contentOf } = await start(t);
  await client.kv.put("a/bytes", Uint8Array.of(255, 0), { codec: bytesCodec });
  await client.kv.put("a/empty", "");
  const original = await contentOf("a/");
  await client.kv.put("a/leased", "1", { leaseId: (await client.lease.grant({ ttl: "60s" })).id });
  const get = async (...flags: string[]) =>
    (
      await runProgram(programPath("etcdctl"), [
        `--endpoints=${endpoint}`,
        "get",
        "--prefix",
        "a/",
        "-w",
        "json",
        ...flags,
      ])
    ).stdout;
  await mustRun(["import", "-", "--add-prefix=b/"], await get());
  assert.deepEqual(await contentOf("b/a/"), original);
  for (const flag of ["--keys-only", "--limit=1"])
    assert.match((await run(["import", "-"], await get(flag))).stderr, /run `etcdctl get` without/);
});
