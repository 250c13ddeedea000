// Tests `topic skip`, as the error of a topic's reader suggests it.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Topic } from "../../../../recipes/index.ts";
import { connect, jsonCodec } from "../../../../sdk/index.ts";
import { rejection } from "../../../sdk/harness.ts";
import { targets } from "../../../support/server-under-test.ts";
import { runInProcess } from "../run-program.ts";

for (const target of targets()) {
  test(`${target.name}: the suggested command moves a reader past one gap or message, and no further`, async () => {
    await using server = await target.start();
    await using client = await connect({ endpoints: server.endpoint, namespace: "shop/" });
    const run = (command: string) => runInProcess([...command.split(" "), `--endpoints=${server.endpoint}`]);
    const read = () => new Topic(client, "news", { codec: jsonCodec() }).read({ name: "index" });
    const skipped = async (error: Error): Promise<string[]> => {
      const command = error.message.split("run: quorate ")[1]!;
      const results = [await run(command), await run(command)];
      return results.map(({ stdout, stderr }) => /"skipped": (\d+)/.exec(`${stdout}`)?.[1] ?? `${command}: ${stderr}`);
    };
    const first = read();
    await first.ready;
    await first.close();
    const positions: bigint[] = [];
    for (const text of ["1", "2", "3", "{", "[", "6"]) positions.push(await new Topic(client, "news").publish(text));
    const expired = await client.kv.keys({ prefix: "news/messages/" }, { sort: { by: "createRevision" }, limit: 2 });
    for (const { key } of expired) await client.kv.delete(key);

    const early = await run(`--namespace=shop/ topic skip news index --message=${positions[3]}`);
    assert.match(early.stderr, /let it read the earlier messages first/);
    assert.match((await run("topic skip news index")).stderr, /no stored position; check the names and the namespace/);

    // A reader that is started again, and one that is asked again.
    const second = read();
    assert.deepEqual(await skipped(await rejection(second.next())), ["2", "0"]);
    await second.close();
    await using third = read();
    assert.equal((await third.next()).value?.value, 3);
    assert.deepEqual(await skipped(await rejection(third.next())), ["1", "0"]);
    assert.deepEqual(await skipped(await rejection(third.next())), ["1", "0"]);
    assert.equal((await third.next()).value?.value, 6);
  });
}
