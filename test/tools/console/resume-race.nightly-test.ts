// Another operator resumes and drains an instance before each request of the console's Resume in turn. That drain must last.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { test } from "node:test";
import { Registry } from "../../../recipes/index.ts";
import { connect } from "../../../sdk/index.ts";
import { Txn } from "../../../sdk/keys/txn.ts";
import { targets } from "../../support/server-under-test.ts";
import { waitFor } from "../../support/wait.ts";
import { callApi } from "./api-client.ts";
import { startConsole } from "./console.ts";

for (const target of targets()) {
  for (const kind of ["process", "persistent"]) {
    test(`${target.name}: Resume never undoes a later drain of a ${kind} instance`, async (t) => {
      await using member = await target.start();
      await using client = await connect(member.endpoint);
      const inConsole = new AsyncLocalStorage<true>();
      await using server = await inConsole.run(true, () => startConsole({ endpoints: member.endpoint }));
      const registry = new Registry(client);
      const options = { service: "s", address: "a:1" };
      await using _ = kind === "process" ? await registry.register(options) : undefined;
      if (kind === "persistent") await registry.persistent.add(options);

      const read = async () => (await registry.inspect("s"))[0];
      const instance = (await read())!;
      const change = async (action: "drain" | "resume", state: string) => {
        await registry[action](instance);
        await waitFor(`the instance is ${state}`, async () => (await read())?.state === state);
      };
      let remaining = 0;
      const { commit } = Txn.prototype;
      t.mock.method(Txn.prototype, "commit", async function (this: Txn, commitOptions: object) {
        if (inConsole.getStore() && --remaining === 0)
          await inConsole.exit(() => change("resume", "listed").then(() => change("drain", "drained")));
        return commit.call(this, commitOptions);
      });

      for (let position = 1; ; position++) {
        await change("drain", "drained");
        const { key, address, registrationId: instanceId, revision } = (await read())!;
        remaining = position;
        const body = { service: "s", key, address, instanceId, revision: String(revision) };
        const { status } = await callApi(server, "/instances/resume", { body });
        if (remaining > 0) {
          assert.equal(status, 200);
          assert.ok(position > 2, "the other operator acted before a read and before the write");
          break;
        }
        assert.equal((await read())?.state, "drained", `before request ${position}`);
      }
    });
  }
}
