// Like member.nightly-test.ts, for the registry server.
import { test } from "node:test";
import { requires } from "../../support/requirements.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { connectAs, startManagedMember } from "./deployment.ts";
import { Meter } from "./meter.ts";
import { registryCaches, registryCases, startRegistry } from "./registry-cases.ts";

test("a registry server's memory is flat", requires("cc"), async (t) => {
  const meter = await Meter.build(tempDir(t));
  const managed = await startManagedMember(t, meter);
  const admin = await connectAs(t, managed.url, managed.tls);
  const server = await startRegistry(t, meter, managed, admin);
  for (const one of [...registryCases(t, server, admin), ...registryCaches(t, server)])
    await meter.check(t, server.pid, one);
});
