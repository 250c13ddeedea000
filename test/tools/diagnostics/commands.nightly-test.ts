// Tests the output and exit status of `quorate doctor` and `quorate explain`.
import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { Mutex, openSession } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { startTestServer } from "../../../server/testing/index.ts";
import { findingsText } from "../../../tools/cli/client/diagnosis-output.ts";
import { runClient } from "../../../tools/cli/client/run.ts";
import type { Finding } from "../../../tools/diagnostics/index.ts";
import { longTimeouts, runInProcess } from "../cli/run-program.ts";

test("doctor prints JSON in a pipe or text on request, and sets the exit status", async () => {
  await using server = await startTestServer();
  const well = await runInProcess(["--endpoints", server.endpoint, "doctor"]);
  const findings = JSON.parse(well.stdout.toString()) as readonly Finding[];
  assert.equal(well.status, 0, well.stderr);
  assert(findings.some(({ code, level }) => code === "quorum.single" && level === "note"));
  const told = await runInProcess(["--endpoints", server.endpoint, "doctor", "-w", "simple"]);
  assert.match(
    told.stdout.toString(),
    /^· The cluster has one voting member [^✔]*\nHealthy: no problems, .* passed \(see --all\)\.\n$/,
  );
  const all = await runInProcess(["--endpoints", server.endpoint, "doctor", "-w", "simple", "--all"]);
  assert.equal(`${all.stdout}`.match(/^✔ /gm)?.length, findings.filter(({ level }) => level === "good").length);
  assert.equal((await runInProcess(["--endpoints", server.endpoint, "doctor", "-w", "table"])).status, 4);

  const gone = await runInProcess(["--endpoints", "127.0.0.1:1", "doctor", "-w", "simple"]);
  assert.equal(gone.status, 1);
  assert.match(gone.stdout.toString(), /\nUnhealthy: 1 problem, no warnings\.\n$/);
  assert.match(
    gone.stdout.toString(),
    /^✖ http:\/\/127\.0\.0\.1:1 is unreachable: connection refused\.\n· .* --endpoints/,
  );
});

test("explain repeats connection flags in its advice and uses color on a terminal", async () => {
  await using server = await startTestServer();
  await using client = await connect(server.endpoint);
  await using session = await openSession(client);
  await using _lock = await new Mutex(client, "orders/42", { session }).acquire();
  const lease = session.id.toString(16);
  const explained = await runInProcess(["explain", "lock", "orders/42", "--endpoints", server.endpoint]);
  const { parties, findings } = JSON.parse(explained.stdout.toString());
  assert.equal(explained.status, 0, explained.stderr);
  assert.equal(parties[0].leaseId, lease);
  assert.equal(findings[1].advice, `quorate --endpoints=${server.endpoint} explain lease ${lease}`);

  const onTerminal = async (environment: { readonly [name: string]: string }): Promise<string> => {
    const output = Object.assign(new PassThrough(), { isTTY: true });
    const io = { input: new PassThrough(), output, errors: new PassThrough() };
    const variables = { ...longTimeouts, QUORATECTL_ENDPOINTS: server.endpoint, ...environment };
    assert.equal(await runClient(["explain", "lock", "orders/42"], { ...io, environment: variables }), 0);
    return String(output.read());
  };
  assert.match(
    await onTerminal({}),
    new RegExp(`^\\u001b\\[32m✔.* holds orders/42.*quorate explain lease ${lease}`, "s"),
  );
  assert.match(await onTerminal({ NO_COLOR: "1" }), /^✔ .* holds orders\/42/);

  const missing = await runInProcess(["explain", "queue", "nowhere", "--endpoints", server.endpoint]);
  assert.equal(missing.status, 1);
  await client.kv.put("rooms//shards/count", "2");
  const shard = await runInProcess(["explain", "shards", "rooms", "--shard=1", "--endpoints", server.endpoint]);
  assert.match(shard.stdout.toString(), /Shard 1 has no owner/);
  assert.equal((await runInProcess(["explain", "lock"])).status, 128);
});

test("control characters in names are escaped", () => {
  const text = "a\nb\u001b[2Jc\u202ed";
  const finding: Finding = { code: "near.lock", level: "note", values: { name: text }, text, advice: `x ${text}` };
  assert.equal(findingsText([finding]), "· a\\u000ab\\u001b[2Jc\\u202ed\n    x a\\u000ab\\u001b[2Jc\\u202ed\n");
});

test("a suggested doctor command keeps the connection flags", async () => {
  const flags = ["--endpoints=127.0.0.1:1", "--endpoints=127.0.0.1:2", "--insecure-skip-tls-verify"];
  const { stderr } = await runInProcess([...flags, "--dial-timeout=200ms", "explain", "lock", "a"]);
  const advice = "run quorate --endpoints=127.0.0.1:1,127.0.0.1:2 --insecure-skip-tls-verify=true doctor";
  assert(stderr.includes(advice), stderr);
});
