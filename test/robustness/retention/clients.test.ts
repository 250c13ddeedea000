// Like member.test.ts, for the registry server, the console and the SDK.
import assert from "node:assert/strict";
import { once } from "node:events";
import { type TestContext, test } from "node:test";
import { fileURLToPath } from "node:url";
import { launchNode } from "../../support/process.ts";
import { requires } from "../../support/requirements.ts";
import { tempDir } from "../../support/temp-dir.ts";
import type { ClientSetup } from "./client-process.ts";
import { consoleCases, startConsole } from "./console-cases.ts";
import { connectAs, startManagedMember, startOwnPkiMember } from "./deployment.ts";
import { Meter, maxRoundBytes } from "./meter.ts";
import { registryCaches, registryCases, startRegistry } from "./registry-cases.ts";

async function checkClient(t: TestContext, meter: Meter, setup: ClientSetup): Promise<void> {
  const script = fileURLToPath(new URL("client-process.js", import.meta.url));
  await using client = launchNode([...meter.nodeFlags, script, JSON.stringify(setup)], { ipc: true });
  const receive = async () => {
    const message = await Promise.race([once(client.child, "message"), client.closed.then(() => undefined)]);
    return message?.[0] ?? assert.fail(client.output);
  };
  const roundOf = (name: string) => async (): Promise<void> => {
    client.child.send(name);
    await receive();
  };
  const [control, ...cases] = await receive();
  await t.test("the measurement finds a leak of native memory", async () => {
    assert((await meter.bytesPerRound(client.pid, roundOf(control.name))) > maxRoundBytes);
  });
  for (const one of cases) await meter.check(t, client.pid, one, roundOf(one.name));
}

test("the memory of a cluster's clients is flat", requires("cc"), async (t) => {
  const meter = await Meter.build(tempDir(t));
  const [managed, own] = await Promise.all([startManagedMember(t, meter), startOwnPkiMember(t, meter)]);
  const admin = await connectAs(t, managed.url, managed.tls);
  await t.test("registry server", async (t) => {
    const server = await startRegistry(t, meter, managed, admin);
    for (const one of [...registryCases(t, server, admin), ...registryCaches(t, server)])
      await meter.check(t, server.pid, one);
  });
  await t.test("console", async (t) => {
    const { pid, port } = await startConsole(t, meter, managed);
    for (const one of await consoleCases(t, port)) await meter.check(t, pid, one);
  });
  await t.test("client", (t) => checkClient(t, meter, { managed, own }));
});
