// Like member.nightly-test.ts, for the console.
import { test } from "node:test";
import { requires } from "../../support/requirements.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { consoleCases, startConsole } from "./console-cases.ts";
import { startManagedMember } from "./deployment.ts";
import { Meter } from "./meter.ts";

test("the console's memory is flat", requires("cc"), async (t) => {
  const meter = await Meter.build(tempDir(t));
  const { pid, port } = await startConsole(t, meter, await startManagedMember(t, meter));
  for (const one of await consoleCases(t, port)) await meter.check(t, pid, one);
});
