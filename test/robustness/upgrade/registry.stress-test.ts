// A rolling deploy of registry clients: resolvers, processes and operators of version 0.1 and of this version mix.
import assert from "node:assert/strict";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { Registry } from "../../../recipes/index.ts";
import { checkOtherResolver } from "../../recipes/health-support.ts";
import { eachTarget } from "../../recipes/support.ts";
import { waitFor } from "../../support/wait.ts";
import { buildCommit, lastFormat1Commit } from "./old-build.ts";

const oldUrl = new URL("../../recipes/everything.js", pathToFileURL(buildCommit(lastFormat1Commit)));
const old = (await import(oldUrl.href)) as typeof import("../../../recipes/everything.ts");

eachTarget((world) => {
  const connectOld = () => old.connect({ endpoints: world.server.endpoint, connectTimeout: "60s" });

  test("an old resolver lists only healthy instances, and reports no invalid records", async () => {
    const service = `${world.prefix()}s`;
    await using oldClient = await connectOld();
    await using resolver = await new old.Registry(oldClient).resolve(service);
    const invalid: string[] = [];
    resolver.on("invalid", (key) => invalid.push(key));
    await checkOtherResolver(new Registry(await world.connect()), service, () =>
      resolver.endpoints.map(({ address }) => address),
    );
    assert.deepEqual(invalid, []);
  });

  test("either version drains and resumes a process of the other", async () => {
    await using oldClient = await connectOld();
    const [earlier, current] = [new old.Registry(oldClient), new Registry(await world.connect())];
    for (const [owner, operator, options] of [
      [earlier, current, { timeout: "1m" }],
      [current, earlier, { wait: "1m" } as never],
    ] as const) {
      const service = `${world.prefix()}s`;
      await using registration = await owner.register({ service, address: "a:1" });
      const [instance] = await operator.inspect(service);
      assert.deepEqual([await operator.drain(instance!, options), registration.state], ["done", "drained"]);
      assert.equal(await operator.resume(instance!, options), "done");
      await waitFor("it is registered", () => registration.state === "registered");
    }
  });
});
