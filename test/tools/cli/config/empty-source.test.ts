// The command that the error of an empty source suggests, as a shell reads it.
import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { clusterSource, loadConfig, releaseSource } from "../../../../recipes/index.ts";
import { type Client, connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { rejection } from "../../../sdk/harness.ts";
import { runInProcess, runProgram } from "../run-program.ts";

const schema = z.object({ NAME: z.string() });
const sources = {
  prefix: (client: Client, name: string) => clusterSource(client, { prefix: `${name}/` }),
  key: (client: Client, name: string) => clusterSource(client, { key: name }),
  release: (client: Client, name: string) => releaseSource(client, name),
};

test("the suggested command fills the source, with any name and namespace", async () => {
  await using server = await startTestServer();
  for (const namespace of ["", "staging/", "-it's $HOME/", "no-slash:"]) {
    await using client = await connect({ endpoints: server.endpoint, namespace });
    for (const [kind, create] of Object.entries(sources)) {
      for (const name of [`config/${kind}`, `-${kind} "it's" $HOME; *\t`]) {
        const load = () => loadConfig({ schema, sources: [create(client, name)], timeout: "1m" });
        const { message } = await rejection(load());
        const words = /`quorate (.*?)`/.exec(message)?.[1] ?? assert.fail(message);
        const { stdout } = await runProgram("bash", ["-c", `printf '%s\\0' ${words}`]);
        const args = stdout.toString().split("\0").slice(0, -1);
        const result = await runInProcess(args, { env: { QUORATECTL_ENDPOINTS: server.endpoint } });
        assert.equal(result.status, 0, `${words}: ${result.stderr}`);
        await using config = await load();
        assert.deepEqual(config.current, { NAME: "VALUE" });
      }
    }
  }
});

test("config exec suggests a command, but no option of the SDK", async () => {
  await using server = await startTestServer();
  const args = ["config", "exec", "shop", "--endpoints", server.endpoint, "--", process.execPath, "--version"];
  const { status, stderr } = await runInProcess(args);
  assert.equal(status, 3);
  assert.match(stderr, /`quorate config set --create shop NAME=VALUE`\n$/);
});
