// Follows the advice of each denied command: its line, added to the application's file, must be enough.
import assert from "node:assert/strict";
import { test } from "node:test";
import { ConfigReleases, Queue } from "../../../../recipes/index.ts";
import { clientOptionsFromEnv, connect } from "../../../../sdk/index.ts";
import { startTestServer } from "../../../../server/testing/index.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { runInProcess } from "../run-program.ts";

/** `N` is a name that no other command uses. */
const commands = [
  ...["show", "items", "retry", "resume"].map((verb) => `queue ${verb} N`),
  ...["show", "run", "pause", "resume", "delete"].map((verb) => `job ${verb} N`),
  ...["lock", "election", "queue", "shards", "service"].map((kind) => `explain ${kind} N`),
  ...["get", "history", "status", "rollback", "delete"].map((verb) => `config ${verb} N`),
  ...["queue pause N --create", "queue discard N id", "lock N -- true", "topic skip N reader", "config set N a=1"],
  ...["service show N", "service add-persistent N --address=10.0.0.1:80", "service drain N i", "service list"],
];

test("a denied command names the line that its application lacks", async (t) => {
  await using server = await startTestServer();
  const dir = tempDir(t);
  const asRoot = (line: string, input = "") =>
    runInProcess([`--endpoints=${server.endpoint}`, "--user=root:secret", ...line.split(" ")], { input });
  for (const line of ["user add root:secret", "auth enable"])
    assert.equal((await runInProcess([`--endpoints=${server.endpoint}`, ...line.split(" ")])).status, 0);
  const apply = async (line: string): Promise<void> => {
    const { status, stderr } = await asRoot(
      `app apply -f - --yes --namespace=prod/ --output=${dir}`,
      `applications:\n  api:\n    ${line}\n`,
    );
    assert.equal(status, 0, stderr);
  };
  await apply("keys: [own]");
  const env = { QUORATECTL_CONTEXT: `${dir}/prod-api.context.json` };
  for (const [index, command] of commands.entries()) {
    const run = () => runInProcess(command.replace("N", `name${index}`).split(" "), { env });
    const { status, stderr } = await run();
    const [, line] = /the list that is there:\n {2}(.*)\n/.exec(stderr) ?? [];
    assert(status !== 0 && line !== undefined && !/\w\/\//.test(stderr), `${command}: ${stderr}`);
    await apply(line);
    const repeated = await run();
    assert.doesNotMatch(`${repeated.stdout}${repeated.stderr}`, /denied/, command);
  }

  await using client = await connect(clientOptionsFromEnv({}, env));
  const needs = 'needs readwrite permission on prefix "prod/mails/"; add `queues: ["mails"]` to';
  await assert.rejects(new Queue(client, "mails").add("a"), ({ message }: Error) => message.includes(needs));

  await apply("queues: [mails]");
  const mails = new Queue(client, "mails");
  await mails.add("a");
  await (await mails.take()).deadLetter("refused");
  const { stdout } = await runInProcess(["doctor", "-w=simple"], { env });
  assert.match(`${stdout}`, /mails.*dead letter/, "doctor checks what the application may read");
  assert.match(`${stdout}`, /Not all queues/);

  await using root = await connect({
    endpoints: server.endpoint,
    credentials: { username: "root", password: "secret" },
    namespace: "prod/",
  });
  for (const name of ["hidden", "shown"]) await new ConfigReleases(root, name).publish({ a: 1 });
  await apply("queues: [mails]\n    config-releases: [shown]");
  const lists = { queue: ["mails"], config: ["shown"], job: [] };
  for (const [word, names] of Object.entries(lists)) {
    const list = async (...prefix: string[]) => {
      const { stdout, stderr } = await runInProcess([word, "list", "-w=json", ...prefix], { env });
      assert.match(stderr, /Listing only the \w+ that user prod\/api may read/);
      return JSON.parse(`${stdout}`).map(({ name }: { name: string }) => name);
    };
    assert.deepEqual([await list(), await list("m")], [names, names.filter((name) => name.startsWith("m"))], word);
    const { status, stdout, stderr } = await runInProcess([word, "list", "other"], { env });
    assert.match(`${status} ${stdout}${stderr}`, /^1 Error: .*permission denied/, "the role covers none of them");
  }
});
