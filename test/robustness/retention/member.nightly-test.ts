// No kind of operation leaves memory behind in a member, whether it is accepted or rejected.
import { test } from "node:test";
import { requires } from "../../support/requirements.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { connectAs, startManagedMember, startOwnPkiMember } from "./deployment.ts";
import { managedCases, ownPkiCases, writeCases } from "./member-cases.ts";
import { Meter, runRound } from "./meter.ts";

test("a member's memory is flat", requires("cc"), async (t) => {
  const meter = await Meter.build(tempDir(t));
  const [managed, own] = await Promise.all([startManagedMember(t, meter), startOwnPkiMember(t, meter)]);
  const admin = await connectAs(t, managed.url, managed.tls);
  for (const one of await managedCases(t, managed)) await meter.check(t, managed.pid, one);
  for (const one of writeCases(admin)) {
    await meter.check(t, managed.pid, one, async () => {
      await runRound(one);
      // The compaction needs a new revision.
      await admin.kv.put("k", "");
      await admin.kv.compact(admin.revision, { physical: true });
    });
  }
  for (const one of ownPkiCases(t, own)) await meter.check(t, own.pid, one);
});
