// `npm run tool -- readme`: follows the README with its own commands, from `npm start` to Ctrl-C in the first program,
// and then the tutorial. It installs packages, and needs the default ports.
// npm installs the last commit, without uncommitted changes.
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { connect as connectTcp } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { isRefused } from "../../recipes/support.ts";
import { repositoryRoot } from "../../support/paths.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { frontPage } from "./pages.ts";
import { blockContaining, codeBlocksOf, runIn, startIn, timeoutMs } from "./shell.ts";
import { followTutorial } from "./tutorial.ts";

const { text: readme } = frontPage();
const blockWith = (part: string): string => blockContaining(codeBlocksOf(frontPage()), part);

test("the README's first program runs, reloads its greeting, and shuts down gracefully on Ctrl-C", async (t) => {
  const project = tempDir(t);

  assert(await isRefused(2379), "failed to start the README's server: port 2379 is in use");
  // The clone's own `default.quorate` may hold a developer's data.
  await using server = startIn(repositoryRoot, blockWith("npm start"), { QUORATE_DATA_DIR: join(project, "data") });
  await waitFor("the server listens", async () => !server.isRunning || !(await isRefused(2379)), timeoutMs);
  assert(server.isRunning, server.output);
  await runIn(project, blockWith("npm install").replace("CLONE", `"${repositoryRoot}"`));
  const [, file, command] = /Save this program as `(.+?)`.*? run `(node .+?)`/.exec(readme)!;
  writeFileSync(join(project, file!), blockWith("connectService("));

  await runIn(project, blockWith("config/greeter/greeting hello"));
  await using greeter = startIn(project, command!);
  await greeter.waitForOutput(blockWith("hello\nwriting"), timeoutMs);
  await runIn(project, blockWith("config/greeter/greeting bonjour"));
  await greeter.waitForOutput(blockWith("the greeting is now bonjour"));

  await using client = await connect("http://127.0.0.1:2379");
  const [host, port] = (await new Registry(client).inspect("greeter"))[0]!.address.split(":");
  const request = connectTcp(Number(port), host);
  await once(request, "connect");
  const response = text(request);
  request.write("GET / HTTP/1.1\r\n");
  greeter.signal("SIGINT");
  await waitFor("the greeter stops listening", () => isRefused(Number(port)));
  assert.equal(await client.kv.count({ prefix: "services/" }), 0, greeter.output);
  request.write("Host: greeter\r\n\r\n");
  assert.match(await response, /bonjour$/);
  await greeter.closed;
  assert.deepEqual(await client.lease.list(), []);
  assert.equal(greeter.output, blockWith("hello\nwriting") + blockWith("the greeting is now bonjour"));
  await client.close();
  server.signal("SIGINT");
  await server.closed;

  await t.test("the tutorial continues in the same project", (t) => followTutorial(t, project));
});
