// The output of a command often goes to a log, so neither its results nor its errors repeat a secret that it was given.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { parseFlags } from "../../../../tools/cli/serve/parse-flags.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { runInProcess } from "../run-program.ts";

const secret = "s3cr3t";

test("client commands do not repeat a secret", async (t) => {
  await using server = await startTestServer();
  await using client = await connect(server.clientOptions);
  await client.kv.put("key", "value");
  const dir = tempDir(t);
  const broken = join(dir, "broken.json");
  writeFileSync(broken, `{"password": ${secret}}`);
  const url = server.endpoint.replace("//", `//user:${secret}@`);
  const env = { QUORATECTL_ENDPOINTS: server.endpoint, XDG_CONFIG_HOME: dir };
  for (const args of [
    ["get", "key", `--context=${broken}`],
    ["get", "key", `--endpoints=${url}`],
    ["get", "key", `--user=root:${secret}`, "--debug"],
    ["get", "key", `--usr=root:${secret}`],
    ["get", "key", "--pasword", secret],
    ["get", "key", `-uroot:${secret}`],
    ["get", "key", `-p${secret}`],
    ["doctor", `--auth-jwt-token=${secret}`, "--debug"],
    ["user", "add", `first:${secret}`],
    ["user", "add", "second", secret],
    ["token", "revoke", `${secret}.${secret}`],
    ["config", "publish", "shop", broken, "--create"],
    ["context", "set", "test", `--endpoints=${server.endpoint}`, `--user=root:${secret}`],
    ["context", "show", "test"],
    ["context", "list"],
    ["make-mirror", url],
    ["watch", "key", "--rev=1", "--", process.execPath, "-e", "process.exit(1)", secret],
  ]) {
    const { stdout, stderr } = await runInProcess(args, { env });
    assert.doesNotMatch(`${stdout}${stderr}`, new RegExp(secret), args.join(" "));
    assert.notEqual(`${stdout}${stderr}`, "", args.join(" "));
  }
});

// Without a recognizable command word, the command line is read as a member's.
test("a mistyped flag before the command does not reveal its value", () => {
  for (const flag of [["--pasword", secret], [`--pasword=${secret}`], [`-uroot:${secret}`]]) {
    const { problems } = parseFlags([...flag, "get", "key"]);
    assert.notEqual(problems.length, 0);
    assert.doesNotMatch(JSON.stringify(problems), new RegExp(secret));
  }
});
