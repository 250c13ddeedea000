// Like member.nightly-test.ts, for the SDK.
import assert from "node:assert/strict";
import { once } from "node:events";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { launchNode } from "../../support/process.ts";
import { requires } from "../../support/requirements.ts";
import { tempDir } from "../../support/temp-dir.ts";
import type { ClientSetup } from "./client-process.ts";
import { startManagedMember, startOwnPkiMember } from "./deployment.ts";
import { Meter, maxRoundBytes } from "./meter.ts";

async function checkClient(t: TestContext, meter: Meter, setup: ClientSetup): Promise<void> {
  const script = join(import.meta.dirname, "client-process.ts");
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

test("a client's memory is flat", requires("cc"), async (t) => {
  const meter = await Meter.build(tempDir(t));
  const [managed, own] = await Promise.all([startManagedMember(t, meter), startOwnPkiMember(t, meter)]);
  await checkClient(t, meter, { managed, own });
});
